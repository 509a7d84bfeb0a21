import { answerWhenDone } from '#actors/answer-when-done.ts';
import { FORWARDED_ASK } from '#actors/ask-deadlines.ts';
import type { Services } from '#actors/services.ts';
import { MAX_ERASE_ORDERS } from '#contract/agent/erasure-link.ts';
import { defineActor, type ActorDefinition } from '#runtime/actor/actor.ts';
import type { DeviceRow } from '#store/rows.ts';

import type { DeviceArgs } from './device-args.ts';
import { scopeErasureId } from './device-erasures.ts';
import type { DeviceProtocol, DeviceRef } from './device.protocol.ts';
import { DevicesProtocol } from './devices.protocol.ts';
import type { LinkListener } from './buffered-link.ts';
import { type AccessServices, objectAccess } from './peers/object-access.ts';
import { PeerTracker } from './peers/peer-tracker.ts';
import { pendingOrderOf } from './pending-update.ts';
import { PoolWatch } from './pool-watch.ts';
import { type RecordMethods, linkRecords } from './link-records.ts';
import { strayLeaseScan } from './attempts/stray-leases.ts';

/** The heartbeats of all sessions are written in one statement at this interval. */
const HEARTBEAT_FLUSH_MS = 5_000;
/** The interval for comparing the stored leases with those that sessions hold. */
const LEASE_SCAN_MS = 5_000;
/** How often the pools are checked for a change that this coordinator was not told of. */
const POOL_POLL_MS = 5_000;
/** How long the tenant and the pools of a job are cached at most. */
const SCOPE_CACHE_MS = 600_000;
/** The interval for reading the erasures that connected devices have not confirmed. */
const ERASURE_POLL_MS = 3_000;
/** The interval for retiring temporary devices that have fallen silent. */
const RETIRE_MS = 60_000;

type ErasureMethods = 'openErasures' | 'confirmErasures' | 'orderScopeErasure';

export interface DevicesArgs extends Pick<DeviceArgs, 'jobs' | 'placement' | 'models' | 'feed' | 'revive'> {
  readonly services: Services<
    'openSession' | 'leasedAttempts' | 'poolSnapshot' | 'findJob' | 'setSleepNote' | 'dropPendingUpdate' | RecordMethods | ErasureMethods
  > &
    AccessServices;
  readonly device: ActorDefinition<typeof DeviceProtocol, DeviceArgs>;
}

