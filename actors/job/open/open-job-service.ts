import { claimingOf, requireObjects } from '#actors/services/ownership/claim-objects.ts';
import type { Services } from '#actors/services.ts';
import { type Append, type FinishedShard, MAX_INLINE_OUTPUT_BYTES, MAX_RESULTS, type ResultsPage } from '#contract/api/open-jobs.ts';
import { mapShardCount } from '#contract/jobs/job-spec.ts';
import { plainFailure } from '#contract/jobs/failure-words.ts';
import { takesShards } from '#contract/jobs/open-job.ts';
import { MAX_BUNDLES } from '#contract/jobs/process-fields.ts';
import type { NamedObject } from '#contract/jobs/spec-objects.ts';
import { MIB } from '#contract/primitives.ts';
import type { Clock } from '#runtime/actor/host.ts';
import { SINGLE_UPLOAD_LIMIT } from '#contract/primitives.ts';
import { hashChunk } from '#runtime/chunks/hash-chunk.ts';
import { GridError, isListed } from '#runtime/errors.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { mapBounded } from '#runtime/map-bounded.ts';
import type { ShardOutcome } from '#store/appended-shards.ts';
import type { JobRow } from '#store/rows.ts';

import type { CallEnd, JobRef } from '../job.protocol.ts';
import { isFinal, ShardTable } from '../job.state.ts';
import type { JobRoutes, OpenJobService, Submitter } from '../jobs.protocol.ts';
import { appendedShardOf } from './appended-inputs.ts';
import { cursorAfter, type Delivered, parseCursor, undelivered } from './cursor.ts';
import { checkCount, closedRefusal, requireOpenJob } from './refusals.ts';

/** The time that a job's actor gets for a request, besides the wait for results. */
const ASK_MS = 10_000;
/** A response ends with the result whose inline output reaches this total. */
const OUTPUT_PAGE_BYTES = 4 * MIB;
const MAX_PARALLEL_READS = 16;

type Source = Pick<Services, 'store' | 'objects'>;

/** Passes a client's requests to the actor of an open job, which gets its shards while it runs. After its end, the store answers them. */
export function createOpenJobService(services: Services, jobs: JobRoutes, clock: Clock): OpenJobService {
  const { store } = services;

  /** Returns the actor's answer, or the job's row if it has ended. An answer of null means that the actor is about to stop. */
  async function ask<T>(id: string, tenant: string | null, question: (job: JobRef) => Promise<T | null>): Promise<{ answer: T } | JobRow> {
    for (let tries = 0; tries < 2; tries++) {
      const ref = await jobs.find(id, { timeoutMs: ASK_MS });
      const answer = ref && (await question(ref).catch(unlessRefused));
      if (answer !== null) return { answer };
      const job = requireOpenJob(id, await store.findJob(id), tenant);
      if (isFinal(job.state)) return job;
      // The notification of the submission may have been lost.
      jobs.created(id);
    }
    throw new GridError('UNREACHABLE', `job ${id} is restarting, or moving to another coordinator`, { fix: 'repeat the request' });
  }

  async function checkObjects(id: string, append: Append, by: Submitter): Promise<void> {
    const named = objectsOf(append);
    if (named.length === 0) return;
    const { tenant, spec } = requireOpenJob(id, await store.findJob(id), scopeOf(by));
    const room = MAX_BUNDLES - (spec.bundles?.length ?? 0);
    const n = append.shards.findIndex(({ bundles = [] }) => bundles.length > room);
    const path = `shards[${n}].bundles`;
    if (n >= 0) throw new GridError('BAD_REQUEST', `${path}: expected at most ${room}, which is ${MAX_BUNDLES} with the job's`, { path });
    const large = spec.worker === undefined ? -1 : append.shards.findIndex(({ input }) => (input?.size ?? 0) >= SINGLE_UPLOAD_LIMIT);
    if (large >= 0) {
      const message = 'a request to a persistent worker must be smaller than 4 GiB';
      throw new GridError('TOO_LARGE', message, { path: `shards[${large}].input`, fix: 'send the data as a file in `bundles`' });
    }
    await requireObjects(services, claimingOf(by, tenant), named, clock.wall());
  }

  async function endedPage(job: JobRow, delivered: Delivered, inlineBytes?: number): Promise<ResultsPage> {
    const { states, finished } = new ShardTable(await store.shardStates(job.id));
    const indexes = job.spec.open?.calls === undefined ? undelivered(states, delivered, MAX_RESULTS + 1) : [];
    const page = await readResults(services, job.id, delivered, indexes.slice(0, MAX_RESULTS), inlineBytes);
    const counts = { shards: states.length, unfinished: states.length - finished };
    const ended = page.results.length === indexes.length;
    return { ...page, ...counts, state: job.state, ...(job.reason !== null && { reason: job.reason }), closed: true, ended };
  }

  return {
    async append(id, append, by) {
      await checkObjects(id, append, by);
      const order = { tenant: scopeOf(by), shards: append.shards.map((shard, n) => appendedShardOf(shard, append.first + n)) };
      const found = await ask(id, order.tenant, (job) => job.append(order, { timeoutMs: ASK_MS }));
      if ('answer' in found) return found.answer;
      throw closedRefusal(found) ?? new Error(`job ${id} has ended but takes shards`);
    },
    async call(id, { shard, ...call }, by) {
      await checkObjects(id, { first: 0, shards: [shard] }, by);
      const order = { ...call, tenant: scopeOf(by), shard: appendedShardOf(shard, 0) };
      const found = await ask(id, order.tenant, (job) => job.call(order, { timeoutMs: call.waitMs + ASK_MS }));
      if (!('answer' in found)) throw closedRefusal(found) ?? new Error(`job ${id} has ended but takes calls`);
      const { shards, end } = found.answer;
      if (end?.reply !== undefined) return { result: resultOfReply(end.index, end.reply), stored: false, shards };
      const [result] = end === undefined ? [] : (await readResults(services, id, [], [end.index])).results;
      if (result === undefined) return { stored: false, shards };
      const seconds = result.seconds && Math.max(0, result.seconds - (end?.repliedSeconds ?? 0));
      return { result: { ...result, seconds }, stored: true, shards };
    },
    async close(id, shards, tenant) {
      const found = await ask(id, tenant, (job) => job.close({ tenant, shards }, { timeoutMs: ASK_MS }));
      if ('answer' in found) return;
      if (takesShards(found.spec)) throw closedRefusal(found) ?? new Error(`job ${id} has ended but takes shards`);
      checkCount(found, shards, mapShardCount(found.spec));
    },
    async stopShard(id, index, tenant) {
      await ask(id, tenant, (job) => job.stopShard({ tenant, index }, { timeoutMs: ASK_MS }));
    },
    async stopCall(id, call, tenant) {
      await ask(id, tenant, (job) => job.stopCall({ tenant, id: call }, { timeoutMs: ASK_MS }));
    },
    async results(id, { cursor, waitMs, inlineBytes }, tenant) {
      const delivered = parseCursor(cursor);
      const found = await ask(id, tenant, async (job) => {
        const answer = await job.finished({ tenant, delivered, waitMs }, { timeoutMs: waitMs + ASK_MS });
        // Votes may have been committed that the actor has not heard of.
        return isFinal(answer.state) ? null : answer;
      });
      if (!('answer' in found)) return endedPage(found, delivered, inlineBytes);
      const { indexes, outcomes, ...job } = found.answer;
      return { ...(await readResults(services, id, delivered, indexes, inlineBytes, outcomes)), ...job, ended: false };
    },
  };
}

