import type { JobLimits } from '#contract/api/job-limits.ts';
import type { Person } from '#contract/api/person.ts';
import { mayHave, NO_RULES } from '#contract/pools/pool-rules.ts';
import type { TenantPolicy } from '#store/tenant-policy.ts';

import type { Demand } from '../demand.ts';
import type { FleetNode } from '../fleet-node.ts';
import type { PlaceableJob } from '../job-order.ts';

export interface ShareUsage {
  slots: number;
  cores: number;
  memoryMiB: number;
  gpus: number;
}

export const NO_USAGE: Readonly<ShareUsage> = noUsage();

/** A literal is much faster than a copy of NO_USAGE, and a review compares thousands of shares. */
function noUsage(): ShareUsage {
  return { slots: 0, cores: 0, memoryMiB: 0, gpus: 0 };
}

export function addUsage(sum: ShareUsage, usage: ShareUsage = NO_USAGE, sign: 1 | -1 = 1): ShareUsage {
  sum.slots += sign * usage.slots;
  // Sums of fractional cores would drift, and equal shares must compare as equal.
  sum.cores = Math.round(1e6 * (sum.cores + sign * usage.cores)) / 1e6;
  sum.memoryMiB += sign * usage.memoryMiB;
  sum.gpus += sign * usage.gpus;
  return sum;
}

/** What one running attempt adds to a share. */
export function usageOf({ cores, gpus, measured, memoryMiB: limitMiB }: Demand, memoryMiB = measured?.reservedMiB ?? limitMiB): ShareUsage {
  return { slots: 1, cores, memoryMiB, gpus };
}

const SIZES = ['cores', 'memoryMiB', 'gpus'] as const;

/** Machines of about one size that are open to the same jobs. */
export interface MachineGroup extends Pick<FleetNode, 'os' | 'arch' | 'site' | 'trusted'> {
  readonly pools: readonly string[];
  readonly backends: readonly string[];
  /** The largest capacity that one machine of the group has had. */
  readonly largest: ShareUsage;
  readonly total: ShareUsage;
  /** By party, which is a tenant, a person, a person's sessions or a job. */
  readonly used: Map<string, ShareUsage>;
}

/** What an attempt adds to the shares of its job, its person and its tenant. */
export interface ShareEntry {
  readonly job: PlaceableJob;
  readonly group: MachineGroup;
  readonly usage: ShareUsage;
}

/** Caches each job's key for its person, because a newly built string would be hashed again in every Map lookup. */
const PERSON_KEYS = new WeakMap<object, string>();

export function personOf(job: Pick<PlaceableJob, 'tenant' | 'person'>): string {
  const known = PERSON_KEYS.get(job);
  if (known !== undefined) return known;
  const person = `${job.tenant}\n${job.person}`;
  PERSON_KEYS.set(job, person);
  return person;
}

/** A job's key as a party. The leading newline keeps it distinct from the keys of tenants and persons. */
export function jobParty(id: string): string {
  return `\n${id}`;
}

function sessionsParty(job: PlaceableJob): string {
  return `\n\n${personOf(job)}`;
}

/** The party for which `job` competes with `rival`: its tenant, within a tenant its person, and for one person the job itself. */
export function partyOf(job: PlaceableJob, rival: PlaceableJob): string {
  if (job.tenant !== rival.tenant) return job.tenant;
  return job.person === rival.person ? jobParty(job.job) : personOf(job);
}

/**
 * Who uses how much of which machines, on all coordinators. A share is dominant (Ghodsi et al., NSDI 2011): the largest fraction of any one
 * resource. It exists only between two jobs, because it covers only the machines and resources that both can use.
 */
export class Shares {
  readonly #groups = new Map<string, MachineGroup>();
  readonly #groupOfNode = new WeakMap<FleetNode, MachineGroup>();
  readonly #policies = new Map<string, Pick<TenantPolicy, 'weight' | 'maxRunning' | 'maxGpus'>>();
  readonly #servedAt = new Map<string, number>();
  #limitsOf: (person: Person) => JobLimits = () => ({});
  #served = 0;
  #remote: readonly MachineGroup[] = [];
  #rules = NO_RULES;
  #groupsOfJob = new WeakMap<PlaceableJob, ReadonlySet<MachineGroup>>();

