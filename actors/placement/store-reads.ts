import { storedModelNeeds } from '#actors/services/models/model-need.ts';
import type { Services } from '#actors/services.ts';
import { currentLevels, type StorageServices } from '#actors/services/storage/admit-bytes.ts';
import { isFinal } from '#contract/jobs/job-states.ts';
import { MEASURED_MS } from '#store/tenant-policy.ts';

import type { ClaimLoop } from './claim-loop.ts';
import { type PlaceableJob, openJobOf } from './job-order.ts';
import type { PlacementContext } from './placement.protocol.ts';
import type { PlacementState } from './placement.state.ts';

/** How often the running jobs are read, in case an `open` or `closed` message was lost. */
const JOBS_POLL_MS = 5_000;
const REFRESH_MS = 10_000;

export type ReadServices = Services<
  | keyof StorageServices['store']
  | 'findJob'
  | 'unfinishedJobs'
  | 'listDevices'
  | 'poolRules'
  | 'reputations'
  | 'tenantPolicies'
  | 'personLimits'
  | 'listStoredModels'
  | 'listModelSettings'
>;

/** Whether the job needs the sites, owners or classes of machines that are not connected here, or the current builders. */
function needsStoredDevices({ demand }: PlaceableJob): boolean {
  return demand.isBuild || demand.classBy !== null || demand.needsDistinctOwners || demand.constraints.spread === 'site';
}

/**
 * Keeps placement's copies of the store current. The store is the source of truth for which jobs run (store/open-work.ts); messages from
 * job actors, here or on other coordinators, only reduce the delay.
 */
export class StoreReads {
  /** The jobs whose `prepare` is under way. One that is closed meanwhile must not open. */
  readonly preparing = new Map<string, PlaceableJob>();
  readonly #context: PlacementContext;
  readonly #services: ReadServices;
  readonly #placement: PlacementState;
  readonly #loop: ClaimLoop;
  readonly #jobsBeingRead = new Set<string>();
  /** The tenants with a storage quota, and whether they are being measured. */
  readonly #storage = { limited: new Set<string>(), measuring: new Set<string>() };

