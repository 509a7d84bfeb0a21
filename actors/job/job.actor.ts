import { answerWhenDone } from '#actors/answer-when-done.ts';
import { ASK } from '#actors/ask-deadlines.ts';
import { ENTERED, wasEntered } from '#contract/exec/entered.ts';
import { continuesOnFailure, needsOf } from '#contract/jobs/job-spec.ts';
import { defineActor, type Handlers } from '#runtime/actor/actor.ts';
import { isStaleEpoch } from '#store/stale-epoch.ts';

import { failingAfterCrashes } from './faults/failed-starts.ts';
import { FaultReview } from './faults/fault-review.ts';
import { goneJob, takenJob } from './gone-job.ts';
import { JobLeases } from './job-leases.ts';
import { JobLifecycle } from './job-lifecycle.ts';
import { type JobParts, openJob } from './job-parts.ts';
import { JobProtocol } from './job.protocol.ts';
import { afterVote, isClosed } from './job.state.ts';
import { OpenJob } from './open/open-job.ts';
import { WorkerCalls } from './open/worker-calls.ts';
import { InputArrivals } from './upload/input-arrivals.ts';

/**
 * One job. Claims its row, starts the QuorumActor, delegates leased shards to the ShardActor, and advances the job when its shards are
 * accepted. A crash of any child crashes the job, which restarts from the store, the source of truth.
 */
export const jobActor = defineActor({
  protocol: JobProtocol,
  supervise: { strategy: 'one-for-one', intensity: 0, periodMs: 1_000 },
  mailbox: { capacity: 65_536 },
  start: failingAfterCrashes(async (context, args) => {
    const { services, epoch } = args;
    // After a database outage, changes of an earlier incarnation may still be pending. Read the job after them.
    await services.commitQueue.answered();
    const active = await services.retrying(() => services.store.activateJob(args.job, epoch)).catch(takenElsewhere);
    // Stopping now would signal that the job has ended, and crashing would restart all other jobs. It is released shortly.
    if (active === 'taken') return takenJob(args.job);
    if (active === null) {
      // The job was deleted after it ended, or was lost with the database's last commits. A restart would not find it either.
      context.stop();
      return goneJob(args.job);
    }
    const hasStarted = active.voteCount > 0 || active.attempts.length > 0 || active.interruptions !== null;
    const evidence = hasStarted ? await services.retrying(() => services.store.faultEvidence(args.job)) : null;
    const parts = await openJob(context, args, active);
    const lifecycle = new JobLifecycle(parts, () => open.changed());
    const open: OpenJob = new OpenJob(parts, lifecycle);
    const faults = new FaultReview(parts, evidence, lifecycle.advance);
    lifecycle.tellPlacement();
    const leases = new JobLeases(parts, active.attempts);
    lifecycle.resume();
    return handlersOf(parts, lifecycle, leases, open, faults);
  }),
});

