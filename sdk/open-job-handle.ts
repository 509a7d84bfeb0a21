import { setTimeout as sleep } from 'node:timers/promises';

import * as api from '#contract/api/open-jobs.ts';
import { explainIssues } from '#contract/explain.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';
import type { ObjectRef } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';
import { encodeListing } from '#runtime/files/file-set.ts';
import { pathProblem } from '#runtime/files/relative-path.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { withRetries } from '#runtime/with-retries.ts';

import { retrying } from './client/follow.ts';
import type { GridClient } from './client/grid-client.ts';
import { withFieldsOfFlags } from './client/run-flags/job-of-flags.ts';
import { packDefinition, type PackedJob } from './client/pack-job.ts';
import { RemoteOpenJob } from './client/remote-open-job.ts';
import { waitingText } from './client/waiting-text.ts';
import type { Job } from './job.ts';
import type { FinishedShard, NewShard, OpenJob, OpenJobDefinition } from './open-job.ts';

const BUSY_PAUSE_MS = 100;

/** Packs an open job, which is a job to which the client appends shards while it runs. @throws like `packDefinition` */
export async function packOpenJob(definition: OpenJobDefinition, cwd: string, id: string): Promise<PackedJob> {
  const { idleSeconds, ...job } = { ...definition };
  const packed = await packDefinition(job, cwd, id, { isUnfollowed: true });
  const spec = JobSpec.safeParse({
    ...packed.spec,
    ...(!('shards' in job) && { shards: undefined }),
    changes: undefined,
    open: { idleSeconds },
  });
  if (spec.success) return { ...packed, spec: spec.data };
  packed.close();
  const { path, message } = explainIssues(spec.error);
  throw new GridError('BAD_SPEC', message, { path: path.replace(/^open\./, ''), fix: 'docs/reference/open-jobs.md describes open jobs' });
}

/** Waits without a limit while the job has too many unfinished shards. */
function whenNotBusy<T>(request: () => Promise<T>): Promise<T> {
  async function recover(error: unknown): Promise<void> {
    if (!(error instanceof GridError) || error.code !== 'BUSY') throw error;
    await sleep(BUSY_PAUSE_MS);
  }
  return withRetries(() => retrying(request), recover);
}

export function openJobHandle(client: GridClient, job: Job, idleSeconds = 300): OpenJob {
  const { id } = job;
  const writer = new RemoteOpenJob(client, id, whenNotBusy);
  /** The number of the job's shards once all requests so far have succeeded. */
  let count = Promise.resolve(0);

  return {
    ...job,
    async append(shards) {
      if (!Array.isArray(shards)) throw new GridError('BAD_REQUEST', 'expected an array of shards', { path: 'shards' });
      const copy = [...shards];
      count = count.then(() => writer.append(encoded(writer, copy))).then(() => writer.shards);
      return (await count) - copy.length;
    },
    async *finished({ signal, onWaiting } = {}) {
      const reader = new RemoteOpenJob(client, id, (request) => retrying(request, signal), signal);
      for (;;) {
        const page = await reader.next(api.MAX_RESULTS_WAIT_MS);
        // The caller may take long over a page.
        const keepAlive = reader.keepAlive((idleSeconds * 1000) / 3);
        try {
          for (const result of page.results) yield finishedShard(reader, result);
        } finally {
          clearInterval(keepAlive);
        }
        if (page.waiting !== undefined) onWaiting?.(waitingText(page.waiting));
        if (page.ended && (page.unfinished > 0 || page.state === 'cancelled'))
          throw new GridError(
            'CONFLICT',
            `job ${id} is ${page.state}${page.reason === undefined ? '' : `: ${withFieldsOfFlags(page.reason)}`}`,
          );
        if (page.ended) return;
      }
    },
    async close() {
      const shards = await count;
      await retrying(() => client.closeJob(id, shards));
    },
  };
}

/** Uploads what is too large for a request. A file that several shards share is hashed once. */
async function* encoded(job: RemoteOpenJob, shards: readonly NewShard[]): AsyncGenerator<api.NewShard> {
  const fileSets = new Map<Uint8Array, Map<string, ObjectRef>>();

  async function fileSetOf(path: string, bytes: Uint8Array): Promise<ObjectRef> {
    const problem = bytes instanceof Uint8Array ? pathProblem(path) : 'expected a Uint8Array';
    if (problem !== null) throw new GridError('BAD_REQUEST', `${JSON.stringify(path)}: ${problem}`, { path: 'files' });
    const known = fileSets.get(bytes) ?? new Map<string, ObjectRef>();
    const listing = () => encodeListing([{ type: 'file', path, size: bytes.length, sha256: sha256Hex(bytes), executable: false }]);
    const ref = known.get(path) ?? (await job.upload(Buffer.concat([listing(), bytes])));
    fileSets.set(bytes, known.set(path, ref));
    return ref;
  }

  for (const shard of shards) {
    const { input = '', files = {} } = shard ?? {};
    if (typeof shard !== 'object' || shard instanceof Uint8Array || (typeof input !== 'string' && !(input instanceof Uint8Array)))
      throw new GridError('BAD_REQUEST', 'expected { input } with a string or a Uint8Array', { path: 'shards' });
    const bytes = Buffer.from(input);
    const bundles = [];
    for (const [path, file] of Object.entries(files)) bundles.push({ object: await fileSetOf(path, file), readOnly: true });
    yield { ...(await job.shardOf(bytes)), ...(bundles.length > 0 && { bundles }) };
  }
}

function finishedShard(job: RemoteOpenJob, result: api.FinishedShard): FinishedShard {
  const { shard, exitCode } = result;
  async function bytes(): Promise<Buffer> {
    if (result.state === 'failed') throw new GridError('CONFLICT', `shard ${shard} has no output: ${withFieldsOfFlags(result.reason)}`);
    return retrying(() => job.output(result));
  }
  return {
    shard,
    ok: result.state === 'done',
    exitCode,
    error: result.state === 'failed' ? result.reason : null,
    ...(result.state === 'failed' && { failure: result.failure }),
    stderr: Buffer.from(result.stderrBase64, 'base64').toString(),
    bytes,
    text: async () => (await bytes()).toString(),
  };
}