export const devicesActor = defineActor({
  protocol: DevicesProtocol,
  mailbox: { capacity: 65_536 },
  async start(context, args: DevicesArgs) {
    const { services, feed } = args;
    /** The newest session of each device, by its epoch. */
    const live = new Map<string, { ref: DeviceRef; sessionEpoch: number; link: DeviceArgs['link'] }>();
    const records = linkRecords(context, services, feed);
    const pools = new PoolWatch(services, async (assignmentOf) => {
      const applying = [...live].flatMap(([device, { ref, link }]) => {
        const assignment = assignmentOf(device);
        // A session that does not confirm the change must not go on under the old rules.
        return assignment === null ? [] : ref.assigned(assignment, FORWARDED_ASK).catch(() => link.close('the coordinator is overloaded'));
      });
      await Promise.all(applying);
    });
    const accessOf = objectAccess(services, (job) => pools.scopeOf(job), context.clock);
    const peers = { tracker: new PeerTracker(services.key, context.clock), accessOf };
    const shared = { pools, peers, sleepNotes: services.store, devices: context.self };

    await services.retrying(() => pools.refresh());
    context.every(POOL_POLL_MS, () => {
      context.pipe(pools.refresh(), (result) => {
        if (!result.ok) services.log.warn({ error: result.error }, 'pools could not be read');
      });
    });
    context.every(SCOPE_CACHE_MS, () => pools.forgetScopes());

    context.every(HEARTBEAT_FLUSH_MS, () =>
      records.flush((device, sessionEpoch) => {
        const entry = live.get(device);
        if (entry?.sessionEpoch === sessionEpoch) entry.ref.closed('fenced by a newer session');
      }),
    );
    context.every(RETIRE_MS, () => records.retireSilent());
    context.every(LEASE_SCAN_MS, strayLeaseScan(context, services, live));
    context.every(ERASURE_POLL_MS, () => {
      const devices = [...live.keys()];
      if (devices.length === 0) return;
      context.pipe(services.store.openErasures(devices, MAX_ERASE_ORDERS), (result) => {
        if (!result.ok) return services.log.warn({ error: result.error }, 'erasures could not be read');
        for (const [device, orders] of result.value) live.get(device)?.ref.erase(orders);
      });
    });

    function offerUpdate(device: DeviceRow, ref: DeviceRef): void {
      const offered = pendingOrderOf(services, device).then((order) => order && ref.update(order, FORWARDED_ASK));
      context.pipe(offered, (result) => {
        if (!result.ok) services.log.warn({ device: device.id, error: result.error }, 'a stored update could not be started');
      });
    }

    return {
      opened({ session, hello }) {
        const { link } = session;
        const at = context.clock.wall();
        context.pipe(services.store.openSession(link.peer, hello.capabilities, at), (result) => {
          if (!result.ok) {
            services.log.error({ device: link.peer, error: result.error }, 'session could not be opened');
            return link.close('the grid cannot open a session right now');
          }
          if (result.value === null) return link.close('the device is unknown or revoked');
          const { sessionEpoch, device } = result.value;
          const assignment = pools.assignmentOf(device.id);
          const ref = context.spawn({
            id: `${device.id}.${sessionEpoch}`,
            actor: args.device,
            restart: 'temporary',
            args: { ...args, session: result.value, link, hello, assignment, ...shared },
          });
          live.set(device.id, { ref, sessionEpoch, link });
          session.attach(listenerOf(ref, link));
          context.watch(ref, () => {
            link.close('the session ended');
            if (live.get(device.id)?.sessionEpoch !== sessionEpoch) return;
            live.delete(device.id);
            records.markAbsent(device.id, sessionEpoch);
          });
          if (device.pendingUpdate !== undefined) offerUpdate(device, ref);
          services.log.info({ device: device.id, name: device.name, sessionEpoch }, 'session opened');
        });
      },
      due(entries) {
        for (const { id, token } of entries) {
          const entry = live.get(id);
          if (entry !== undefined && String(entry.sessionEpoch) === token) entry.ref.leaseExpired();
          // A session of a coordinator that is gone. The write is fenced: a newer session anywhere is not touched.
          else if (entry === undefined || entry.sessionEpoch < Number(token)) records.expireElsewhere(id, Number(token));
        }
      },
      reportHeld(job) {
        for (const { ref } of live.values()) ref.reportHeld(job);
      },
      recall(leases) {
        for (const { device, fences } of leases) live.get(device)?.ref.recall(fences);
      },
      jobEnded(job) {
        for (const { ref } of live.values()) ref.jobEnded(job);
      },
      beat: ({ device, sessionEpoch }) => records.beat(device, sessionEpoch),
      erased({ device, ids }) {
        context.pipe(services.store.confirmErasures(device, ids, context.clock.wall()), (result) => {
          if (!result.ok) services.log.warn({ device, error: result.error }, 'confirmed erasures could not be stored');
        });
      },
      updateTried({ device, release }) {
        context.pipe(
          services.retrying(() => services.store.dropPendingUpdate(device, release)),
          (result) => {
            if (!result.ok) services.log.warn({ device, error: result.error }, 'a stored update could not be removed');
          },
        );
      },
      mustErase({ device, scope }) {
        const at = context.clock.wall();
        const order = { id: scopeErasureId(device, scope, at), scope };
        context.pipe(
          services.retrying(() => services.store.orderScopeErasure(order, device, at)),
          (result) => {
            // The next session finds the scope in its hello.
            if (!result.ok) live.get(device)?.link.close('the grid cannot order an erasure right now');
          },
        );
      },
      changed: (device) => records.publish(device),
      retire: (device) => records.retire(device),
      refreshPools: () => answerWhenDone(context, pools.refresh(), () => {}),
      mayRead: ({ device, job }) => answerWhenDone(context, pools.mayRead(device, job), (may) => may),
      find(device) {
        return live.get(device)?.ref ?? null;
      },
      live() {
        return new Map([...live].map(([device, entry]) => [device, entry.ref]));
      },
    };
  },
});

function listenerOf(ref: DeviceRef, link: DeviceArgs['link']): LinkListener {
  return {
    message(message) {
      // A full mailbox means that this coordinator is overloaded. The agent keeps its votes in its journal meanwhile.
      const { promise, resolve } = Promise.withResolvers<void>();
      if (ref.fromAgent({ message, consumed: resolve }) === 'full') link.close('the coordinator is overloaded');
      return promise;
    },
    suspended: () => void ref.suspended(),
    resumed: () => void ref.resumed(),
    closed: (reason) => void ref.closed(reason),
  };
}
