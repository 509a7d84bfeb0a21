import type { DeviceSummary, JobDelta, JobSummary } from '#contract/api/live.ts';
import { defineActor } from '#runtime/actor/actor.ts';

import { FeedProtocol } from './feed.protocol.ts';

/** A device's tile in the web UI is updated at most this often. */
const DEVICE_UPDATE_MS = 500;

/** Where the feed is sent; the gateway decides who may see which part. */
export interface Audience {
  job(delta: JobDelta): void;
  jobChanged(summary: JobSummary): void;
  jobsGone(ids: readonly string[]): void;
  device(device: DeviceSummary): void;
}

export const feedActor = defineActor({
  protocol: FeedProtocol,
  mailbox: { capacity: 16_384 },
  start(context, { audience }: { audience: Audience }) {
    const devices = new Map<string, DeviceSummary>();

    function tellDevices(): void {
      for (const device of devices.values()) audience.device(device);
      devices.clear();
    }

    return {
      job(delta) {
        audience.job(delta);
        audience.jobChanged(delta.summary);
      },
      gone: (ids) => audience.jobsGone(ids),
      device(device) {
        if (devices.size === 0) context.after(DEVICE_UPDATE_MS, tellDevices);
        devices.set(device.id, device);
      },
    };
  },
});
