import { GridError } from '#runtime/errors.ts';

import { retrying } from '../follow.ts';
import type { OpenOutput } from './shard-output.ts';

/** A download fails when it has broken off this many times in a row without a new byte. */
const MAX_FRUITLESS = 5;

export interface ResumeOptions {
  /** Resolves when the job has ended. */
  readonly untilOver: () => Promise<unknown>;
  readonly signal?: AbortSignal | undefined;
}

/**
 * Opens the outputs of a job that may still run, for a reader that cannot take bytes back. A download that breaks off continues behind its
 * last byte, and one of a result that was withdrawn waits for the job's end. The reader checks the hash of the whole.
 */
export function resumingOpener(open: OpenOutput, { untilOver, signal }: ResumeOptions): OpenOutput {
  function reopen(shard: number): Promise<AsyncIterable<Uint8Array>> {
    const opened = (): Promise<AsyncIterable<Uint8Array>> => retrying(() => open(shard), signal);
    return opened().catch((error: unknown) => {
      if (!(error instanceof GridError) || error.code !== 'NOT_FOUND') throw error;
      return untilOver().then(opened);
    });
  }

  async function* bytesOf(shard: number): AsyncGenerator<Uint8Array> {
    let delivered = 0;
    for (let fruitless = 1; ; fruitless += 1) {
      const body = await reopen(shard);
      let offset = 0;
      try {
        for await (const chunk of body) {
          const rest = chunk.subarray(delivered - offset);
          offset += chunk.length;
          if (rest.length === 0) continue;
          delivered = offset;
          fruitless = 0;
          yield rest;
        }
        return;
      } catch (error) {
        if (!(error instanceof GridError) || error.code !== 'UNREACHABLE' || fruitless >= MAX_FRUITLESS) throw error;
      }
    }
  }

  return async (shard) => bytesOf(shard);
}
