import { hash } from 'node:crypto';
import { buffer } from 'node:stream/consumers';

import { MeasuredDownload } from '#runtime/net/measured-transfer.ts';
import { batchLength, cutIntoBatches, MAX_BATCH_BYTES, splitBatch } from '#runtime/chunks/object-batch.ts';

import { bytesOf, type GridClient } from '../grid-client.ts';
import { type AcceptedShard, type OpenOutput, outputBytes } from './shard-output.ts';

/**
 * Downloads small outputs in batches. Whatever a batch does not bring is downloaded alone, which waits through an outage, and names a damaged
 * output.
 */

/** Cuts reports into groups whose outputs fit one batch. A large output is a group of its own. */
export function batchesOf(reports: readonly AcceptedShard[]): AcceptedShard[][] {
  return cutIntoBatches(reports, ({ output }) => output.size);
}

/** Adds the bytes to the reports of one group. */
export async function withBytes(group: readonly AcceptedShard[], open: OpenOutput): Promise<readonly AcceptedShard[]> {
  const wanted = group.filter(({ output, outputBase64 }) => outputBase64 === undefined && output.size <= MAX_BATCH_BYTES);
  if (wanted.length === 0 || open.batch === undefined) return group;
  const found = await open.batch(wanted);
  return group.map((report) => ({ ...report, verified: found.get(report.output.sha256) }));
}

/** Yields the reports in their order, with one batch in memory at a time. */
export async function* inOrderWithBytes(reports: readonly AcceptedShard[], open: OpenOutput): AsyncGenerator<AcceptedShard> {
  for (const group of batchesOf(reports)) yield* await withBytes(group, open);
}

/** Returns a function that reads one output of these reports. Its first use within a group downloads the whole group. */
export function lazyReader(reports: readonly AcceptedShard[], open: OpenOutput): (report: AcceptedShard) => Promise<Buffer> {
  /** A group's bytes are freed when each of its outputs has been read once. */
  const unread = new Map<number, () => Promise<AcceptedShard | undefined>>();
  for (const group of batchesOf(reports)) {
    let loaded: ReturnType<typeof withBytes> | undefined;
    for (const [n, { shard }] of group.entries()) unread.set(shard, async () => (await (loaded ??= withBytes(group, open)))[n]);
  }
  return async (report) => {
    const load = unread.get(report.shard);
    unread.delete(report.shard);
    return buffer(outputBytes((await load?.()) ?? report, open));
  };
}

export function batchOpener(client: GridClient, job: string, signal?: AbortSignal): NonNullable<OpenOutput['batch']> {
  async function download(reports: readonly AcceptedShard[]): Promise<ReadonlyMap<string, Uint8Array>> {
    const length = batchLength(reports.map(({ output }) => output));
    const shards = reports.map(({ shard }) => shard);
    const part = reports[0]?.part === 'attachment' ? 'attachment' : undefined;
    const measured = new MeasuredDownload(client.downlink, length);
    const response = await client.outputBatch(job, shards, { signal, headers: measured.headers }, part);
    const batch = Buffer.allocUnsafe(length);
    let filled = 0;
    for await (const piece of measured.read(response.headers, bytesOf(response, signal), length)) {
      batch.set(piece, filled);
      filled += piece.length;
    }
    // Damaged bytes get a name that no report has.
    return new Map(splitBatch(batch.subarray(0, filled)).map(({ bytes }) => [hash('sha256', bytes), bytes]));
  }
  return (reports) => download(reports).catch(() => new Map());
}