  constructor(context: PlacementContext, services: ReadServices, placement: PlacementState, loop: ClaimLoop) {
    this.#context = context;
    this.#services = services;
    this.#placement = placement;
    this.#loop = loop;
    this.policies();
    this.#readJobs();
    context.every(MEASURED_MS, () => this.#measureStorage());
    context.every(JOBS_POLL_MS, () => this.#readJobs());
    context.every(REFRESH_MS, () => {
      this.policies();
      this.#readReputations();
      if ([...placement.jobs.values()].some(({ demand }) => demand.callsModels)) this.#readModels(loop.claim);
      else loop.storedModels = null;
    });
  }

  /** Reads what the job's placement depends on. If that fails, `open` is not called, and the job is opened after the next scan. */
  prepare(job: PlaceableJob, open: () => void): void {
    this.preparing.set(job.job, job);
    const then = (): void => {
      if (this.preparing.get(job.job) === job && this.preparing.delete(job.job)) open();
    };
    const next = job.demand.callsModels === true ? (): void => this.#readModels(then) : then;
    if (needsStoredDevices(job)) this.#readDevices(next);
    else next();
  }

  /** A device has connected with attempts of these jobs. Reads the unknown jobs, because even a paused job's attempts hold resources. */
  adopted(ids: readonly string[]): void {
    for (const id of ids) {
      if (this.#placement.jobs.has(id) || this.#jobsBeingRead.has(id)) continue;
      this.#jobsBeingRead.add(id);
      this.#context.pipe(this.#services.store.findJob(id), (job) => {
        this.#jobsBeingRead.delete(id);
        if (job.ok && job.value !== null) this.#placement.chargeClosed(openJobOf(job.value));
      });
    }
  }

  /** Reads the weights and quotas of tenants, the limits of people, and which devices are builders. */
  policies(): void {
    const { shares, jobs } = this.#placement;
    this.#read('tenant policies', this.#services.store.tenantPolicies(), (policies) => {
      for (const [tenant, { weight, maxRunning, maxGpus, storageBytes }] of policies) {
        if (storageBytes === undefined) this.#storage.limited.delete(tenant);
        else this.#storage.limited.add(tenant);
        shares.setPolicy(tenant, weight, maxRunning, maxGpus);
      }
      this.#loop.rescan();
    });
    this.#read('the limits of people', this.#services.store.personLimits(), (limitsOf) => shares.setPersonLimits(limitsOf));
    const hasTemporaryDevices = this.#placement.record.sources.size > 0;
    if ([...jobs.values()].some((job) => needsStoredDevices(job) || (hasTemporaryDevices && job.demand.isVerified)))
      this.#readDevices(this.#loop.claim);
  }

  /** Outputs grow while jobs run. The store's claim holds back the shards of a tenant whose last measurement has reached its quota. */
  #measureStorage(): void {
    const { limited, measuring } = this.#storage;
    if (limited.size === 0) return;
    for (const { tenant } of this.#placement.jobs.values()) {
      if (!limited.has(tenant) || measuring.has(tenant)) continue;
      measuring.add(tenant);
      const levels = currentLevels(this.#services, this.#context.clock.wall(), (each) => each === tenant);
      this.#read(
        'the storage of a tenant',
        levels.finally(() => measuring.delete(tenant)),
        () => undefined,
      );
    }
  }

  /** Reads the reputations. Until they arrive, devices count as new; the claim itself excludes barred devices. */
  #readReputations(): void {
    const { jobs, reputations } = this.#placement;
    for (const app of new Set(Array.from(jobs.values(), ({ demand }) => demand.app))) {
      this.#read('reputations', this.#services.store.reputations({ app, withoutRetired: true }), (rows) => {
        // `a` and `b` are the weights of the evidence for and against the device.
        for (const { device, a, b, quarantine } of rows)
          reputations.set(device, app, { credibility: a / (a + b), quarantined: quarantine !== null });
      });
    }
  }

  #readDevices(then: () => void): void {
    const { store } = this.#services;
    const voters = store.listDevices(this.#placement.record.takeMissingVoters());
    this.#read('devices', Promise.all([store.listDevices(), store.poolRules(), voters]), ([rows, rules, asked]) => {
      this.#placement.record.read(rows, rules, asked);
      for (const { id, builder = false } of rows) {
        const node = this.#placement.nodes.get(id);
        if (node !== undefined) node.isBuilder = builder;
      }
      then();
    });
  }

  #readModels(then: () => void): void {
    const { store } = this.#services;
    this.#read('models', Promise.all([store.listStoredModels(), store.listModelSettings()]), (models) => {
      this.#loop.storedModels = storedModelNeeds(...models);
      then();
    });
  }

  #readJobs(): void {
    const { store, epochs } = this.#services;
    const { self } = this.#context;
    const { jobs } = this.#placement;
    // Jobs that open during the query may be missing from its result, and must not be closed.
    const before = [...jobs.keys()];
    async function openEach(ids: readonly string[]): Promise<void> {
      for (const id of ids) {
        const job = await store.findJob(id);
        if (job?.state === 'running') self.open(job);
      }
    }
    this.#read('unfinished jobs', store.unfinishedJobs([...epochs.keys()]), (unfinished) => {
      const running = new Set(unfinished.filter(({ state }) => state === 'running').map(({ id }) => id));
      for (const id of before) if (!running.has(id)) this.#placement.closeJob(id);
      this.adopted(this.#placement.held.all().flatMap((lease) => (lease.jobInfo === null ? lease.job : [])));
      this.#releaseOrphans(new Set(unfinished.map(({ id }) => id)));
      const missed = unfinished.filter(({ id, priority }) => running.has(id) && jobs.get(id)?.priority !== priority);
      this.#read('a running job', openEach(missed.map(({ id }) => id)), () => undefined);
    });
  }

  /** The stop command at a job's end can be lost, and a displaced attempt would then keep its memory and GPUs without ever ending. */
  #releaseOrphans(unfinished: ReadonlySet<string>): void {
    const { held } = this.#placement;
    const orphans = [...held.displaced.values()].flatMap((leases) => [...leases]).filter(({ job }) => !unfinished.has(job));
    for (const id of new Set(orphans.map(({ job }) => job))) {
      this.#read('the job of a displaced attempt', this.#services.store.findJob(id), (job) => {
        if (job !== null && !isFinal(job.state)) return;
        const leases = held.ofJob(id).filter(({ displaced }) => displaced !== undefined);
        for (const lease of leases) held.release(lease);
        for (const node of new Set(leases.map((lease) => lease.node))) this.#loop.reviewer.sendOrders(node);
      });
    }
  }

  #read<T>(what: string, reading: Promise<T>, then: (value: T) => void): void {
    this.#context.pipe(reading, (result) => {
      if (result.ok) then(result.value);
      else this.#services.log.warn({ error: result.error }, `${what} could not be read`);
    });
  }
}
