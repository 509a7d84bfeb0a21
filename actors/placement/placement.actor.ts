import type { DeviceRef } from '#actors/device/device.protocol.ts';
import type { JobsRef, PlacedLease } from '#actors/job/jobs.protocol.ts';
import { storedModelNeeds } from '#actors/model-pool/model-need.ts';
import type { Services } from '#actors/services.ts';
import type { MachineClasses } from '#contract/jobs/machine-class.ts';
import { BUSY_REASONS, type DeviceReason } from '#contract/jobs/why-pending.ts';
import type { Fence } from '#contract/primitives.ts';
import { defineActor, type Settled } from '#runtime/actor/actor.ts';
import type { Candidate, Lease } from '#store/claims.ts';
import type { RemainingQuota } from '#store/quota.ts';

import { demandOf } from './demand.ts';
import { fleetNode, promisedSince, readLoad, readTaken, readVitals, type FleetNode, type MemoryShare } from './fleet-node.ts';
import type { OpenJob } from './job-order.ts';
import { assignModelHosts } from './model-room.ts';
import { nodeLedger } from './node-ledger.ts';
import { PlacementProtocol, type SessionOf } from './placement.protocol.ts';
import { PlacementState } from './placement.state.ts';

/** The most shards that one transaction claims. */
const BATCH = 1_000;
/** With capacity for this many shards, a claim does not wait to be batched. */
const UNBATCHED_CLAIM_SIZE = 500;
/** After a claim, further claims wait this long to be batched, unless there is capacity for very many. */
const GATHER_MS = 10;
/**
 * While work exceeds capacity, they wait as long as the claim took, up to this limit: a batch for one machine costs one message each way.
 */
const GATHER_CROWDED_MS = 50;
/** The interval of a full scan, so that a lost wake-up cannot block anything. */
const SWEEP_MS = 1_000;
/** How often the running jobs are read from the store, in case an `open` or `closed` message was lost. */
const JOBS_MS = 5_000;
const REPUTATION_REFRESH_MS = 10_000;

function classesOf(nodes: Iterable<FleetNode>): ReadonlyMap<string, MachineClasses> {
  return new Map(Array.from(nodes, ({ device, classes }) => [device, classes]));
}

export interface PlacementArgs {
  readonly services: Services<
    'claim' | 'findJob' | 'openJobs' | 'listDevices' | 'reputations' | 'tenantPolicies' | 'listStoredModels' | 'listModelSettings'
  >;
  readonly jobs: () => JobsRef;
  /** Whether no other coordinator claims shards or records votes. */
  readonly isAlone: () => boolean;
}

/**
 * Runs the placement rounds of placement.state.ts: one claim at a time, and another while there may be more to place.
 *
 * The store is the source of truth for which jobs run (store/open-work.ts), and is read at the start and every few seconds. Messages from
 * job actors, here or on other coordinators, only reduce the delay.
 */
