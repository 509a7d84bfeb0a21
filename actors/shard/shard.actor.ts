import type { DeviceRef } from '#actors/device/device.protocol.ts';
import type { JobRef } from '#actors/job/job.protocol.ts';
import type { AttemptEvent } from '#actors/job/jobs.protocol.ts';
import { resultTimeoutMs, type AttemptSpec } from '#contract/agent/agent-link.ts';
import { hasEffects } from '#contract/jobs/job-access.ts';
import { continuesOnFailure } from '#contract/jobs/job-spec.ts';
import { type Fence, fenceText } from '#contract/primitives.ts';
import { defineActor } from '#runtime/actor/actor.ts';
import type { Lease } from '#store/claims.ts';
import { NOT_NEEDED } from '#store/history.ts';
import type { JobRow } from '#store/rows.ts';
import { OPEN_SHARD_STATES } from '#store/rules/shard-rules.ts';
import { isHandedOver, isStaleEpoch } from '#store/stale-epoch.ts';

import { createCheckpointRegistry, MAX_REFUSALS, type CheckpointRegistry, type CheckpointServices } from './checkpoint-registry.ts';
import { failedFilesPermits, type FailedFilesServices } from './failed-files.ts';
import { LiveAttempts } from './live-attempts.ts';
import { ShardProtocol } from './shard.protocol.ts';
import { moves, type EndState, type LiveAttempt } from './shard.state.ts';

export interface ShardArgs {
  readonly services: CheckpointServices & FailedFilesServices;
  readonly job: JobRow;
  readonly epoch: number;
  readonly owner: JobRef;
  readonly commandsOf: (leases: readonly Lease[]) => Promise<readonly AttemptSpec[]>;
}

