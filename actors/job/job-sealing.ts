import { revokedBuilder } from '#actors/services/environments/revoked-builder.ts';
import { mapShardCount } from '#contract/jobs/job-spec.ts';
import { equalTimesWarning } from '#contract/jobs/stale-outputs.ts';

import { failureSummary } from './failure-reasons.ts';
import type { JobParts } from './job-parts.ts';
import { isFinal, nextStep } from './job.state.ts';
import { makeManifest, type Sealed } from './evidence/manifest.ts';
import { reviewPass } from './review-pass.ts';
import { unchangedOutputWarning } from './explain/unchanged-outputs.ts';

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
export function createJobSealing({ context, args, job, quorum, commands }: JobParts, events: SealingEvents): () => void {
  const { services, epoch, placement, reports } = args;
  const { store, log } = services;
  const { id } = job.row;
  let isStepping = false;
  let reviews = 0;

  function advance(): void {
    if (isStepping) return;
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
      lastWord: reviews >= MAX_REVIEWS,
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

  async function seal(): Promise<void> {
    // An open job was closed without shards, so there is nothing to sign.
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
    await Promise.all([reports.flush(), job.warningsStored]);
    const failed = await failureSummary(store, job.row, job.shards, commands);
    if (failed !== undefined && job.shards.settled === 0)
      return void (await job.move(['sealing'], 'failed', failed.reason, failed.failure));
    const at = context.clock.wall();
    const manifest = makeManifest(job.row, evidence.sealed, epoch, { key: services.key, at });
    if (!(await store.seal(manifest, epoch, failed?.reason, failed?.failure)))
      throw new Error(`job ${id} could not be sealed: a shard is not provisional`);
    if (!evidence.sealed.plain) job.byTrusted = (await services.retrying(() => store.tallyJobs([id]))).get(id)?.byTrusted;
    if (failed === undefined) job.shards.setAll('provisional', 'sealed');
    job.update({ ...(failed === undefined ? { state: 'done' } : { state: 'failed', ...failed }), finishedAt: at });
    log.info({ job: id, shards: job.shards.states.length, votes: job.votes }, 'job sealed');
  }

  return advance;
}
