import type { DevicesRef } from '#actors/device/devices.protocol.ts';
import type { FeedRef } from '#actors/feed/feed.protocol.ts';
import type { PlacementRef } from '#actors/placement/placement.protocol.ts';
import type { QuorumArgs } from '#actors/quorum/quorum.actor.ts';
import type { QuorumProtocol } from '#actors/quorum/quorum.protocol.ts';
import type { TrustBook } from '#actors/quorum/trust-book.ts';
import type { Services } from '#actors/services.ts';
import type { ShardArgs } from '#actors/shard/shard.actor.ts';
import type { ShardProtocol } from '#actors/shard/shard.protocol.ts';
import type { JobSummary } from '#contract/api/live.ts';
import { continuesOnFailure, mapShardCount, needsOf, needsProcessTree } from '#contract/jobs/job-spec.ts';
import { defineActor, type ActorDefinition } from '#runtime/actor/actor.ts';
import { GridError } from '#runtime/errors.ts';
import type { Lease } from '#store/claims.ts';
import { programOf } from '#store/program.ts';
import type { JobRow } from '#store/rows.ts';
import { isStaleEpoch } from '#store/stale-epoch.ts';

import { failureSummary, shardFailure } from './failure-reasons.ts';
import { goneJob, takenJob } from './gone-job.ts';
import { InheritedLeases } from './inherited-leases.ts';
import { lookAtNeeds, withInputs } from './job-needs.ts';
import { JobProgress } from './job-progress.ts';
import { jobSummary } from './job-view.ts';
import { JobProtocol } from './job.protocol.ts';
import { CONTROLS, afterVote, isClosed, isFinal, nextStep, ShardTable, type Control } from './job.state.ts';
import { makeManifest, type Sealed } from './manifest.ts';
import { MergeInput } from './merge-input.ts';
import type { ReportWriter } from './report-writer.ts';
import { reviewPass } from './review-pass.ts';
import { moduleOf } from './run-command.ts';
import { createShardCommands } from './shard-commands.ts';

/** After a coordinator was lost, devices get this long to come back with the attempts that they hold. */
const GRACE_MS = 10_000;
/** After so many reviews of a job's evidence, what is still in doubt goes to a trusted device at once. */
const REVIEWS = 8;
/** The live feed is notified about a job at most this often. */
const FEED_MS = 100;
/** A job that needs other jobs polls them this often, even without a notification: they may belong to another coordinator. */
const NEEDS_MS = 5_000;
/** Shards of which the results are read at once. */
const WINDOW = 20_000;
/** More changes at once are not told one by one: who watches looks at the whole job again. */
const MOST_CHANGES = 20_000;

export interface JobArgs {
  readonly services: Services;
  readonly job: string;
  readonly epoch: number;
  readonly placement: PlacementRef;
  readonly feed: FeedRef;
  readonly devices: () => DevicesRef;
  readonly quorum: ActorDefinition<typeof QuorumProtocol, QuorumArgs>;
  readonly shard: ActorDefinition<typeof ShardProtocol, ShardArgs>;
  /** Credit of devices, shared by all jobs of this coordinator. */
  readonly book: TrustBook;
  readonly auditSecret: Uint8Array;
  readonly reports: Pick<ReportWriter, 'flush'>;
}

/**
 * One job. Claims its row, starts the QuorumActor, delegates leased shards to the ShardActor, and advances the job when its shards are
 * accepted. A crash of any child crashes the job, which restarts from the store, the source of truth.
 */
