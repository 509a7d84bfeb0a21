import type { DeviceRef } from '#actors/device/device.protocol.ts';
import type { DevicesRef } from '#actors/device/devices.protocol.ts';
import type { FeedRef } from '#actors/feed/feed.protocol.ts';
import type { PlacementRef } from '#actors/placement/placement.protocol.ts';
import type { QuorumArgs } from '#actors/quorum/quorum.actor.ts';
import type { QuorumProtocol } from '#actors/quorum/quorum.protocol.ts';
import type { TrustRegistry } from '#actors/quorum/trust-registry.ts';
import type { ShardArgs } from '#actors/shard/shard.actor.ts';
import type { ShardProtocol } from '#actors/shard/shard.protocol.ts';
import { continuesOnFailure, needsOf } from '#contract/jobs/job-spec.ts';
import { defineActor, type ActorDefinition } from '#runtime/actor/actor.ts';
import { GridError } from '#runtime/errors.ts';
import type { Lease } from '#store/claims.ts';
import { isStaleEpoch } from '#store/stale-epoch.ts';

import { shardFailure } from './failure-reasons.ts';
import { goneJob, takenJob } from './gone-job.ts';
import { AccessWithdrawn } from './grant-access.ts';
import { InheritedLeases } from './inherited-leases.ts';
import { JobRecord } from './job-record.ts';
import { createJobSealing } from './job-sealing.ts';
import { createJobStart, needsPreparation } from './job-start.ts';
import { openJobTrust } from './job-trust.ts';
import { JobProtocol, type ShardFailure } from './job.protocol.ts';
import { CONTROLS, afterVote, isClosed, isFinal, type Control } from './job.state.ts';
import type { JobServices } from './job.store.ts';
import { MergeInput } from './merge-input.ts';
import type { ReportWriter } from './report-writer.ts';
import { inputDigest, moduleOf } from './run-command.ts';
import { createShardCommands } from './shard-commands.ts';

/** After a coordinator was lost, devices get this long to reconnect with the attempts that they hold. */
const GRACE_MS = 10_000;
/** The number of shards whose results are read at once. */
const WINDOW = 20_000;

const CLAIM_RULES: QuorumArgs['claimRules'] = {
  moduleOf: (spec, index) => moduleOf(spec, index).sha256,
  mapInputDigest: (spec, index) => inputDigest(spec, index, []),
};

export interface JobArgs {
  readonly services: JobServices;
  readonly job: string;
  readonly epoch: number;
  readonly placement: PlacementRef;
  readonly feed: FeedRef;
  readonly devices: () => DevicesRef;
  /** Wakes the actor of a new job, on whichever coordinator owns it. */
  readonly created: (job: string) => void;
  readonly quorum: ActorDefinition<typeof QuorumProtocol, QuorumArgs>;
  readonly shard: ActorDefinition<typeof ShardProtocol, ShardArgs>;
  /** The devices' reputation, shared by all jobs of this coordinator. */
  readonly registry: TrustRegistry;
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
    // After a database outage, changes of an earlier incarnation may still be pending. Read the job after them.
    await services.ledger.answered();
    const active = await services.retrying(() => services.store.activateJob(args.job, epoch)).catch(takenElsewhere);
    // Stopping now would signal that the job has ended, and crashing would restart all other jobs. It is released shortly.
    if (active === 'taken') return takenJob(args.job);
    if (active === null) {
      // The job was deleted after it ended, or was lost with the database's last commits. A restart would not find it either.
      context.stop();
      return goneJob(args.job);
    }
    const job = new JobRecord(active, { context, store: services.store, feed, epoch });
    const { shards: table, progress } = job;
    const { id } = job.row;
    const mergeInput = new MergeInput(job.row.spec);
    await readOutputs();
    const inherited = new InheritedLeases(active.attempts);
    /** What the QuorumActor knows of the job's inputs. */
    let inputs = { spec: job.row.spec, mergeDigest: mergeInput.digest };
    const jobTrust = await services.retrying(() => openJobTrust(args.registry, job.row.spec, job.row.tenant));
    const trust = jobTrust.page;
    const isTrusted = (device: string): boolean => trust.memberOf(device)?.trusted === true;
    const commands = createShardCommands({ services, clock: context.clock, job: () => job.row, mergeInput, isTrusted });

    if (isFinal(job.state)) context.stop();
    if (job.state === 'queued' && !needsPreparation(job.row.spec)) await job.move(['queued'], 'running');
    // An earlier incarnation withdrew results, and stopped before it moved the job back.
    if (job.state === 'sealing' && !table.isComplete) await job.move(['sealing'], 'running');

