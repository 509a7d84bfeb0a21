import type { GridCluster } from '#actors/grid-cluster.ts';
import type { DeviceSummary } from '#contract/api/live.ts';
import { defineActor } from '#runtime/actor/actor.ts';

import { FeedProtocol, type FeedRef } from './feed.protocol.ts';

/** Other coordinators are notified about each device at most this often: under load it changes with every command and vote. */
const DEVICE_UPDATE_MS = 250;

/** A job's watchers may be connected to any coordinator, so all coordinators are notified. */
export const feedRelayActor = defineActor({
  protocol: FeedProtocol,
  mailbox: { capacity: 16_384 },
  start(context, { cluster, local }: { cluster: GridCluster; local: FeedRef }) {
    const others = (): Iterable<FeedRef> => cluster.others('feed', FeedProtocol).values();
    /** The latest state of each changed device, held until the other coordinators are notified. */
    const devices = new Map<string, DeviceSummary>();

    function tellDevices(): void {
      for (const feed of others()) for (const device of devices.values()) feed.device(device);
      devices.clear();
    }

    return {
      job(delta) {
        local.job(delta);
        for (const feed of others()) feed.job(delta);
      },
      gone(ids) {
        local.gone(ids);
        for (const feed of others()) feed.gone(ids);
      },
      device(device) {
        local.device(device);
        if (cluster.others('feed', FeedProtocol).size === 0) return;
        if (devices.size === 0) context.after(DEVICE_UPDATE_MS, tellDevices);
        devices.set(device.id, device);
      },
    };
  },
});