/** Drives the attempts of one job's shards; shard.state.ts describes their states. */
export const shardActor = defineActor({
  protocol: ShardProtocol,
  mailbox: { capacity: 65_536 },
  start(context, args: ShardArgs) {
    const { services, job, epoch, owner } = args;
    const { retry } = job.spec;
    const pause = retry === undefined ? {} : { pause: { firstMs: retry.pauseSeconds * 1_000, maxMs: retry.maxPauseSeconds * 1_000 } };
    const limit = continuesOnFailure(job.spec) ? { failShardAt: job.spec.maxFailures } : {};
    /**
     * The checkpoint state of each attempt, by shard and fence. An expired attempt keeps it until its shard is accepted, because its agent
     * may reconnect.
     */
    const registries = new Map<number, Map<string, CheckpointRegistry>>();
    const attempts = new LiveAttempts(
      {
        watch: (device, ended) => context.watch(device, ended),
        // The agent enforces the time limit. This deadline covers an agent that sends heartbeats but never reports a result.
        deadline: (passed) => context.after(resultTimeoutMs(job.spec.limits, job.spec.worker), passed),
      },
      // A session's leases end with it, whatever the cause.
      (attempt, why) => {
        if (why === 'session') end(attempt, 'expired', 'the session of the device ended');
        else end(attempt, 'suspect', 'no result within the time limit');
      },
    );
    const permitFailedFiles = failedFilesPermits(services, job);
    context.showState(() => ({
      attempts: attempts.all().map(({ index, fence, state }) => ({ index, fence, state })),
      checkpointBooks: Array.from(registries.values(), (ofShard) => ofShard.size).reduce((sum, size) => sum + size, 0),
    }));

    function end(
      { index, fence }: { readonly index: number; readonly fence: Fence },
      state: EndState,
      reason: string,
      { damagedObject, seconds }: Pick<AttemptEvent, 'damagedObject' | 'seconds'> = {},
    ): void {
      const attempt = attempts.get(fence);
      if (attempt !== undefined && !moves(attempt, state)) return;
      if (state === 'expired') attempts.forget(fence);
      else if (state !== 'suspect') forget(fence);
      else if (attempt !== undefined) attempt.state = 'suspect';
      const change = {
        type: 'end',
        partition: job.partition,
        epoch,
        fence,
        state,
        reason,
        at: context.clock.wall(),
        seconds,
        ...pause,
        ...limit,
      } as const;
      // Failures may wait for a group commit. Lost or released work is committed at once, so that it is leased again soon.
      const lost = state !== 'failed';
      context.pipe(services.ledger.submitOwed([change], { soon: lost }), (result) => {
        if (!result.ok) {
          if (isHandedOver(result.error)) return context.stop();
          throw result.error;
        }
        const [{ applied, shardState, failures } = { applied: false, shardState: null, failures: 0 }] = result.value;
        const hasFailed = state === 'failed' && failures >= job.spec.maxFailures;
        // A commit whose answer was lost is repeated, and then applies nothing. The job must still learn that the shard has failed.
        const isClosed = hasFailed && shardState === 'failed';
        // An accepted shard needs no other attempt.
        if (!isClosed && (!applied || shardState === null || !OPEN_SHARD_STATES.includes(shardState))) return;
        if (hasFailed) {
          if (isClosed) closeShard(index);
          owner.shardFailed({
            index,
            reason: failures === 1 ? `its attempt failed: ${reason}` : `${failures} attempts failed, the last one: ${reason}`,
            damagedObject,
          });
        } else {
          owner.reopened({ index, lost });
        }
      });
    }

    function registryOf(fence: Fence): CheckpointRegistry | undefined {
      const attempt = attempts.get(fence);
      return attempt && registries.get(attempt.index)?.get(fenceText(fence));
    }

    function keep(device: DeviceRef, leases: readonly { readonly index: number; readonly fence: Fence }[]): void {
      attempts.begin(device, leases);
      if (job.spec.checkpoint === undefined) return;
      for (const { index, fence } of leases) {
        const key = fenceText(fence);
        const ofShard = registries.get(index) ?? new Map<string, CheckpointRegistry>();
        if (!ofShard.has(key)) ofShard.set(key, createCheckpointRegistry({ services, job, fence, epoch, at: context.clock.wall() }));
        registries.set(index, ofShard);
      }
    }

    function forget(fence: Fence): void {
      const attempt = attempts.get(fence);
      if (attempt !== undefined) registries.get(attempt.index)?.delete(fenceText(fence));
      attempts.forget(fence);
    }

    /** Releases those of these attempts that are still live. */
    function release(leases: readonly Pick<Lease, 'index' | 'fence'>[], reason: string): void {
      for (const lease of leases) if (attempts.get(lease.fence) !== undefined) end(lease, 'released', reason);
    }

    function command(device: DeviceRef, leases: readonly Lease[]): void {
      context.pipe(args.commandsOf(leases), (result) => {
        if (!result.ok) {
          services.log.warn({ job: job.id, error: result.error }, 'the commands of attempts could not be built');
          return release(leases, 'its command could not be made');
        }
        // Some attempts may have ended while the URLs of their objects were signed.
        const live = result.value.filter(({ fence }) => attempts.get(fence) !== undefined);
        for (const { fence, checkpoint } of live) registryOf(fence)?.given(checkpoint?.from?.sha256 ?? null);
        if (live.length > 0 && device.run(live) !== 'accepted') release(leases, 'the device could not take the command');
      });
    }

    function stop(attempt: LiveAttempt, reason: 'superseded' | 'cancelled'): void {
      const { fence, device, state } = attempt;
      device.stopAttempt({ partition: job.partition, epoch, fence, reason });
      // The job's end has already ended its attempts in the store. A superseded attempt is released there, or it would later look like a
      // stray lease; a suspect attempt is one anyway.
      if (reason === 'cancelled' || state === 'suspect') forget(fence);
      else end(attempt, 'released', NOT_NEEDED);
    }

    function closeShard(index: number): void {
      for (const attempt of attempts.of(index)) stop(attempt, 'superseded');
      registries.delete(index);
    }

    return {
      leased(placed) {
        for (const [device, ofDevice] of Map.groupBy(placed, (one) => one.device)) {
          const leases = ofDevice.map(({ lease }) => lease);
          keep(device, leases);
          command(device, leases);
        }
      },
      adopted({ index, fence, device }) {
        keep(device, [{ index, fence }]);
      },
      attempt({ index, fence, event, reason, ...reported }) {
        // The attempt is probably still running, so no second one starts before its session has ended. Callers wait for a
        // deployment, though, and only one of its attempts can commit.
        if (event === 'suspect' && hasEffects(job.spec) && job.spec.deployment === undefined) return;
        // An agent that releases an attempt may just have sent a checkpoint. Store it first, so that the next lease finds it.
        const kept = event === 'released' ? registryOf(fence)?.idle() : undefined;
        if (kept === undefined) end({ index, fence }, event, reason, reported);
        else context.pipe(kept, () => end({ index, fence }, event, reason, reported));
      },
      checkpoint(event) {
        const { index, message } = event;
        const { fence } = message;
        const registry = registryOf(fence);
        if (registry === undefined) return;
        context.pipe(registry.take(event, context.clock.wall()), (result) => {
          if (!result.ok) {
            if (isStaleEpoch(result.error)) return context.stop();
            // The attempt continues, and will send another checkpoint.
            return services.log.warn({ job: job.id, shard: index, error: result.error }, 'a checkpoint could not be stored');
          }
          if (result.value === null || attempts.get(fence) === undefined) return;
          services.log.warn({ job: job.id, shard: index, device: event.device, reason: result.value }, 'a checkpoint was refused');
          if (registry.refusals < MAX_REFUSALS) return;
          event.from.stopAttempt({ partition: job.partition, epoch, fence, reason: 'superseded', failed: true });
          const reason = `its agent sent ${registry.refusals} checkpoints that were refused, the last one because ${result.value}`;
          end({ index, fence }, 'failed', reason);
        });
      },
      failedFiles(event) {
        const attempt = attempts.get(event.message.fence);
        if (attempt === undefined) return;
        context.pipe(permitFailedFiles(attempt, event, context.clock.wall()), (result) => {
          if (!result.ok) services.log.warn({ job: job.id, error: result.error }, 'the files of a failed attempt could not be accepted');
        });
      },
      decided({ voted, settled }) {
        for (const fence of voted) forget(fence);
        for (const index of settled) closeShard(index);
      },
      ended(reason) {
        for (const attempt of attempts.all()) stop(attempt, reason);
        context.stop();
      },
    };
  },
});