function handlersOf(
  parts: JobParts,
  lifecycle: JobLifecycle,
  leases: JobLeases,
  open: OpenJob,
  faults: FaultReview,
): Handlers<typeof JobProtocol> {
  const { context, job, results, commands, quorum, shards } = parts;
  const { placement, job: id } = parts.args;
  const calls = new WorkerCalls(parts, open);
  const arrivals = new InputArrivals(parts, lifecycle);
  return {
    leased(placed) {
      calls.granted(placed);
      leases.leased(placed);
    },
    leaseEvent: (event) => calls.reported(event),
    report: (reports) => leases.reported(reports),
    recall: (order) => void shards.recall(order),
    paced: (pace) => job.paced(pace),
    disturbed: () => job.interruptions.changed(true),
    quorum: () => quorum,
    attempt(event) {
      // An agent must not escape the count of failures by claiming that someone entered its attempt with `corpgrid exec`.
      const isUnfounded = event.reason === ENTERED && !wasEntered(job.row, event.index, event.fence);
      if (event.index >= job.shards.states.length) return;
      if (isUnfounded) shards.attempt({ ...event, event: 'failed' });
      else shards.attempt(faults.ended(event) ? { ...event, doubtedOn: event.device } : event);
    },
    outputWaits: (fence) => void shards.outputWaits(fence),
    doubted: (attempt) => faults.doubted(attempt),
    checkpoint: (event) => void shards.checkpoint(event),
    failedFiles: (event) => void shards.failedFiles(event),
    decided({ counted, provisional, outcomes }) {
      job.votes += counted.length;
      job.interruptions.changed();
      for (const { index } of counted) job.shards.set(index, afterVote(job.shards.get(index)));
      for (const { index, output } of provisional) results.accepted(index, output);
      results.announce(quorum);
      shards.decided({ voted: counted.map(({ fence }) => fence), settled: provisional.map(({ index }) => index) });
      faults.voted(counted);
      job.publish();
      if (provisional.length === 0) return;
      open.changed(outcomes);
      for (const { index, output } of job.row.spec.open?.calls === undefined ? [] : provisional)
        calls.finished(index, counted.find((vote) => vote.index === index)?.fence, output.size === 0 ? 'empty' : 'output');
      lifecycle.advance();
    },
    reopened({ index, lost, fence }) {
      calls.reopened(index, fence);
      job.interruptions.changed();
      job.progress.forget(index, fence?.seq);
      if (lost) placement.lost(id);
      else placement.wake(id);
    },
    jobEnded(other) {
      const { spec } = job.row;
      if (job.state === 'queued' && (needsOf(spec).includes(other) || spec.environmentBuild?.job === other)) lifecycle.startIfReady();
    },
    async shardFailed(failure) {
      if (!continuesOnFailure(job.row.spec)) return lifecycle.abort(failure);
      const { index, damagedObject } = failure;
      // The object is removed before the job ends, because the submitter may upload the object again at once.
      await commands.removeDamagedInput(index, damagedObject);
      results.failed(index);
      quorum.failed(index);
      faults.shardsChanged();
      placement.wake(id);
      job.publish();
      open.changed();
      calls.finished(index, failure.fence, 'failed');
      lifecycle.advance();
    },
    abort: (failure) => lifecycle.abort(failure),
    warn: (warning) => job.warn('grid', warning),
    grew: (note) => job.note('memory', note),
    shardWarned({ index, warnings }) {
      for (const warning of warnings) job.shardWarned(index, warning);
    },
    progress({ index, attempt, fraction }) {
      if (isClosed(job.shards.get(index))) return;
      job.progress.report(index, attempt, fraction);
      job.publish();
    },
    entered: (mark) => job.update({ entered: [...(job.row.entered ?? []), mark] }),
    handedOver: () => lifecycle.readOwner(),
    control: (action) => lifecycle.control(action),
    suspend: () => lifecycle.suspend(),
    setTimeLimit: (seconds) => lifecycle.setTimeLimit(seconds),
    setPriority: (priority) => lifecycle.setPriority(priority),
    restartShard: (index) => shards.restart(index, ASK),
    uploaded: (order) =>
      answerWhenDone(context, arrivals.report(order), () => {
        lifecycle.advance();
        return job.summary();
      }),
    append: (order) => open.append(order),
    call: (order) => calls.call(order),
    appendForCalls: () => calls.append(),
    close: (order) => open.close(order).then(() => calls.endIdleLeases()),
    stopShard: ({ tenant, index }) => open.stopShard(tenant, index),
    stopCall: ({ tenant, id: call }) => calls.stop(tenant, call),
    finished: (query) => context.answerLater((reply) => open.finished(query, (found) => reply.resolve(found))),
    summary: () => job.summary(),
    snapshot: () => job.snapshot(),
    storeReports: () => context.answerLater((reply) => context.pipe(parts.args.reports.flush(), () => reply.resolve(undefined))),
  };
}

/** Maps the error of a write after another coordinator has taken the job's partition. */
function takenElsewhere(error: unknown): 'taken' {
  if (isStaleEpoch(error)) return 'taken';
  throw error;
}
