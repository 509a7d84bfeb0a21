import { rm, stat } from 'node:fs/promises';

import { hashFile } from '#agent/bundle/fetch-object.ts';
import type { Transfer } from '#agent/bundle/transfer.ts';
import { uploadFile } from '#agent/bundle/upload-file.ts';
import type { CheckpointMessage } from '#contract/agent/agent-link.ts';
import { type Fence, SINGLE_UPLOAD_LIMIT, type ObjectRef, type SignedRequest } from '#contract/primitives.ts';
import type { Settled } from '#runtime/actor/actor.ts';

export interface UploaderOptions {
  readonly fence: Fence;
  readonly transfer: Transfer;
  readonly tell: (message: CheckpointMessage) => void;
  /** Runs async work, and calls `then` in the attempt's actor. */
  readonly pipe: <T>(work: Promise<T>, then: (result: Settled<T>) => void) => void;
  /** `isIdle` may have become true. */
  readonly onIdle?: () => void;
  readonly warn: (error: unknown) => void;
}

/** Uploads the checkpoints of one attempt to the grid. */
export interface CheckpointUploader {
  made(checkpoint: { readonly file: string; readonly steps: number }): void;
  /** The grid's permission to upload this checkpoint; `put` is null if the store already has it. */
  upload(sha256: string, put: SignedRequest | null): void;
  /** Repeats the last offer in a new session. */
  offerAgain(): void;
  /** Whether every checkpoint is stored or skipped. */
  isIdle(): boolean;
  /** Counts the failed uploads and the new sessions of the link. After each, the grid may lack the last checkpoint. */
  readonly possibleLosses: () => number;
}

interface OfferedCheckpoint {
  readonly file: string;
  readonly steps: number;
  readonly object: ObjectRef;
}

/**
 * made ──▶ offered ──▶ uploading ──▶ stored
 *
 * Only the newest checkpoint is worth uploading: a new one replaces an earlier offer, and waits for an upload in progress. A checkpoint
 * that cannot be stored is skipped, and the attempt continues.
 */
export function createCheckpointUploader({ fence, transfer, tell, pipe, warn, onIdle }: UploaderOptions): CheckpointUploader {
  let latest: { readonly file: string; readonly steps: number } | null = null;
  let offered: OfferedCheckpoint | null = null;
  let busy = false;
  let losses = 0;

  function offerLatest(): void {
    if (busy || latest === null) return;
    const { file, steps } = latest;
    latest = null;
    busy = true;
    if (offered !== null) deleteFile(offered.file);
    offered = null;
    pipe(describeCheckpoint(file, transfer), (result) => {
      busy = false;
      if (result.ok) offered = { file, steps, object: result.value };
      else {
        deleteFile(file);
        warn(result.error);
      }
      if (latest === null) offer();
      else offerLatest();
      onIdle?.();
    });
  }

  function offer(): void {
    if (offered !== null) tell({ type: 'checkpoint', fence, event: 'offered', checkpoint: offered.object, steps: offered.steps });
  }

  function deleteFile(file: string): void {
    pipe(rm(file, { force: true }), (result) => {
      if (!result.ok) warn(result.error);
    });
  }

  return {
    made(checkpoint) {
      if (latest !== null) deleteFile(latest.file);
      latest = checkpoint;
      offerLatest();
    },
    upload(sha256, put) {
      if (offered === null || busy || offered.object.sha256 !== sha256) return;
      const { file, steps, object } = offered;
      offered = null;
      busy = true;
      pipe(put === null ? Promise.resolve() : uploadFile(file, put, transfer), (result) => {
        busy = false;
        deleteFile(file);
        if (result.ok) tell({ type: 'checkpoint', fence, event: 'stored', checkpoint: object, steps });
        else {
          losses += 1;
          warn(result.error);
        }
        offerLatest();
        onIdle?.();
      });
    },
    offerAgain() {
      losses += 1;
      offer();
    },
    possibleLosses: () => losses,
    isIdle: () => !busy && latest === null && offered === null,
  };
}

async function describeCheckpoint(file: string, transfer: Transfer): Promise<ObjectRef> {
  const { size } = await stat(file);
  // Such an offer would violate the contract, and the grid would end the session.
  if (size > SINGLE_UPLOAD_LIMIT) throw new Error(`it has ${size} bytes, and the limit of a checkpoint is ${SINGLE_UPLOAD_LIMIT}`);
  return { sha256: await hashFile(file, transfer), size };
}
