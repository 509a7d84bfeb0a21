import { buffer } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';

import * as api from '#contract/api/open-jobs.ts';
import { explainIssues } from '#contract/explain.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';
import { shardFailureOf } from '#contract/jobs/legacy/failure-texts.ts';
import { MIB, type ObjectRef } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';
import { encodeListing } from '#runtime/files/file-set.ts';
import { pathProblem } from '#runtime/files/relative-path.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';

import { retrying } from './client/follow.ts';
import { bytesOf, type GridClient } from './client/grid-client.ts';
import { packDefinition, type PackedJob } from './client/pack-job.ts';
import { outputBytes } from './client/results/shard-output.ts';
import { waitingText } from './client/waiting-text.ts';
import type { Job } from './job.ts';
import type { FinishedShard, NewShard, OpenJob, OpenJobDefinition } from './open-job.ts';

/** An append is sent once it has about this much JSON. */
const APPEND_BYTES = 4 * MIB;
const BUSY_PAUSE_MS = 100;

/** @throws like `packDefinition` */
export async function packOpenJob(definition: OpenJobDefinition, cwd: string, id: string): Promise<PackedJob> {
  const { idleSeconds, ...job } = { ...definition };
  const packed = await packDefinition(job, cwd, id);
  const spec = JobSpec.safeParse({ ...packed.spec, ...(!('shards' in job) && { shards: undefined }), open: { idleSeconds } });
  if (spec.success) return { ...packed, spec: spec.data };
  packed.close();
  const { path, message } = explainIssues(spec.error);
  throw new GridError('BAD_SPEC', message, { path: path.replace(/^open\./, ''), fix: 'docs/reference/open-jobs.md describes open jobs' });
}

export function openJobHandle(client: GridClient, job: Job, idleSeconds = 300): OpenJob {
  const { id } = job;
  /** The number of the job's shards once all requests so far have succeeded. */
  let count = Promise.resolve(0);

  async function send(first: number, shards: api.NewShard[]): Promise<number> {
    for (;;) {
      try {
        await retrying(() => client.appendShards(id, { first, shards }));
        return first + shards.length;
      } catch (error) {
        if (!(error instanceof GridError) || error.code !== 'BUSY') throw error;
      }
      await sleep(BUSY_PAUSE_MS);
    }
  }

  async function appendAll(first: number, shards: readonly NewShard[]): Promise<number> {
    const encode = shardEncoder(client);
    let [next, bytes] = [first, 0];
    const batch: api.NewShard[] = [];
    for (const [n, shard] of shards.entries()) {
      const encoded = await encode(shard);
      bytes += JSON.stringify(encoded).length;
      if (batch.push(encoded) < api.MAX_APPENDED_SHARDS && bytes < APPEND_BYTES && n < shards.length - 1) continue;
      [next, bytes] = [await send(next, batch.splice(0)), 0];
    }
    return next;
  }

  return {
    ...job,
    async append(shards) {
      if (!Array.isArray(shards)) throw new GridError('BAD_REQUEST', 'expected an array of shards', { path: 'shards' });
      const copy = [...shards];
      count = count.then((first) => appendAll(first, copy));
      return (await count) - copy.length;
    },
    async *finished({ signal, onWaiting } = {}) {
      for (let cursor = ''; ;) {
        const query = { cursor };
        const page = await retrying(() => client.nextResults(id, query, signal), signal);
        // The caller may take long over a page.
        const ping = (): void => void client.nextResults(id, { cursor: page.cursor, waitMs: 0 }).catch(() => undefined);
        const keepAlive = setInterval(ping, (idleSeconds * 1000) / 3).unref();
        try {
          for (const result of page.results) yield finishedShard(client, id, result);
        } finally {
          clearInterval(keepAlive);
        }
        if (page.waiting !== undefined) onWaiting?.(waitingText(page.waiting));
        if (page.ended && (page.unfinished > 0 || page.state === 'cancelled'))
          throw new GridError('CONFLICT', `job ${id} is ${page.state}${page.reason === undefined ? '' : `: ${page.reason}`}`);
        if (page.ended) return;
        ({ cursor } = page);
      }
    },
    async close() {
      const shards = await count;
      await retrying(() => client.closeJob(id, shards));
    },
  };
}

/** Uploads what is too large for a request. A file that several shards share is hashed once. */
function shardEncoder(client: GridClient): (shard: NewShard) => Promise<api.NewShard> {
  const fileSets = new Map<Uint8Array, Map<string, ObjectRef>>();

  async function upload(bytes: Uint8Array): Promise<ObjectRef> {
    const ref = { sha256: sha256Hex(bytes), size: bytes.length };
    await client.upload(ref, { bytes });
    return ref;
  }

  async function fileSetOf(path: string, bytes: Uint8Array): Promise<ObjectRef> {
    const problem = bytes instanceof Uint8Array ? pathProblem(path) : 'expected a Uint8Array';
    if (problem !== null) throw new GridError('BAD_REQUEST', `${JSON.stringify(path)}: ${problem}`, { path: 'files' });
    const known = fileSets.get(bytes) ?? new Map<string, ObjectRef>();
    const listing = () => encodeListing([{ type: 'file', path, size: bytes.length, sha256: sha256Hex(bytes), executable: false }]);
    const ref = known.get(path) ?? (await upload(Buffer.concat([listing(), bytes])));
    fileSets.set(bytes, known.set(path, ref));
    return ref;
  }

  return async (shard) => {
    const { input = '', files = {} } = shard ?? {};
    if (typeof shard !== 'object' || shard instanceof Uint8Array || (typeof input !== 'string' && !(input instanceof Uint8Array)))
      throw new GridError('BAD_REQUEST', 'expected { input } with a string or a Uint8Array', { path: 'shards' });
    const bytes = Buffer.from(input);
    const bundles = [];
    for (const [path, file] of Object.entries(files)) bundles.push({ object: await fileSetOf(path, file), readOnly: true });
    const own = bytes.length > api.MAX_INLINE_INPUT_BYTES ? { input: await upload(bytes) } : { inputBase64: bytes.toString('base64') };
    return { ...own, ...(bundles.length > 0 && { bundles }) };
  };
}

function finishedShard(client: GridClient, id: string, result: api.FinishedShard): FinishedShard {
  const { shard, exitCode } = result;
  async function bytes(): Promise<Buffer> {
    if (result.state === 'failed') throw new GridError('CONFLICT', `shard ${shard} has no output: ${result.reason}`);
    return retrying(() => buffer(outputBytes(result, async () => bytesOf(await client.output(id, shard)))));
  }
  return {
    shard,
    ok: result.state === 'done',
    exitCode,
    error: result.state === 'failed' ? result.reason : null,
    ...(result.state === 'failed' && { failure: shardFailureOf(result) }),
    stderr: Buffer.from(result.stderrBase64, 'base64').toString(),
    bytes,
    text: async () => (await bytes()).toString(),
  };
}
