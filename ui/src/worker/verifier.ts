import { proxy, wrap, type Remote } from 'comlink';

import type { CompletionClaim, CompletionFinding } from './completion-check.ts';
import type { FileCheck, FileCheckOptions } from './file-check.ts';
import type { Claim, ReceiptFinding } from './receipt-check.ts';
import type { VerifyApi } from './verify.worker.ts';

/** Verifies receipts in a Web Worker, which starts with the first call. */
export interface Verifier {
  verify(receipt: unknown, claim: Claim): Promise<ReceiptFinding>;
  verifyCompletion(receipt: unknown, claim: CompletionClaim): Promise<CompletionFinding>;
  verifyFiles(files: readonly File[], options: FileCheckOptions, onProgress: (done: number) => void): Promise<FileCheck>;
  /** Terminates the worker. Running calls never settle, and the next call starts a new worker. */
  close(): void;
}

export function createVerifier(): Verifier {
  // One stub per worker: comlink stops a worker's listener when one of its stubs is garbage-collected.
  let started: { worker: Worker; remote: Remote<VerifyApi> } | null = null;

  function start(): { worker: Worker; remote: Remote<VerifyApi> } {
    const worker = new Worker(new URL('./verify.worker.ts', import.meta.url), { type: 'module' });
    return { worker, remote: wrap<VerifyApi>(worker) };
  }

  function close(): void {
    started?.worker.terminate();
    started = null;
  }

  async function call<T>(method: (remote: Remote<VerifyApi>) => Promise<T>): Promise<T> {
    started ??= start();
    const { worker, remote } = started;
    // A worker that cannot start never responds, and only raises an error event.
    const { promise: failed, reject } = Promise.withResolvers<never>();
    const onError = (): void => {
      if (started?.worker === worker) close();
      reject(new Error('the worker that checks receipts failed'));
    };
    worker.addEventListener('error', onError);
    try {
      return await Promise.race([method(remote), failed]);
    } finally {
      worker.removeEventListener('error', onError);
    }
  }

  return {
    verify: (receipt, claim) => call((remote) => remote.check(receipt, claim)),
    verifyCompletion: (receipt, claim) => call((remote) => remote.checkCompletion(receipt, claim)),
    verifyFiles: (files, options, onProgress) => call((remote) => remote.checkFiles(files, options, proxy(onProgress))),
    close,
  };
}