  /** The groups of this coordinator's machines. */
  get local(): MachineGroup[] {
    return [...this.#groups.values()];
  }

  setRemote(groups: readonly MachineGroup[]): void {
    this.#remote = groups;
    this.#groupsOfJob = new WeakMap();
  }

  setPolicy(tenant: string, weight: number, maxRunning: number | null = null, maxGpus: number | null = null): void {
    this.#policies.set(tenant, { weight, maxRunning, maxGpus });
  }

  setPersonLimits(limitsOf: (person: Person) => JobLimits): void {
    this.#limitsOf = limitsOf;
  }

  addNode(node: FleetNode): void {
    const { os, arch, site, trusted, membership } = node;
    const traits = { os, arch, site, trusted, pools: membership.pools, backends: [...new Set(node.gpus.map(({ backend }) => backend))] };
    const capacity = capacityOf(node);
    const key = JSON.stringify([traits, SIZES.map((size) => Math.round(Math.log2(capacity[size])))]);
    const group = this.#groups.get(key) ?? { ...traits, largest: { ...capacity }, total: { ...NO_USAGE }, used: new Map() };
    addUsage(group.total, capacity);
    for (const size of SIZES) group.largest[size] = Math.max(group.largest[size], capacity[size]);
    this.#groups.set(key, group);
    this.#groupOfNode.set(node, group);
    this.#rules = membership.rules;
    this.#groupsOfJob = new WeakMap();
  }

  removeNode(node: FleetNode): void {
    addUsage(this.#groupOf(node).total, capacityOf(node), -1);
  }

  add(job: PlaceableJob, node: FleetNode, usage: ShareUsage): ShareEntry {
    const shareEntry = { job, group: this.#groupOf(node), usage };
    applyEntry(shareEntry, 1);
    return shareEntry;
  }

  remove(shareEntry: ShareEntry | undefined): void {
    if (shareEntry !== undefined) applyEntry(shareEntry, -1);
  }

  /** An attempt of the job has started or resumed. */
  served(job: PlaceableJob): void {
    this.#served += 1;
    this.#servedAt.set(job.tenant, this.#served).set(personOf(job), this.#served);
  }

  /** Smaller for a party that was last served earlier. */
  servedAt(party: string): number {
    return this.#servedAt.get(party) ?? 0;
  }

  usedBy(party: string): ShareUsage {
    return [...this.#groups.values(), ...this.#remote].reduce((sum, { used }) => addUsage(sum, used.get(party)), { ...NO_USAGE });
  }

  isRunning(job: string): boolean {
    return this.usedBy(jobParty(job)).slots > 0;
  }

  /** Whether the job's owner has a running session. */
  runsSession(job: PlaceableJob): boolean {
    return this.usedBy(sessionsParty(job)).slots > 0;
  }

  /** The limit on the cores of the job's owner. */
  maxCores({ tenant, person }: PlaceableJob): number {
    return this.#limitsOf({ tenant, name: person }).maxCores ?? Infinity;
  }

  /** Whether that limit allows this many more cores. */
  allowsCores(job: PlaceableJob, cores = job.demand.cores): boolean {
    const limit = this.maxCores(job);
    return limit === Infinity || addUsage(this.usedBy(personOf(job)), { ...NO_USAGE, cores }).cores <= limit;
  }

  /** Whether that limit lets a displaced attempt resume now. */
  mayResume(job: PlaceableJob): boolean {
    return this.allowsCores(job, this.#coresToResume(job));
  }

  /** Whether it would once the owner's other shards have ended. Sessions may last for days, so their cores stay taken. */
  mayResumeLater(job: PlaceableJob): boolean {
    return this.usedBy(sessionsParty(job)).cores + this.#coresToResume(job) <= this.maxCores(job);
  }

  /** Whether its tenant's quotas allow the job this many more running attempts and GPUs. Unlike in the store, queued ones do not count. */
  allows({ tenant, demand }: PlaceableJob, slots = 1, gpus = 0): boolean {
    const { maxRunning = null, maxGpus = null } = this.#policies.get(tenant) ?? {};
    if (maxRunning === null && maxGpus === null) return true;
    const used = this.usedBy(tenant);
    const hasSlots = demand.policy.servesModel || used.slots + slots <= (maxRunning ?? Infinity);
    return hasSlots && (gpus <= 0 || used.gpus + gpus <= (maxGpus ?? Infinity));
  }

  /** Whether some machines are open to both jobs. */
  compete(job: PlaceableJob, rival: PlaceableJob): boolean {
    return [...this.#groupsFor(job)].some((group) => this.#groupsFor(rival).has(group));
  }

  /** The share of the job's party against the rival's, after it has gained (1) or lost (-1) `change`. */
  shareAgainst(job: PlaceableJob, rival: PlaceableJob, change: ShareUsage = NO_USAGE, sign: 1 | -1 = 1): number {
    const party = partyOf(job, rival);
    const ofRival = this.#groupsFor(rival);
    const used = addUsage(noUsage(), change, sign);
    const total = noUsage();
    for (const group of this.#groupsFor(job)) {
      if (!ofRival.has(group)) continue;
      addUsage(used, group.used.get(party));
      addUsage(total, group.total);
    }
    const share =
      job.demand.gpus > 0 && rival.demand.gpus > 0
        ? fractionOf(used.gpus, total.gpus)
        : Math.max(fractionOf(used.slots, total.slots), fractionOf(used.cores, total.cores), fractionOf(used.memoryMiB, total.memoryMiB));
    return share / (this.#policies.get(party)?.weight ?? 1);
  }

  /** An attempt that is larger than a lowered limit continues alone, unless that limit is 0. */
  #coresToResume(job: PlaceableJob): number {
    return Math.min(job.demand.cores, this.maxCores(job) || Infinity);
  }

  #groupOf(node: FleetNode): MachineGroup {
    const group = this.#groupOfNode.get(node);
    if (group === undefined) throw new Error(`placement does not know the device ${node.device}`);
    return group;
  }

  #groupsFor(job: PlaceableJob): ReadonlySet<MachineGroup> {
    const known = this.#groupsOfJob.get(job);
    if (known !== undefined) return known;
    const admits = ({ pools }: MachineGroup): boolean => mayHave({ pools, rules: this.#rules }, job.demand.scope);
    const groups = new Set([...this.#groups.values(), ...this.#remote].filter((group) => admits(group) && suits(group, job.demand)));
    this.#groupsOfJob.set(job, groups);
    return groups;
  }
}

function suits({ os, arch, site, trusted, backends, largest }: MachineGroup, demand: Demand): boolean {
  const { constraints, gpus, backend } = demand;
  if (gpus > 0 && backend !== null && !backends.includes(backend)) return false;
  if (constraints.os?.includes(os) === false || constraints.arch?.includes(arch) === false) return false;
  if (constraints.sites?.includes(site ?? '') === false) return false;
  return (trusted || constraints.trusted !== true) && SIZES.every((size) => largest[size] >= demand[size]);
}

function applyEntry({ job, group: { used }, usage }: ShareEntry, sign: 1 | -1): void {
  const parties = [job.tenant, personOf(job), jobParty(job.job)];
  if (job.demand.policy.isAttended) parties.push(sessionsParty(job));
  for (const party of parties) {
    // A model serves all tenants, so its own tenant accounts only for its GPUs.
    const part = party === job.tenant && job.demand.policy.servesModel ? { ...NO_USAGE, gpus: usage.gpus } : usage;
    const sum = addUsage(used.get(party) ?? { ...NO_USAGE }, part, sign);
    if (sum.slots === 0 && sum.gpus === 0) used.delete(party);
    else used.set(party, sum);
  }
}

function capacityOf({ slots, cores, memoryMiB, gpus }: FleetNode): ShareUsage {
  return { slots, cores, memoryMiB, gpus: gpus.length };
}

function fractionOf(used: number, all: number): number {
  return all === 0 ? 0 : Math.max(0, used) / all;
}
