import type { FeedRef } from '#actors/feed/feed.protocol.ts';
import type { Services } from '#actors/services.ts';
import type { Context } from '#runtime/actor/actor.ts';
import { jumpMeter } from '#runtime/jump-meter.ts';
import { RETIRE_AFTER_MS } from '#contract/agent/temporary-token.ts';

import { deviceSummary } from './device-view.ts';
import { IDLE_LEASE_MS } from './device.state.ts';
import type { DevicesProtocol } from './devices.protocol.ts';

export type RecordMethods = 'renewSessions' | 'findDevice' | 'setDeviceState' | 'retireDevices';

/** What the store knows of sessions: their last heartbeat, and their end. */
export interface LinkRecords {
  beat(device: string, sessionEpoch: number): void;
  /** Writes the heartbeats since the last flush. `fenced` is called for each session that a newer one has replaced. */
  flush(fenced: (device: string, sessionEpoch: number) => void): void;
  /** Expires a session of another coordinator. If that coordinator still writes the session's heartbeats, the check is repeated later. */
  expireElsewhere(device: string, sessionEpoch: number): void;
  markAbsent(device: string, sessionEpoch: number): void;
  retire(device: string): void;
  /** Retires the temporary devices whose agents have ended without saying so. */
  retireSilent(): void;
  /** Sends the stored state of a device to the feed. */
  publish(device: string): void;
}

export function linkRecords(context: Context<typeof DevicesProtocol>, services: Services<RecordMethods>, feed: FeedRef): LinkRecords {
  const heartbeats = new Map<string, number>();
  /** Since when heartbeats have been stored without a failure or a clock jump (monotonic, ms). Earlier silence retires no device. */
  let storingSince = context.clock.now();
  const jumped = jumpMeter(context.clock);

  function publish(device: string): void {
    context.pipe(services.store.findDevice(device), (result) => {
      if (result.ok && result.value !== null) feed.device(deviceSummary(result.value));
    });
  }

  function markAbsent(device: string, sessionEpoch: number): void {
    context.pipe(services.store.setDeviceState(device, sessionEpoch, 'absent', context.clock.wall()), (result) => {
      if (result.ok) publish(device);
      else services.log.warn({ device, error: result.error }, 'the absence of a device could not be stored');
    });
  }

  function retire(seenBefore: number, only?: string): void {
    context.pipe(services.store.retireDevices(seenBefore, only), (result) => {
      if (result.ok) for (const device of result.value) publish(device);
      else storingSince = context.clock.now();
    });
  }

  return {
    retire: (device) => retire(Number.MAX_SAFE_INTEGER, device),
    retireSilent() {
      if (jumped() > IDLE_LEASE_MS) storingSince = context.clock.now();
      if (context.clock.now() - storingSince >= RETIRE_AFTER_MS) retire(Math.floor(context.clock.wall()) - RETIRE_AFTER_MS);
    },
    publish,
    markAbsent,
    beat: (device, sessionEpoch) => void heartbeats.set(device, sessionEpoch),
    flush(fenced) {
      if (heartbeats.size === 0) return;
      const batch = [...heartbeats].map(([device, sessionEpoch]) => ({ device, sessionEpoch }));
      heartbeats.clear();
      context.pipe(services.store.renewSessions(batch, context.clock.wall()), (result) => {
        if (!result.ok) storingSince = context.clock.now();
        // While PostgreSQL is unavailable, sessions continue in memory. The next flush writes them again.
        if (!result.ok) return services.log.warn({ error: result.error }, 'heartbeats could not be stored');
        for (const { device, sessionEpoch } of batch) if (!result.value.has(device)) fenced(device, sessionEpoch);
      });
    },
    expireElsewhere(device, sessionEpoch) {
      context.pipe(services.store.findDevice(device), (result) => {
        if (!result.ok || result.value === null || result.value.sessionEpoch !== sessionEpoch) return;
        const { lastSeenAt } = result.value;
        if (lastSeenAt !== null && context.clock.wall() - lastSeenAt < IDLE_LEASE_MS) {
          return void services.presence.set(device, String(sessionEpoch), IDLE_LEASE_MS);
        }
        markAbsent(device, sessionEpoch);
      });
    },
  };
}
