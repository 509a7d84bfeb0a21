import { isMarkedAsUntransferable, Worker } from 'node:worker_threads';

import { EnvironmentError } from '#runtime/environments/manifest.ts';

import type { Operations, Reply } from './disk-thread.main.ts';

/** A worker thread for the parsing, hashing and file operations of one installation, so that the agent's heartbeats never wait for them. */
export class DiskThread {
  readonly #worker = new Worker(new URL('disk-thread.main.ts', import.meta.url));
  readonly #pending: { resolve(value: unknown): void; reject(error: Error): void }[] = [];
  #failure: Error | null = null;

  constructor() {
    this.#worker.on('message', (reply: Reply) => {
      const caller = this.#pending.shift();
      if ('value' in reply) return caller?.resolve(reply.value);
      const { name, message, code } = reply.error;
      caller?.reject(name === 'EnvironmentError' ? new EnvironmentError(message) : Object.assign(new Error(message), { code }));
    });
    this.#worker.on('error', (error: Error) => void (this.#failure = error));
    this.#worker.on('exit', () => {
      this.#failure ??= new Error('the thread that installs the environment has ended');
      for (const caller of this.#pending.splice(0)) caller.reject(this.#failure);
    });
  }

  /** Calls run one after the other. The memory of a byte array among the arguments moves to the thread. */
  call<Name extends keyof Operations>(operation: Name, ...args: Parameters<Operations[Name]>): Promise<ReturnType<Operations[Name]>> {
    if (this.#failure !== null) return Promise.reject(this.#failure);
    return new Promise((resolve, reject) => {
      this.#pending.push({ resolve, reject });
      const buffers = args.flatMap((arg: unknown) => (arg instanceof Uint8Array ? [arg.buffer as ArrayBuffer] : []));
      this.#worker.postMessage(
        [operation, args],
        buffers.filter((buffer) => !isMarkedAsUntransferable(buffer)),
      );
    });
  }

  /** Ends the thread, which also closes its open files. */
  async close(): Promise<void> {
    await this.#worker.terminate();
  }
}