    const quorum = context.spawn({
      id: 'quorum',
      actor: args.quorum,
      restart: 'transient',
      mailbox: { capacity: 65_536 },
      args: {
        services,
        job: job.row,
        epoch,
        states: active.states,
        touched: active.touched,
        attempts: active.attempts,
        votes: active.votes,
        owner: context.self,
        trust,
        registry: args.registry,
        auditSecret: args.auditSecret,
        claimRules: CLAIM_RULES,
        mergeDigest: inputs.mergeDigest,
      },
    });

    const shards = context.spawn({
      id: 'shards',
      actor: args.shard,
      restart: 'transient',
      args: { services, job: job.row, epoch, owner: context.self },
    });

    const advance = createJobSealing({
      context,
      services,
      job,
      epoch,
      quorum,
      placement,
      commands,
      reports: args.reports,
      onReopened(indexes) {
        for (const index of indexes) {
          mergeInput.takenBack(index);
          table.set(index, 'voting');
        }
        announceInputs();
      },
      onResumed() {
        tellPlacement();
        // The deadline may have passed while the job was sealing.
        watchDeadline();
      },
      onEnded: finish,
    });

    const startIfReady = createJobStart({
      context,
      services,
      job,
      epoch,
      onBuildCreated: (build) => args.created(build),
      beforeStart: () => jobTrust.update(job.row.spec),
      onChecked() {
        announceInputs();
        if (isFinal(job.state)) return finish();
        if (job.state !== 'running') return;
        tellPlacement();
        advance();
      },
    });

    expireUnclaimed();
    tellPlacement();
    args.devices().reportHeld(id);
    if (!inherited.isEmpty) args.devices().recall(inherited.byDevice());
    startIfReady();
    watchDeadline();
    advance();
    // An earlier incarnation may have ended the job without publishing that, and this one stops at once.
    if (isFinal(job.state)) job.flush();
    else job.publish();

    function announceInputs(): void {
      if (inputs.spec === job.row.spec && inputs.mergeDigest === mergeInput.digest) return;
      inputs = { spec: job.row.spec, mergeDigest: mergeInput.digest };
      quorum.inputs(inputs);
    }

    function watchDeadline(): void {
      const { deadlineSeconds } = job.row.spec;
      if (deadlineSeconds === undefined || isFinal(job.state)) return;
      const left = job.row.submittedAt + deadlineSeconds * 1_000 - context.clock.wall();
      context.after(Math.max(0, left), () => {
        const missed = job.move(
          ['queued', 'running', 'paused'],
          'failed',
          `its deadline passed, ${deadlineSeconds} s after it was submitted`,
        );
        context.pipe(missed, (result) => {
          if (!result.ok) throw result.error;
          if (result.value) finish();
        });
      });
    }

    /** Only a running job has shards to place. */
    function tellPlacement(): void {
      if (job.state === 'running') placement.open(job.row);
      else placement.closed(id);
    }

    async function readOutputs(): Promise<void> {
      if (!job.row.spec.merge || table.settled === 0) return;
      for (let from = 0; from < table.states.length; from += WINDOW) {
        const shards = await services.retrying(() => services.store.shardsOf(id, { from, to: from + WINDOW }));
        for (const { index, output } of shards) if (output !== null) mergeInput.accepted(index, output);
      }
    }

    /** Attempts from before this activation lose their lease if their device does not reconnect. They may still vote. */
    function expireUnclaimed(): void {
      if (inherited.isEmpty) return;
      context.after(GRACE_MS, () => {
        for (const { fence, index } of inherited.giveUp()) {
          if (isClosed(table.get(index))) continue;
          const reason = 'the device did not come back after the coordinator restarted';
          shards.attempt({ job: id, index, fence, event: 'expired', reason });
        }
      });
    }

    /** Makes the commands for one device's leases, and passes them to the ShardActor. */
    function makeCommands(device: DeviceRef, leases: readonly Lease[]): void {
      const made = services.retrying(() => Promise.all(leases.map(commandOf)));
      context.pipe(made, (result) => {
        if (result.ok) quorum.commanded(result.value);
        else services.log.warn({ job: id, error: result.error }, 'the commands of attempts could not be built');
        shards.commands({ device, leases, commands: result.ok ? result.value : null });
      });
    }