function scopeOf({ role, tenant }: Submitter): string | null {
  return role === 'admin' ? null : tenant;
}

/** Passes on the actor's own refusals. Any other error means that it has stopped, crashed or moved. */
function unlessRefused(error: unknown): null {
  if (isListed(error)) throw error;
  return null;
}

function objectsOf({ shards }: Append): NamedObject[] {
  return shards.flatMap(({ input, bundles = [] }, n) => [
    ...(input === undefined ? [] : [{ path: `shards[${n}].input`, ref: input }]),
    ...bundles.map(({ object }, i) => ({ path: `shards[${n}].bundles[${i}].object`, ref: object })),
  ]);
}

/** The results of the first of these shards that fit into a response, and the cursor that covers exactly those. */
async function readResults(
  { store, objects }: Source,
  id: string,
  delivered: Delivered,
  indexes: readonly number[],
  inlineBytes = MAX_INLINE_OUTPUT_BYTES,
  known?: readonly ShardOutcome[],
): Promise<Pick<ResultsPage, 'results' | 'cursor'>> {
  let total = 0;
  const outcomes = (known ?? (indexes.length === 0 ? [] : await store.shardOutcomes(id, indexes))).filter(({ output }) => {
    const fits = total < OUTPUT_PAGE_BYTES;
    if (output !== null && output.size <= inlineBytes) total += output.size;
    return fits;
  });
  const results = await mapBounded(outcomes, MAX_PARALLEL_READS, async (outcome) =>
    resultOf(outcome, await smallOutput(objects, outcome, inlineBytes)),
  );
  return {
    results,
    cursor: cursorAfter(
      delivered,
      results.map(({ shard }) => shard),
    ),
  };
}

/** Null also if the object cannot be read: its download then says why, and the other results are not held back. */
async function smallOutput(objects: Source['objects'], { output, bytes }: ShardOutcome, inlineBytes: number): Promise<Uint8Array | null> {
  if (bytes !== null || output === null || output.size > inlineBytes) return bytes;
  const stored = await objects.read(output).catch(() => null);
  return stored !== null && (await hashChunk(stored)) === output.sha256 ? stored : null;
}

function resultOf({ index, output, reason, stderr, stderrSize, ...attempt }: ShardOutcome, bytes: Uint8Array | null): FinishedShard {
  const { exitCode, seconds, device, deviceName } = attempt;
  const omitted = stderrSize > stderr.length && { stderrOmitted: stderrSize - stderr.length };
  const reported = { stderrBase64: Buffer.from(stderr).toString('base64'), ...omitted, exitCode, seconds, device, deviceName };
  if (output === null) {
    const why = reason ?? 'the reason is unknown';
    return { shard: index, state: 'failed', reason: why, failure: attempt.failure ?? plainFailure(why), ...reported };
  }
  return { shard: index, state: 'done', output, ...(bytes && { outputBase64: Buffer.from(bytes).toString('base64') }), ...reported };
}

function resultOfReply(shard: number, { output: bytes, ...ran }: NonNullable<CallEnd['reply']>): FinishedShard {
  const output = { sha256: sha256Hex(bytes), size: bytes.length };
  return { shard, state: 'done', output, outputBase64: Buffer.from(bytes).toString('base64'), stderrBase64: '', exitCode: null, ...ran };
}
