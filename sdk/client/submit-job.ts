import { randomUUID } from 'node:crypto';

import type { JobSummary } from '#contract/api/live.ts';

import type { GridClient } from './grid-client.ts';
import { packJobs, type PackOverrides } from './pack-job.ts';
import type { PackedObject } from './pack-shards.ts';

/** Uploads at once: enough to hide the store's fsync, few enough for a laptop. */
const UPLOADS = 4;

/** What a job file was packed into. */
export interface Uploaded {
  readonly files: number;
  readonly bytes: number;
  readonly objects: number;
  /** Input files that are not part of any job, each with the reason. */
  readonly leftOut: readonly { readonly path: string; readonly reason: string }[];
}

export interface SubmitListener {
  /** Called after each object that was uploaded, or that the grid already had. */
  readonly onUpload?: (done: number, total: number) => void;
  /** Called once, after the last upload and before the first submission. */
  readonly onUploaded?: (uploaded: Uploaded) => void;
}

/**
 * Packs a job file, uploads what the grid does not have, and submits its jobs, each after those that it needs. A repeated call
 * after a failure uploads only the rest. One summary for each job of the file, in the order of their submission.
 */
export async function submitJobFile(
  client: GridClient,
  file: string,
  overrides: PackOverrides,
  { onUpload, onUploaded }: SubmitListener = {},
): Promise<readonly JobSummary[]> {
  const packed = await packJobs(file, randomUUID, overrides);
  const objects = new Map(packed.flatMap((job) => job.objects).map((object) => [object.ref.sha256, object]));
  await uploadAll(client, [...objects.values()], onUpload);
  const sum = (of: (job: (typeof packed)[number]) => number): number => packed.reduce((total, job) => total + of(job), 0);
  onUploaded?.({
    files: sum((job) => job.files),
    bytes: sum((job) => job.bytes),
    objects: objects.size,
    leftOut: packed.flatMap((job) => job.leftOut),
  });
  const submitted: JobSummary[] = [];
  for (const { id, spec } of packed) submitted.push(await client.submit({ id, spec }));
  return submitted;
}

async function uploadAll(client: GridClient, objects: readonly PackedObject[], onUpload: SubmitListener['onUpload']): Promise<void> {
  const failure = new AbortController();
  try {
    const queue = [...objects];
    let done = 0;
    const worker = async (): Promise<void> => {
      for (let next = queue.shift(); next !== undefined; next = queue.shift()) {
        await client.upload(next.ref, next, failure.signal);
        done += 1;
        onUpload?.(done, objects.length);
      }
    };
    await Promise.all(Array.from({ length: UPLOADS }, worker));
  } catch (error) {
    // Nobody waits for the others any more.
    failure.abort();
    throw error;
  }
}