    function commandOf(lease: Lease): ReturnType<typeof commands.commandOf> {
      return commands.commandOf(lease).catch((error: unknown) => {
        const isLost = error instanceof GridError && (error.code === 'OBJECT_MISSING' || error instanceof AccessWithdrawn);
        if (isLost) context.self.abort({ index: lease.index, reason: `${error.message}: ${error.fix}` });
        throw error;
      });
    }

    async function abort(failure: ShardFailure): Promise<void> {
      close(failure.index, 'failed');
      const [why] = await Promise.all([shardFailure(commands, failure), args.reports.flush()]);
      if (await job.move(['running', 'paused'], 'failed', why)) finish();
    }

    function close(index: number, state: 'provisional' | 'failed'): void {
      table.set(index, state);
      progress.forget(index);
    }

    function finish(): void {
      job.flush();
      // Stopping now would stop the ShardActor before it has stopped the attempts.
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
          // The recall at this incarnation's start may have been lost. This one takes the command's route, ahead of it.
          const before = inherited.before(one.lease);
          if (before.length > 0) one.device.recall(before);
          if (table.get(one.lease.index) === 'pending') table.set(one.lease.index, 'leased');
        }
        shards.leased(placed);
        for (const [device, ofDevice] of Map.groupBy(placed, (one) => one.device))
          makeCommands(
            device,
            ofDevice.map(({ lease }) => lease),
          );
        // Other votes may have decided these shards while their leases were in transit.
        const settled = placed.flatMap(({ lease: { index } }) => (isClosed(table.get(index)) ? index : []));
        if (settled.length > 0) shards.decided({ voted: [], settled });
        job.publish();
      },
      vote: (vote) => void quorum.vote(vote),
      votes: (votes) => void quorum.votes(votes),
      offer: (offer) => void quorum.offer(offer),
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
            shards.attempt({ job: id, index: attempt.index, fence: attempt.fence, event: 'expired', reason });
          }
        }
      },
      decided({ counted, provisional }) {
        job.votes += counted.length;
        for (const { index } of counted) table.set(index, afterVote(table.get(index)));
        for (const { index, output } of provisional) {
          mergeInput.accepted(index, output);
          close(index, 'provisional');
        }
        announceInputs();
        shards.decided({ voted: counted.map(({ fence }) => fence), settled: provisional.map(({ index }) => index) });
        job.publish();
        if (provisional.length > 0) advance();
      },
      reopened({ index, lost }) {
        progress.forget(index);
        if (lost) placement.lost(id);
        else placement.wake(id);
      },
      jobEnded(other) {
        if (job.state === 'queued' && (needsOf(job.row.spec).includes(other) || job.row.spec.environmentBuild?.job === other))
          startIfReady();
      },
      async shardFailed(failure) {
        if (!continuesOnFailure(job.row.spec)) return abort(failure);
        const { index, damagedObject } = failure;
        // Before the job ends: its submitter may upload the object again at once.
        await commands.removeDamagedInput(index, damagedObject);
        close(index, 'failed');
        quorum.failed(index);
        placement.wake(id);
        job.publish();
        advance();
      },
      abort,
      warn(warning) {
        job.update({ warning });
        context.pipe(services.store.noteWarning(id, warning), (result) => {
          if (!result.ok) services.log.warn({ job: id, error: result.error }, 'the warning of a job was not stored');
        });
      },
      progress({ index, fraction }) {
        if (isClosed(table.get(index))) return;
        progress.report(index, fraction);
        job.publish();
      },
      async control(action: Control) {
        if (action === 'pause') progress.pause();
        const { from, to: usual } = CONTROLS[action];
        // A job that needs other jobs checks them first.
        const to = usual === 'running' && needsPreparation(job.row.spec) ? 'queued' : usual;
        if (!(await job.move(from, to))) {
          throw new GridError('CONFLICT', `the job is ${job.state}: it cannot ${action} now`, {
            fix: `this is possible while it is ${from.join(' or ')}`,
          });
        }
        tellPlacement();
        if (to === 'queued') startIfReady();
        if (to === 'running') advance();
        const answer = job.summary();
        if (to === 'cancelled') finish();
        return answer;
      },
      summary: () => job.summary(),
      snapshot: () => job.snapshot(),
      storeReports: () => context.answerLater((reply) => context.pipe(args.reports.flush(), () => reply.resolve(undefined))),
    };
  },
});

/** Maps the error of a write after another coordinator has taken the job's partition. */
function takenElsewhere(error: unknown): 'taken' {
  if (isStaleEpoch(error)) return 'taken';
  throw error;
}