export const placementActor = defineActor({
  protocol: PlacementProtocol,
  mailbox: { capacity: 65_536 },
  start(context, { services, jobs, isAlone }: PlacementArgs) {
    const placement = new PlacementState();
    const sessions = new Map<string, { readonly sessionEpoch: number; readonly ref: DeviceRef; told?: MemoryShare }>();
    /** Sessions that ended during the claim in flight. */
    const departed = new Map<string, DeviceRef>();
    let claiming = false;
    let gatherUntil = Number.NEGATIVE_INFINITY;
    let gathering = false;
    let sweeping = false;
    let again = false;
    /** A machine connected during the claim in flight. */
    let hasNewCapacity = false;
    /** Lost attempts need replacing, so the next claim does not wait to be batched. */
    let isUrgent = false;

    /** In MiB by name; read while a job that calls models is open. */
    let storedModels: ReadonlyMap<string, number> | null = null;

    /** Sends the memory reserved for jobs to machines that serve models, so that their ledgers do not grant it to a model. */
    function tellPromised(devices: Iterable<string>): void {
      for (const device of devices) {
        const node = placement.nodes.get(device);
        const session = sessions.get(device);
        if (session === undefined || node?.kinds.includes('inference') !== true) continue;
        const share = promisedSince(node, session.told);
        if (share !== null && session.ref.promised(share) === 'accepted') session.told = share;
      }
    }

    function deliver(leases: readonly Lease[]): void {
      const placed: PlacedLease[] = [];
      const notified = new Map<string, { ref: DeviceRef; job: string; fences: Fence[] }>();
      for (const lease of leases) {
        const session = sessions.get(lease.device);
        // The session ended while the claim was under way: the stopped ref makes its ShardActor release the attempt.
        const ref = session?.ref ?? departed.get(lease.device);
        const name = `${lease.device} ${lease.job}`;
        const group = notified.get(name);
        if (group !== undefined) group.fences.push(lease.fence);
        else if (session !== undefined) notified.set(name, { ref: session.ref, job: lease.job, fences: [lease.fence] });
        if (ref !== undefined) placed.push({ lease, device: ref });
      }
      for (const { ref, job, fences } of notified.values()) ref.leased({ job, fences, grants: placement.grantsOf(job, fences) });
      if (placed.length > 0) jobs().leased(placed);
    }

    const isOneClass = (job: string): boolean => (placement.jobs.get(job)?.demand.classBy ?? null) !== null;

    function claim(): void {
      if (claiming) {
        again = true;
        return;
      }
      // Slots become free one by one; waiting briefly fills them in one transaction.
      const wait = gatherUntil - context.clock.now();
      if (wait > 0 && !isUrgent && placement.freeSlots(UNBATCHED_CLAIM_SIZE) < UNBATCHED_CLAIM_SIZE) {
        if (gathering) return;
        gathering = true;
        context.after(wait, () => {
          gathering = false;
          claim();
        });
        return;
      }
      isUrgent = false;
      if (storedModels !== null) assignModelHosts([...placement.nodes.values()], storedModels);
      const at = context.clock.wall();
      const draws = placement.draws(BATCH, at);
      if (draws.length === 0) {
        if (placement.hasMoreToSee()) context.self.turnEnded();
        return;
      }
      const startedAt = context.clock.now();
      claiming = true;
      again = false;
      hasNewCapacity = false;
      let seen: readonly Candidate[] = [];
      const charged = new Set<string>();
      const request = {
        epochs: services.epochs,
        devices: placement.openDevices(),
        classes: draws.some(({ jobs: drawn }) => drawn.some(isOneClass)) ? classesOf(placement.nodes.values()) : undefined,
        draws,
        limit: draws.reduce((sum, draw) => sum + draw.limit, 0),
        at,
        place(candidates: readonly Candidate[], rooms: ReadonlyMap<string, RemainingQuota>) {
          seen = candidates;
          const assignments = placement.place(candidates, { at, random: () => context.random(), limit: BATCH, rooms });
          for (const { device } of assignments) charged.add(device);
          // Sent before the commit, because a model may ask for the memory meanwhile.
          tellPromised(charged);
          return assignments;
        },
      };
      context.pipe(services.store.claim(request), (result) => {
        claiming = false;
        const now = context.clock.now();
        gatherUntil = now + (placement.isCrowded() ? Math.max(GATHER_MS, Math.min(now - startedAt, GATHER_CROWDED_MS)) : GATHER_MS);
        if (!result.ok) {
          // PostgreSQL may be restarting. The sweep tries again.
          services.log.warn({ error: result.error }, 'claim failed');
          placement.settle([]);
          tellPromised(charged);
          departed.clear();
          return;
        }
        if (!isAlone()) placement.doubt();
        placement.settle(result.value, draws, seen);
        tellPromised(charged);
        deliver(result.value);
        departed.clear();
        // Capacity or shards that arrived meanwhile may be what the jobs just set aside were waiting for.
        if (again) placement.sweep();
        else if (hasNewCapacity) placement.unstick();
        // The loop ends, because jobs that yielded nothing are left out of the next round.
        claim();
      });
    }

    /** Reads the devices' reputations for the apps of open jobs. Until then they count as new; the claim itself enforces bars. */
    function readReputations(): void {
      const apps = new Set(Array.from(placement.jobs.values(), ({ demand }) => demand.app));
      for (const app of apps) {
        context.pipe(services.store.reputations({ app }), (result) => {
          if (!result.ok) return services.log.warn({ error: result.error }, 'reputations could not be read');
          for (const { device, a, b, quarantine } of result.value) {
            placement.reputations.set(device, app, { credibility: a / (a + b), quarantined: quarantine !== null });
          }
        });
      }
    }

    /** Whether the job needs the sites, owners or classes of machines that are not connected here, or the current builders. */
    const asksRecord = ({ demand }: OpenJob): boolean =>
      demand.isBuild || demand.classBy !== null || demand.needsDistinctOwners || demand.constraints.spread === 'site';

    function readRecord(): void {
      if ([...placement.jobs.values()].some(asksRecord)) readDevices(claim);
    }

    function readDevices(then: () => void): void {
      context.pipe(services.store.listDevices(), (result) => {
        if (!result.ok) return services.log.warn({ error: result.error }, 'devices could not be read');
        placement.record.read(result.value);
        for (const { id, builder = false } of result.value) {
          const node = placement.nodes.get(id);
          if (node !== undefined) node.isBuilder = builder;
        }
        then();
      });
    }

    function readModels(then: () => void): void {
      context.pipe(Promise.all([services.store.listStoredModels(), services.store.listModelSettings()]), (result) => {
        if (!result.ok) return services.log.warn({ error: result.error }, 'models could not be read');
        storedModels = storedModelNeeds(...result.value);
        then();
      });
    }

    function refreshModels(): void {
      if ([...placement.jobs.values()].some(({ demand }) => demand.callsModels)) readModels(claim);
      else storedModels = null;
    }

    function readPolicies(): void {
      context.pipe(services.store.tenantPolicies(), (result) => {
        if (!result.ok) return services.log.warn({ error: result.error }, 'tenant policies could not be read');
        for (const [tenant, { weight, maxRunning, maxGpus }] of result.value) {
          placement.tenants.setWeight(tenant, weight);
          if (maxRunning === null && maxGpus === null) placement.tenants.setRoom(tenant, undefined);
        }
        placement.sweep();
        claim();
      });
    }

    function readJobs(): void {
      // Jobs that open during the query may be missing from its result, and must not be closed.
      const before = [...placement.jobs.keys()];
      context.pipe(services.store.openJobs([...services.epochs.keys()]), (result) => {
        if (!result.ok) return services.log.warn({ error: result.error }, 'open jobs could not be read');
        const running = new Set(result.value.filter(({ state }) => state === 'running').map(({ id }) => id));
        for (const id of before) if (!running.has(id)) placement.closeJob(id);
        const unknown = [...running].filter((id) => !placement.jobs.has(id));
        if (unknown.length > 0) context.pipe(openEach(unknown), noteUnread);
      });
    }

    async function openEach(ids: readonly string[]): Promise<void> {
      for (const id of ids) {
        const job = await services.store.findJob(id);
        if (job?.state === 'running') context.self.open(job);
      }
    }

    function noteUnread(result: Settled<void>): void {
      if (!result.ok) services.log.warn({ error: result.error }, 'a running job could not be read');
    }

    readPolicies();
    readJobs();
    context.every(JOBS_MS, readJobs);
    context.every(REPUTATION_REFRESH_MS, readPolicies);
    context.every(REPUTATION_REFRESH_MS, readReputations);
    context.every(REPUTATION_REFRESH_MS, () => {
      readRecord();
      refreshModels();
    });

    /** Schedules the next sweep, which repeats while there are jobs. */
    function sweepSoon(): void {
      if (sweeping) return;
      sweeping = true;
      context.after(SWEEP_MS, () => {
        sweeping = false;
        placement.sweep();
        if (placement.jobs.size === 0) return;
        sweepSoon();
        claim();
      });
    }

    function nodeOf({ device, sessionEpoch }: SessionOf): FleetNode | undefined {
      return sessions.get(device)?.sessionEpoch === sessionEpoch ? placement.nodes.get(device) : undefined;
    }

    return {
      session({ device, sessionEpoch, ref, capabilities, vitals, draining, isBuilder, trusted, held }) {
        if ((sessions.get(device)?.sessionEpoch ?? -1) > sessionEpoch) return;
        sessions.set(device, { sessionEpoch, ref });
        placement.addNode(fleetNode({ device, capabilities, vitals, draining, isBuilder, trusted }), held);
        tellPromised([device]);
        // A new session adds capacity but no shards. Do not queue another claim, or a reconnecting fleet would repeat the same empty query
        // a hundred times.
        if (claiming) hasNewCapacity = true;
        else claim();
      },
      withdraw(session) {
        if (nodeOf(session) === undefined) return;
        const ref = sessions.get(session.device)?.ref;
        if (claiming && ref !== undefined) departed.set(session.device, ref);
        sessions.delete(session.device);
        placement.removeNode(session.device);
      },
      vacated({ fences, ...session }) {
        if (nodeOf(session) === undefined) return;
        placement.vacate(fences);
        tellPromised([session.device]);
        claim();
      },
      freed({ fences, outcome, ...session }) {
        if (nodeOf(session) === undefined) return;
        const at = context.clock.wall();
        for (const fence of fences) {
          const open = placement.release(fence, { outcome, at });
          if (open !== null) placement.reputations.ended(session.device, open, { outcome, at });
        }
        tellPromised([session.device]);
        claim();
      },
      condition({ device, sessionEpoch, vitals, load, memoryFreeBytes }) {
        const node = nodeOf({ device, sessionEpoch });
        if (node === undefined) return;
        node.lastSeenAt = context.clock.now();
        readLoad(node, { load, memoryFreeBytes });
        if (vitals !== null) readVitals(node, vitals);
      },
      taken({ share, ...session }) {
        const node = nodeOf(session);
        if (node !== undefined) readTaken(node, share);
      },
      hold({ why, on, ...session }) {
        const node = nodeOf(session);
        if (node === undefined) return;
        node[why] = on;
        if (on) return;
        placement.sweep();
        claim();
      },
      open({ id, tenant, spec, submittedAt }) {
        const { priority, deadlineSeconds } = spec;
        const deadlineAt = deadlineSeconds === undefined ? null : submittedAt + deadlineSeconds * 1_000;
        const job = { job: id, tenant, priority, submittedAt, deadlineAt, demand: demandOf(spec, tenant) };
        const begin = (): void => {
          tellPromised(placement.openJob(job));
          sweepSoon();
          claim();
        };
        // A job that cannot be read now is opened at the next scan of running jobs.
        const prepare = job.demand.callsModels === true ? (): void => readModels(begin) : begin;
        if (asksRecord(job)) readDevices(prepare);
        else prepare();
      },
      closed(job) {
        placement.closeJob(job);
      },
      wake(job) {
        placement.wanting(job);
        claim();
      },
      lost(job) {
        placement.wanting(job);
        // The claim in flight may have read the job before this loss, and would set it aside.
        if (claiming) again = true;
        if (!isUrgent) context.self.turnEnded();
        isUrgent = true;
      },
      turnEnded: claim,
      policiesChanged() {
        readPolicies();
        readRecord();
      },
      pauses(device) {
        return placement.reputations.backoff
          .pauses(device, context.clock.wall())
          .filter(({ job }) => job === null || placement.jobs.has(job));
      },
      pardoned({ device, app }) {
        placement.reputations.backoff.pardon(device, app);
        placement.sweep();
        claim();
      },
      ledgers(device) {
        return [...placement.nodes.values()].filter((node) => device === undefined || node.device === device).map(nodeLedger);
      },
      completeLedgers: () => [...placement.nodes.values()].map(nodeLedger),
      attemptCounts() {
        const held = placement.attemptsByJob();
        return new Map(Array.from(placement.jobs.keys(), (job) => [job, held.get(job) ?? 0]));
      },
      blocks({ job: id, shard, barred: known, machineClass }) {
        const job = placement.jobs.get(id);
        if (job === undefined) return null;
        const { classBy: by } = job.demand;
        const alike = by === null || machineClass === null ? {} : { alike: { by, classes: new Set([machineClass]) } };
        const barred = new Map(known);
        const spreads = job.demand.constraints.spread === 'site';
        const sites = new Set(spreads ? Array.from(barred.keys()).flatMap((device) => placement.siteOf(device) ?? []) : []);
        const bars = { devices: new Set(barred.keys()), sites, owners: placement.record.ownerBar(job.demand, barred.keys()), ...alike };
        const at = context.clock.wall();
        for (const device of shard === null ? [] : placement.failed.barred(id, shard, at)) {
          bars.devices.add(device);
          if (!barred.has(device)) barred.set(device, 'failed');
        }
        const connected = [...placement.nodes.keys()];
        const reasons = new Map<DeviceReason, number>();
        const busy = new Set<string>();
        let eligible = 0;
        for (const [n, block] of placement.blocks(job, at, bars).entries()) {
          const reason = block === 'barred' ? (barred.get(connected[n] ?? '') ?? block) : block;
          if (reason !== null && BUSY_REASONS.has(reason)) busy.add(connected[n] ?? '');
          if (reason === null) eligible += 1;
          else reasons.set(reason, (reasons.get(reason) ?? 0) + 1);
        }
        return { reasons, eligible, connected, overQuota: placement.tenants.isOverQuota(job), holders: placement.attemptsByJob(busy) };
      },
    };
  },
});
