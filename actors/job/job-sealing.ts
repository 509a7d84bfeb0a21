import { BucketError, reasonOf } from '#actors/services/buckets/bucket-error.ts';
import { revokedBuilder } from '#actors/services/environments/revoked-builder.ts';
import { lacksInputs } from '#contract/api/upload-status.ts';
import { mapShardCount } from '#contract/jobs/job-spec.ts';
import { shortId } from '#contract/jobs/short-id.ts';
import { equalTimesWarning } from '#contract/jobs/stale-outputs.ts';
import { GridError } from '#runtime/errors.ts';

import { type Explained, failureSummary } from './failure-reasons.ts';
import type { JobParts } from './job-parts.ts';
import { isFinal, nextStep } from './job.state.ts';
import { exportResults } from './evidence/export-results.ts';
import { makeManifest, type Sealed } from './evidence/manifest.ts';
import { reviewPass } from './review-pass.ts';
import { emptyOutputWarning } from './advice/empty-outputs.ts';
import { measureTiming } from './advice/measure-timing.ts';
import { unchangedOutputWarning } from './advice/unchanged-outputs.ts';

/** After this many reviews of a job, a result that is still in doubt goes to a trusted device at once. */
const MAX_REVIEWS = 8;

interface SealingEvents {
  /** A review withdrew the results of these shards. */
  readonly onReopened: (shards: readonly number[]) => void;
  /** The job went from `sealing` back to `running`. */
  readonly onResumed: () => void;
  readonly onEnded: () => void;
}

/**
 * Returns a function that advances a job whose shards have results: it reviews them, then unblocks the merge shard or seals the job. One step
 * runs at a time, and steps follow each other until none is left.
 */
