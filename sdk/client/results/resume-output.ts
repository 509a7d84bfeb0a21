import { buffer } from 'node:stream/consumers';

import type { ResultPart } from '#contract/api/shard-reports.ts';
import { GridError } from '#runtime/errors.ts';
import type { LinkSpeed } from '#runtime/net/link-speed.ts';
import type { Reply } from '#runtime/net/node-request.ts';
import { download, type RangeRequest } from '#runtime/net/resumable.ts';

import { retrying } from '../follow.ts';
import { interruptedResponseError, bytesOf, TIMERS } from '../grid-client.ts';
import type { OpenOutput } from './shard-output.ts';

/** A download fails when it has broken off this many times in a row without a new byte. */
const MAX_TRIES_WITHOUT_PROGRESS = 5;
const STALL = { ...TIMERS, stallMs: 300_000, stallMessage: (ms: number) => `the grid sent nothing for ${ms} ms` };

export interface ResumeOptions {
  /** Resolves when the job has ended. With it, the download of a result that was withdrawn waits for that, and tries once more. */
  readonly untilOver?: (() => Promise<unknown>) | undefined;
  /** Requests the chunk list of an output. With it, chunks that the machine has are not downloaded. */
  readonly requestList?: (shard: number, part?: ResultPart['part']) => Promise<Response>;
  readonly link?: LinkSpeed;
  readonly signal?: AbortSignal | undefined;
}

/** Opens outputs whose download resumes after its last byte after an outage of the grid. The reader checks the hash of the whole. */
export function resumingOpener(
  request: (
    shard: number,
    signal: AbortSignal,
    range: string,
    headers: Readonly<Record<string, string>>,
    part?: ResultPart['part'],
  ) => Promise<Reply>,
  { untilOver, requestList, link, signal = new AbortController().signal }: ResumeOptions,
): OpenOutput {
  return async (shard, size, earlier = [], part = 'output') => {
    let hasWaited = false;
    async function recover(error: unknown, failures: number): Promise<void> {
      if (!(error instanceof GridError)) {
        if (failures < MAX_TRIES_WITHOUT_PROGRESS) return;
        throw interruptedResponseError(error);
      }
      if (error.code !== 'NOT_FOUND' || untilOver === undefined || hasWaited) throw error;
      hasWaited = true;
      await untilOver();
    }
    const send: RangeRequest = (range, ended, _from, headers) => retrying(() => request(shard, ended, range, headers, part), ended);
    const read = (start: number, end: number, until: AbortSignal): AsyncGenerator<Uint8Array> =>
      download({ ...STALL, signal: until, recover }, send, { start, end, size }, link);
    if (earlier.length === 0 || requestList === undefined) return read(0, size, signal);
    // Without a list, the whole output is downloaded.
    const list = await requestList(shard, part)
      .then((response) => buffer(bytesOf(response, signal)))
      .catch(() => null);
    return list === null ? read(0, size, signal) : (await import('./reuse-chunks.ts')).reuseChunks({ list, size, earlier, read, signal });
  };
}
