import { answerWhenDone } from '#actors/answer-when-done.ts';
import { ASK, FORWARDED_ASK } from '#actors/ask-deadlines.ts';
import type { GridCluster } from '#actors/grid-cluster.ts';
import { defineActor } from '#runtime/actor/actor.ts';

import { DevicesProtocol, type DevicesRef } from './devices.protocol.ts';

export interface DevicesRouterArgs {
  readonly cluster: GridCluster;
  /** The devices that are connected to this coordinator. */
  readonly local: DevicesRef;
}

/** The devices of all coordinators, for callers that do not care where a device is connected. */
export const devicesRouterActor = defineActor({
  protocol: DevicesProtocol,
  mailbox: { capacity: 65_536 },
  start(context, { cluster, local }: DevicesRouterArgs) {
    const all = (): DevicesRef[] => [local, ...cluster.others('devices', DevicesProtocol).values()];

    return {
      opened: (opened) => void local.opened(opened),
      beat: (beat) => void local.beat(beat),
      updateTried: (tried) => void local.updateTried(tried),
      erased: (confirmed) => void local.erased(confirmed),
      mustErase: (held) => void local.mustErase(held),
      due: (due) => void local.due(due),
      changed: (device) => void local.changed(device),
      retire: (device) => void local.retire(device),
      reportHeld(job) {
        for (const devices of all()) devices.reportHeld(job);
      },
      recall(leases) {
        for (const devices of all()) devices.recall(leases);
      },
      jobEnded(job) {
        for (const devices of all()) devices.jobEnded(job);
      },
      refreshPools: () => answerWhenDone(context, Promise.all(all().map((devices) => devices.refreshPools(undefined, ASK))), () => {}),
      mayRead: (reader) => answerWhenDone(context, local.mayRead(reader, FORWARDED_ASK), (may) => may),
      async find(device) {
        const here = await local.find(device, FORWARDED_ASK);
        if (here !== null) return here;
        // Skip a coordinator that does not reply: it is about to be declared dead, together with its sessions.
        const there = await Promise.all(
          all()
            .slice(1)
            .map((devices) => devices.find(device, FORWARDED_ASK).catch(() => null)),
        );
        return there.find((ref) => ref !== null) ?? null;
      },
      async live() {
        const maps = await Promise.all(all().map((devices) => devices.live(undefined, FORWARDED_ASK).catch(() => null)));
        return new Map(maps.toReversed().flatMap((map) => (map === null ? [] : [...map])));
      },
    };
  },
});
