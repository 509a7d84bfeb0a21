import type { DeviceRef } from '#actors/device/device.protocol.ts';
import type { AttemptSpec } from '#contract/agent/agent-link.ts';
import { defineActor } from '#runtime/actor/actor.ts';
import type { Lease } from '#store/claims.ts';
import { policyOf } from '#contract/jobs/spec/job-policy.ts';

import { failedFilesPermits, type FailedFilesServices } from './failed-files.ts';
import { type AttemptsArgs, ShardAttempts } from './shard-attempts.ts';
import { ShardProtocol } from './shard.protocol.ts';

export interface ShardArgs extends AttemptsArgs {
  readonly services: AttemptsArgs['services'] & FailedFilesServices;
  readonly commandsOf: (leases: readonly Lease[]) => Promise<readonly AttemptSpec[]>;
}

/** Drives the attempts of one job's shards; shard.state.ts describes their states. */
export const shardActor = defineActor({
  protocol: ShardProtocol,
  mailbox: { capacity: 65_536 },
  start(context, args: ShardArgs) {
    const { services, job } = args;
    const attempts = new ShardAttempts(context, args);
    const { live, checkpoints } = attempts;
    const permitFailedFiles = failedFilesPermits(services, job);
    context.showState(() => ({
      attempts: live.all().map(({ index, fence, state }) => ({ index, fence, state })),
      checkpointBooks: checkpoints.size,
    }));

    /** Releases these attempts, unless they have already ended. */
    function release(leases: readonly Lease[], reason: string): void {
      for (const lease of leases) if (live.get(lease.fence) !== undefined) attempts.end(lease, 'released', reason);
    }

    function withTimeLimit(spec: AttemptSpec): AttemptSpec {
      const timeoutSeconds = args.changedTimeLimit?.();
      return timeoutSeconds === undefined ? spec : { ...spec, limits: { ...spec.limits, timeoutSeconds } };
    }

    function sendTimeLimit(): void {
      const seconds = args.changedTimeLimit?.();
      if (seconds !== undefined) for (const { device, fence } of live.all()) device.timeLimit({ fence, seconds });
    }

    function command(device: DeviceRef, leases: readonly Lease[]): void {
      context.pipe(args.commandsOf(leases), (result) => {
        if (!result.ok) {
          services.log.warn({ job: job.id, error: result.error }, 'the commands of attempts could not be built');
          return release(leases, 'its command could not be made');
        }
        // Some attempts may have ended while the URLs of their objects were signed.
        const commands = result.value.filter(({ fence }) => live.get(fence) !== undefined);
        for (const { fence, checkpoint } of commands) checkpoints.of(fence)?.given(checkpoint?.from?.sha256 ?? null);
        if (commands.length > 0 && device.run(commands.map(withTimeLimit)) !== 'accepted')
          release(leases, 'the device could not take the command');
      });
    }

    return {
      leased(placed) {
        for (const one of placed) attempts.leased(one);
        for (const [device, ofDevice] of Map.groupBy(placed, (one) => one.device))
          command(
            device,
            ofDevice.map(({ lease }) => lease),
          );
      },
      held(reports) {
        attempts.held(reports);
        // The device may have been disconnected when the limit changed.
        sendTimeLimit();
      },
      timeLimitChanged: sendTimeLimit,
      attempt: (event) => attempts.reported(event),
      outputWaits(fence) {
        const attempt = live.get(fence);
        if (attempt !== undefined) attempts.pacer.outputWaits(attempt);
      },
      recall: ({ fences, why }) => attempts.recall(fences, why),
      checkpoint(event) {
        const attempt = live.get(event.message.fence);
        if (attempt === undefined || args.isReplaced?.(attempt.fence) === true) return;
        if (event.message.event === 'stored') attempts.pacer.saved(attempt);
        checkpoints.take(event, (reason) => attempts.end(attempt, 'failed', reason));
      },
      failedFiles(event) {
        const attempt = live.get(event.message.fence);
        if (attempt === undefined) return;
        context.pipe(permitFailedFiles(attempt, event, context.clock.wall()), (result) => {
          if (!result.ok) services.log.warn({ job: job.id, error: result.error }, 'the files of a failed attempt could not be accepted');
        });
      },
      decided({ voted, settled }) {
        for (const fence of voted) attempts.voted(fence);
        for (const index of settled) attempts.closeShard(index);
      },
      stopShard(index) {
        const message = 'its client stopped it';
        for (const attempt of live.of(index)) {
          attempts.stop(attempt);
          attempts.end(attempt, 'failed', message);
        }
      },
      restart: (index) =>
        context.answerLater<number>((reply) => {
          const ofShard = live.of(index);
          // The agent of a session saves its workspace, and then releases the attempt itself.
          const saving = policyOf(job.spec).savesWork ? ofShard.filter(({ state }) => state === 'leased') : [];
          for (const { device, fence } of saving) device.endSession({ fence, restarts: true });
          if (saving.length > 0) return reply.resolve(saving.length);
          attempts.release(ofShard, 'a user restarted the shard', () => reply.resolve(ofShard.length));
          if (ofShard.length > 0) attempts.pacer.historyOf(index).losses.clear();
        }),
      endSession() {
        for (const { device, fence } of live.all()) device.endSession({ fence });
        return live.all().length > 0;
      },
      running: () =>
        live.all().flatMap(({ index, state, stored }) => (state === 'leased' && stored ? { index, device: stored.device } : [])),
      ended(reason) {
        // A cancellation or a failure has already ended the job's attempts in the store.
        for (const attempt of live.all()) {
          if (reason === 'cancelled') attempts.stop(attempt, reason);
          else attempts.supersede(attempt);
        }
        context.stop();
      },
    };
  },
});