export function createJobSealing(
  { context, args, job, quorum, commands }: JobParts,
  signal: AbortSignal,
  events: SealingEvents,
): () => void {
  const { services, epoch, placement, reports } = args;
  const { store, log } = services;
  const { id } = job.row;
  let isStepping = false;
  let reviews = 0;

  function advance(): void {
    // Reused results can complete a job before its upload does. Sealing reads inputs, which the tenant must own by then.
    if (isStepping || job.awaitsRulings || lacksInputs(job.row)) return;
    const next = nextStep(job.row.spec, job.state, job.shards);
    if (next === 'none') return;
    isStepping = true;
    context.pipe(next === 'seal' ? seal() : unblockMerge(), (result) => {
      isStepping = false;
      if (!result.ok) throw result.error;
      job.publish();
      if (isFinal(job.state)) events.onEnded();
      else advance();
    });
  }

  /** Null when a result was withdrawn: the job continues, and is reviewed again once all its shards are accepted. */
  async function review(): Promise<{ sealed: Sealed; staleMerge: boolean } | null> {
    const result = await reviewPass({
      store,
      objects: { open: (sha256) => services.retrying(() => services.objects.open(sha256)) },
      job: job.row,
      epoch,
      quorum,
      escalatesToTrusted: reviews >= MAX_REVIEWS,
      isPartial: job.shards.count('failed') > 0,
      onReopened: events.onReopened,
    });
    reviews += 1;
    if (result.type === 'stands') return result;
    if (result.type === 'lost') {
      const message = `shard ${result.index}: ${result.reason}`;
      await job.move(['running', 'paused', 'sealing'], 'failed', message, { shard: result.index, message });
      return null;
    }
    if (job.state === 'sealing' && (await job.move(['sealing'], 'running'))) events.onResumed();
    log.info({ job: id, shards: result.reopened.length }, 'shards reopened: their voters lost reputation');
    placement.wake(id);
    return null;
  }

  async function unblockMerge(): Promise<void> {
    if ((await review()) === null) return;
    await store.unblockMerge(id, epoch);
    job.shards.set(mapShardCount(job.row.spec), 'pending');
    placement.wake(id);
  }

  /** Returns why the job fails, if it does. Such a job is sealed too, so that its results stay on the grid. */
  async function writeToBucket(failed: Explained | undefined): Promise<Explained | undefined> {
    const { out, prune } = job.row.spec.buckets ?? {};
    if (out === undefined) return failed;
    const onProgress = (text: string | null): void => job.showProgress('sealing', text);
    try {
      onProgress(`writes its results to ${out}`);
      const order = { out, prune, signal, onProgress, now: () => context.clock.wall() };
      const { warnings = [] } = await services.retrying(() => exportResults(services, job.row, order));
      // `seal` has named the shards in which no file matched the declared outputs.
      for (const { code, text } of warnings) if (code !== 'empty') job.warn(code, text);
      await job.warningsStored;
      return failed && { ...failed, reason: `${failed.reason}; the results of the other shards are in ${out}` };
    } catch (error) {
      if (!(error instanceof BucketError || (error instanceof GridError && error.status < 500))) throw error;
      const again = `\`corpgrid results ${shortId(id)} --out URL\` writes them without running the job again`;
      const message = `its results were not all written: ${reasonOf(error)}${error.code === 'OBJECT_MISSING' ? '' : `; ${again}`}`;
      return { reason: failed === undefined ? message : `${failed.reason}; ${message}`, failure: { message } };
    } finally {
      onProgress(null);
    }
  }

  async function noteTiming(): Promise<void> {
    const timing = await measureTiming(store, job.row, context.clock.wall());
    if (timing === null) return;
    await store.recordTiming(id, epoch, timing);
    job.update({ timing });
  }

  async function seal(): Promise<void> {
    // The client closed the job without appending a shard, so there is nothing to sign.
    if (job.shards.states.length === 0) return void (await job.move(['running'], 'done'));
    const evidence = await review();
    if (evidence === null) return;
    if (job.state !== 'sealing' && !(await job.move(['running'], 'sealing'))) return;
    const revoked = await revokedBuilder(store, job.row);
    if (revoked !== null) return void (await job.move(['sealing'], 'failed', revoked));
    if (evidence.staleMerge)
      return void (await job.move(['sealing'], 'failed', 'a map result was corrected after the merge had run: submit the job again'));
    // A result is of use without this warning, so an object that cannot be read does not keep the job from ending.
    const unchanged = (await unchangedOutputWarning(services, job.row).catch(() => null)) ?? equalTimesWarning(job.row.spec);
    if (unchanged !== null) job.warn('unchanged', unchanged);
    // A client that sees the job end must find its logs and warnings.
    await reports.flush();
    const empty = await emptyOutputWarning(services, job.row).catch(() => null);
    if (empty !== null) job.warn('empty', empty);
    await job.warningsStored;
    const ofShards = await failureSummary(store, job.row, job.shards, commands);
    if (ofShards !== undefined && job.shards.settled === 0)
      return void (await job.move(['sealing'], 'failed', ofShards.reason, ofShards.failure));
    const failed = await writeToBucket(ofShards);
    await noteTiming().catch((error: unknown) => log.warn({ job: id, error }, 'the timing of a job was not stored'));
    const at = context.clock.wall();
    const manifest = makeManifest(job.row, evidence.sealed, epoch, { key: services.key, at });
    if (!(await store.seal(manifest, epoch, failed?.reason, failed?.failure)))
      throw new Error(`job ${id} could not be sealed: a shard is not provisional`);
    if (!evidence.sealed.plain) job.byTrusted = (await services.retrying(() => store.tallyJobs([id]))).get(id)?.byTrusted;
    await services.retrying(() => job.interruptions.finish());
    if (failed === undefined) job.shards.setAll('provisional', 'sealed');
    job.update({ ...(failed === undefined ? { state: 'done' } : { state: 'failed', ...failed }), finishedAt: at });
    log.info({ job: id, shards: job.shards.states.length, votes: job.votes }, 'job sealed');
  }

  return advance;
}