export const jobActor = defineActor({
  protocol: JobProtocol,
  supervise: { strategy: 'one-for-one', intensity: 0, periodMs: 1_000 },
  mailbox: { capacity: 65_536 },
  async start(context, args: JobArgs) {
    const { services, epoch, placement, feed } = args;
    // What an earlier life of this actor submitted is still being written when the database was away: read after it.
    await services.ledger.answered();
    const active = await services.patiently(() => services.store.activateJob(args.job, epoch)).catch(takenElsewhere);
    // Stopping now would signal that the job has ended, and crashing would restart all other jobs. It is released shortly.
    if (active === 'taken') return takenJob(args.job);
    if (active === null) {
      // Deleted when it was over, or lost with the database's last commits: nothing is left to do, and a new life would find no more.
      context.stop();
      return goneJob(args.job);
    }
    let job: JobRow = active.job;
    let votes = active.voteCount;
    /** Known once the job is sealed. */
    let byTrusted: number | undefined;
    /** No other life of this job has the same: an epoch is one process's alone, whose clock only grows. */
    const life = `${epoch}.${context.clock.now()}`;
    let seq = 0;
    let published = true;
    const table = new ShardTable(active.states);
    const mergeInput = new MergeInput(job.spec);
    await readOutputs();
    const inherited = new InheritedLeases(active.attempts);
    let working = false;
    let reviews = 0;
    let beginning = false;
    let begunAgain = false;
    const trust = await services.patiently(() => args.book.page(programOf(job.spec).sha256, job.spec.kind, needsProcessTree(job.spec)));
    const isTrusted = (device: string): boolean => trust.memberOf(device)?.trusted === true;
    const commands = createShardCommands({ services, clock: context.clock, job: () => job, mergeInput, isTrusted });
    const progress = new JobProgress(table.states.length);

    if (isFinal(job.state)) context.stop();
    if (job.state === 'queued' && needsOf(job.spec).length === 0) await move(['queued'], 'running');
    // An earlier life took results back, and ended before it said that the job goes on.
    if (job.state === 'sealing' && !table.isComplete) await move(['sealing'], 'running');

    const quorum = context.spawn({
      id: 'quorum',
      actor: args.quorum,
      restart: 'transient',
      mailbox: { capacity: 65_536 },
      args: {
        services,
        job,
        epoch,
        states: active.states,
        touched: active.touched,
        attempts: active.attempts,
        votes: active.votes,
        owner: context.self,
        trust,
        book: args.book,
        auditSecret: args.auditSecret,
        inputDigest: (index) => commands.inputDigest(index),
        moduleOf: (spec, index) => moduleOf(spec, index).sha256,
      },
    });

    const shards = context.spawn({
      id: 'shards',
      actor: args.shard,
      restart: 'transient',
      args: {
        services,
        job,
        epoch,
        owner: context.self,
        commands: (leases) => services.patiently(() => Promise.all(leases.map(commandOf))),
      },
    });

    expireUnclaimed();
    tellPlacement();
    args.devices().reportHeld(job.id);
    if (!inherited.isEmpty) args.devices().recall(inherited.byDevice());
    begin();
    watchDeadline();
    step();
    // An earlier life may have ended the job and not said so, and this one ends at once.
    if (isFinal(job.state)) flush();
    else publish();

    /** A queued job that needs others begins when all of them are done. */
    function begin(): void {
      if (job.state !== 'queued') return;
      if (beginning) {
        begunAgain = true;
        return;
      }
      beginning = true;
      begunAgain = false;
      context.pipe(beginWhenMet(), (result) => {
        beginning = false;
        // The database or the object store may be unavailable. The next poll retries.
        if (!result.ok) services.log.warn({ job: job.id, error: result.error }, 'the jobs that this one needs were not read');
        if (isFinal(job.state)) return finish();
        if (job.state === 'running') {
          tellPlacement();
          step();
        } else if (begunAgain) begin();
        else context.after(NEEDS_MS, begin);
      });
    }

    async function beginWhenMet(): Promise<void> {
      const needs = await lookAtNeeds(services.store, job);
      if (needs.type === 'broken') return void (await move(['queued'], 'failed', needs.reason));
      if (needs.type === 'waiting') {
        if (job.reason !== needs.reason) await move(['queued'], 'queued', needs.reason);
        return;
      }
      const spec = await withInputs(services, job.spec, context.clock.wall());
      if (spec !== job.spec) {
        if (!(await services.store.resolveSpec(job.id, epoch, spec))) return believeRecord();
        job = { ...job, spec };
      }
      await move(['queued'], 'running');
    }

    /** It is queued no more: an earlier life of this actor moved it on meanwhile, or this one did and the answer was lost. */
    async function believeRecord(): Promise<void> {
      const row = await services.store.findJob(job.id);
      if (row === null || job.state !== 'queued') return;
      job = row;
      publish();
    }

    function watchDeadline(): void {
      const { deadlineSeconds } = job.spec;
      if (deadlineSeconds === undefined || isFinal(job.state)) return;
      const left = job.submittedAt + deadlineSeconds * 1_000 - context.clock.wall();
      context.after(Math.max(0, left), () => {
        const missed = move(['queued', 'running', 'paused'], 'failed', `its deadline passed, ${deadlineSeconds} s after it was submitted`);
        context.pipe(missed, (result) => {
          if (!result.ok) throw result.error;
          if (result.value) finish();
        });
      });
    }

    /** Only a running job has shards to place. */
    function tellPlacement(): void {
      if (job.state === 'running') placement.open(job);
      else placement.closed(job.id);
    }

    async function readOutputs(): Promise<void> {
      if (!job.spec.merge || table.settled === 0) return;
      for (let from = 0; from < table.states.length; from += WINDOW) {
        const shards = await services.patiently(() => services.store.shardsOf(job.id, { from, to: from + WINDOW }));
        for (const { index, output } of shards) if (output !== null) mergeInput.accepted(index, output);
      }
    }

    /** Attempts from before this activation whose device does not come back lose their lease; they may still vote. */
    function expireUnclaimed(): void {
      if (inherited.isEmpty) return;
      context.after(GRACE_MS, () => {
        for (const { fence, index } of inherited.giveUp()) {
          if (isClosed(table.get(index))) continue;
          const reason = 'the device did not come back after the coordinator restarted';
          shards.attempt({ job: job.id, index, fence, event: 'expired', reason });
        }
      });
    }

    function commandOf(lease: Lease): ReturnType<typeof commands.commandOf> {
      return commands.commandOf(lease).catch((error: unknown) => {
        const isLost = error instanceof GridError && error.code === 'OBJECT_MISSING';
        if (isLost) context.self.abort({ index: lease.index, reason: `${error.message}: ${error.fix}` });
        throw error;
      });
    }

    function summary(): JobSummary {
      const view = jobSummary(job, { counts: table.counts(), votes, ...(byTrusted !== undefined && { byTrusted }) });
      return job.state === 'running' ? { ...view, progress: progress.view(context.clock.now(), table.finished) } : view;
    }

    function publish(): void {
      if (!published) return;
      published = false;
      context.after(FEED_MS, flush);
    }

    function flush(): void {
      published = true;
      const changes = table.takeChanges();
      const isTold = changes.length <= MOST_CHANGES;
      // A gap in the numbers is how watchers know that they missed something.
      seq += isTold ? 1 : 2;
      feed.job({ life, seq, summary: summary(), changes: isTold ? changes : [] });
    }

    async function move(from: readonly JobRow['state'][], to: JobRow['state'], reason: string | null = null): Promise<boolean> {
      const at = context.clock.wall();
      if (!(await services.store.moveJob(job.id, epoch, from, to, reason, at))) {
        // An earlier try may have committed and lost its response: no other writer changes a job in this epoch.
        const row = job.state === to ? null : await services.store.findJob(job.id);
        if (row?.state !== to) return false;
      }
      job = { ...job, state: to, reason, finishedAt: isFinal(to) ? at : null };
      publish();
      return true;
    }

    /** Does what the shards' states ask for; one step at a time, and again until nothing is left to do. */
    function step(): void {
      if (working) return;
      const next = nextStep(job.spec, job.state, table);
      if (next === 'none') return;
      working = true;
      context.pipe(next === 'seal' ? seal() : unblockMerge(), (result) => {
        working = false;
        if (!result.ok) throw result.error;
        publish();
        if (isFinal(job.state)) finish();
        else step();
      });
    }

    /** Null when a result was withdrawn: the job continues, and is reviewed again once all its shards are accepted. */
    async function reviewed(): Promise<{ sealed: Sealed; staleMerge: boolean } | null> {
      const result = await reviewPass({
        store: services.store,
        objects: { open: (sha256) => services.patiently(() => services.objects.open(sha256)) },
        job,
        epoch,
        quorum,
        lastWord: reviews >= REVIEWS,
        isPartial: table.count('failed') > 0,
        onReopened(shards) {
          for (const index of shards) {
            mergeInput.takenBack(index);
            table.set(index, 'voting');
          }
        },
      });
      reviews += 1;
      if (result.type === 'stands') return result;
      if (result.type === 'lost') {
        await move(['running', 'paused', 'sealing'], 'failed', `shard ${result.index}: ${result.reason}`);
        return null;
      }
      if (job.state === 'sealing' && (await move(['sealing'], 'running'))) {
        tellPlacement();
        // It may have passed while nothing could be done about it.
        watchDeadline();
      }
      services.log.info({ job: job.id, shards: result.reopened.length }, 'shards reopened: their voters lost reputation');
      placement.wake(job.id);
      return null;
    }

    async function unblockMerge(): Promise<void> {
      if ((await reviewed()) === null) return;
      await services.store.unblockMerge(job.id, epoch);
      table.set(mapShardCount(job.spec), 'pending');
      placement.wake(job.id);
    }

    async function seal(): Promise<void> {
      const evidence = await reviewed();
      if (evidence === null) return;
      if (job.state !== 'sealing' && !(await move(['running'], 'sealing'))) return;
      if (evidence.staleMerge) {
        await move(['sealing'], 'failed', 'a map result was corrected after the merge had run: submit the job again');
        return;
      }
      // A client that sees the job end must find its logs.
      await args.reports.flush();
      const failure = await failureSummary(services.store, job, table, commands);
      if (failure !== undefined && table.settled === 0) return void (await move(['sealing'], 'failed', failure));
      const at = context.clock.wall();
      const manifest = makeManifest(job, evidence.sealed, epoch, { key: services.key, at });
      if (!(await services.store.seal(manifest, epoch, failure)))
        throw new Error(`job ${job.id} could not be sealed: a shard is not provisional`);
      if (!evidence.sealed.plain) byTrusted = (await services.patiently(() => services.store.tallyJobs([job.id]))).get(job.id)?.byTrusted;
      if (failure === undefined) table.setAll('provisional', 'sealed');
      job = { ...job, ...(failure === undefined ? { state: 'done' } : { state: 'failed', reason: failure }), finishedAt: at };
      services.log.info({ job: job.id, shards: table.states.length, votes }, 'job sealed');
    }

    async function abort({ index, reason }: { index: number; reason: string }): Promise<void> {
      close(index, 'failed');
      const [why] = await Promise.all([shardFailure(commands, index, reason), args.reports.flush()]);
      if (await move(['running', 'paused'], 'failed', why)) finish();
    }

    function close(index: number, state: 'provisional' | 'failed'): void {
      table.set(index, state);
      commands.closed(index);
      progress.forget(index);
    }

    function finish(): void {
      flush();
      // Its children would end with it at once, before the devices are told.
      context.watch(shards, () => context.stop());
      shards.ended(job.state === 'done' ? 'superseded' : 'cancelled');
    }

    return {
      leased(placed) {
        quorum.leased(placed.map((p) => p.lease));
        progress.working(context.clock.now(), table.finished);
        for (const one of placed) {
          // Leased before this incarnation started and delivered during it, so no device has to reconnect with it.
          inherited.claimed(one.lease.fence);
          // The recall at the beginning of this life may have been lost. This one goes the way of the command, and before it.
          const before = inherited.before(one.lease);
          if (before.length > 0) one.device.recall(before);
          if (table.get(one.lease.index) === 'pending') table.set(one.lease.index, 'leased');
        }
        shards.leased(placed);
        // Others may have settled them while their leases were on the way.
        const settled = placed.flatMap(({ lease: { index } }) => (isClosed(table.get(index)) ? index : []));
        if (settled.length > 0) shards.decided({ voted: [], settled });
        publish();
      },
      vote(vote) {
        quorum.vote(vote);
      },
      votes(votes) {
        quorum.votes(votes);
      },
      offer(offer) {
        quorum.offer(offer);
      },
      attempt(event) {
        if (event.index < table.states.length) shards.attempt(event);
      },
      checkpoint(event) {
        shards.checkpoint(event);
      },
      report(reports) {
        for (const { attempt, held, device } of reports) {
          inherited.claimed(attempt.fence);
          if (held) shards.adopted({ index: attempt.index, fence: attempt.fence, device });
          else {
            const reason = 'the agent restarted and lost it';
            shards.attempt({ job: job.id, index: attempt.index, fence: attempt.fence, event: 'expired', reason });
          }
        }
      },
      decided({ counted, provisional }) {
        votes += counted.length;
        for (const { index } of counted) table.set(index, afterVote(table.get(index)));
        for (const { index, output } of provisional) {
          mergeInput.accepted(index, output);
          close(index, 'provisional');
        }
        shards.decided({ voted: counted.map(({ fence }) => fence), settled: provisional.map(({ index }) => index) });
        publish();
        if (provisional.length > 0) step();
      },
      reopened({ index, lost }) {
        progress.forget(index);
        if (lost) placement.lost(job.id);
        else placement.wake(job.id);
      },
      jobEnded(id) {
        if (job.state === 'queued' && needsOf(job.spec).includes(id)) begin();
      },
      async shardFailed({ index, reason }) {
        if (!continuesOnFailure(job.spec)) return abort({ index, reason });
        // Before the job ends: its submitter may upload the object again at once.
        await commands.removeDamagedInput(index, reason);
        close(index, 'failed');
        quorum.failed(index);
        placement.wake(job.id);
        publish();
        step();
      },
      abort,
      warn(warning) {
        job = { ...job, warning };
        publish();
        context.pipe(services.store.noteWarning(job.id, warning), (result) => {
          if (!result.ok) services.log.warn({ job: job.id, error: result.error }, 'the warning of a job was not stored');
        });
      },
      progress({ index, fraction }) {
        if (isClosed(table.get(index))) return;
        progress.report(index, fraction);
        publish();
      },
      async control(action: Control) {
        if (action === 'pause') progress.pause();
        const { from, to: usual } = CONTROLS[action];
        // What needs others looks at them first.
        const to = usual === 'running' && needsOf(job.spec).length > 0 ? 'queued' : usual;
        if (!(await move(from, to))) {
          throw new GridError('CONFLICT', `the job is ${job.state}: it cannot ${action} now`, {
            fix: `this is possible while it is ${from.join(' or ')}`,
          });
        }
        tellPlacement();
        if (to === 'queued') begin();
        if (to === 'running') step();
        const answer = summary();
        if (to === 'cancelled') finish();
        return answer;
      },
      summary,
      snapshot() {
        return { life, seq, summary: summary(), states: Uint8Array.from(table.states) };
      },
    };
  },
});

/** For the failure of a write: another coordinator may have the job's partition now. */
function takenElsewhere(error: unknown): 'taken' {
  if (isStaleEpoch(error)) return 'taken';
  throw error;
}
