import { execFileSync } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { readFileSync } from 'node:fs';

import type { JobSummary } from '#contract/api/live.ts';
import type { BuiltEnvironment, EnvironmentLayout } from '#contract/environments/built-environment.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { followJob } from '#sdk/client/follow-job.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';

import { PLATFORM, type TestArchive } from './environments.ts';

/** Jobs in environments on a real grid, for tests and benchmarks. */

export async function uploadEnvironment(
  client: GridClient,
  { id, bytes }: Pick<TestArchive, 'id' | 'bytes'>,
  layout: EnvironmentLayout = 'prefix',
): Promise<BuiltEnvironment> {
  const archive = { sha256: sha256Hex(bytes), size: bytes.length };
  await client.upload(archive, { bytes });
  return { id, archive, platform: PLATFORM, layout };
}

/** Submits a command with one shard and one vote, unless `fields` say otherwise. */
export function submitCommand(client: GridClient, run: readonly string[], fields: object = {}): Promise<JobSummary> {
  const spec = { version: 1, name: 'command', kind: 'process', run, shards: { count: 1 }, quorum: 1, maxFailures: 1, ...fields };
  return client.submit({ id: randomUUID(), spec: JobSpec.parse(spec) });
}

/** @throws with the reason, unless the job ends as `done` */
export async function untilDone(client: GridClient, { id }: JobSummary): Promise<JobSummary> {
  const job = await followJob(client, id);
  if (job.state !== 'done') throw new Error(`the job did not succeed: ${JSON.stringify(job)}`);
  return job;
}

/** The files of an image that has only this machine's shell and its libraries, by path. */
export function shellImageFiles(): Record<string, Buffer> {
  const libraries = execFileSync('ldd', ['/bin/sh'], { encoding: 'utf8' }).match(/\/\S+/g) ?? [];
  return Object.fromEntries(['/bin/sh', ...libraries].map((file) => [file.slice(1), readFileSync(file)]));
}
