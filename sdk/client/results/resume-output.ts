import { GridError } from '#runtime/errors.ts';
import { download } from '#runtime/net/resumable.ts';

import { retrying } from '../follow.ts';
import { brokenOff, TIMERS } from '../grid-client.ts';
import type { OpenOutput } from './shard-output.ts';

/** A download fails when it has broken off this many times in a row without a new byte. */
const MAX_FRUITLESS = 5;
const STALL = { ...TIMERS, stallMs: 300_000, stallMessage: (ms: number) => `the grid sent nothing for ${ms} ms` };

export interface ResumeOptions {
  /** Resolves when the job has ended. With it, the download of a result that was withdrawn waits for that, and tries once more. */
  readonly untilOver?: (() => Promise<unknown>) | undefined;
  readonly signal?: AbortSignal | undefined;
}

/** Opens outputs whose download continues behind its last byte after an outage of the grid. The reader checks the hash of the whole. */
export function resumingOpener(
  request: (shard: number, signal: AbortSignal, range: string) => Promise<Response>,
  { untilOver, signal = new AbortController().signal }: ResumeOptions,
): OpenOutput {
  return async (shard, size) => {
    let hasWaited = false;
    async function recover(error: unknown, failures: number): Promise<void> {
      if (!(error instanceof GridError)) {
        if (failures < MAX_FRUITLESS) return;
        throw brokenOff(error);
      }
      if (error.code !== 'NOT_FOUND' || untilOver === undefined || hasWaited) throw error;
      hasWaited = true;
      await untilOver();
    }
    const whole = { start: 0, end: size, size };
    return download({ ...STALL, signal, recover }, (range, ended) => retrying(() => request(shard, ended, range), ended), whole);
  };
}
