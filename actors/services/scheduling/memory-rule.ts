import { gib } from '#contract/gib.ts';

/**
 * Who gets a machine's memory. A model's pool applies the rule, the device's ledger evicts by its result, and placement
 * counts on the models that give way to jobs. Running shards give way only to requests.
 */

/** The work that needs memory. `batch` stands for all low-priority requests. */
export type MemoryClaimant = 'request' | 'batch' | 'job';

export interface Urgency {
  /** Absent if no work is queued for the load. */
  readonly claimant?: MemoryClaimant | undefined;
  /** No other machine has the memory, so the load waits for it instead of being refused. */
  readonly waits?: boolean | undefined;
}

/**
 * What keeps a load from fitting: models whose residency will end (`turn` in the coordinators' messages), or anything else, such as jobs.
 */
export type MemoryObstacle = 'turn' | 'other';

/** For which work a device may unload a model. The model's pool decides this. */
export interface EvictionTerms {
  readonly givesWayTo: readonly MemoryClaimant[];
  /** Why its residency does not end. */
  readonly fixed?: 'kept loaded' | undefined;
}

export interface ModelActivity {
  /** The most urgent work that the model is computing. */
  readonly serves: 'request' | 'batch' | null;
  readonly sinceRequestMs: number;
  readonly isResidencyOver: boolean;
}

/** Jobs and batches leave a model alone for this long after a request, so that a chat does not reload it for each message. */
const QUIET_MS = 30_000;

export function givesWayTo({ serves, sinceRequestMs, isResidencyOver }: ModelActivity): MemoryClaimant[] {
  if (serves === 'request') return isResidencyOver ? ['request'] : [];
  if (sinceRequestMs < QUIET_MS) return ['request'];
  return serves === 'batch' && !isResidencyOver ? ['request', 'job'] : ['request', 'job', 'batch'];
}

/**
 * A residency is the time for which a busy model keeps its memory although another model waits for it. Alternating models spend at most a
 * sixth of the time on loads, unless that would make a residency longer than a minute.
 */
export function residencyMs(loadMs: number): number {
  return Math.min(Math.max(5 * loadMs, 5_000), 60_000);
}

export type Holders = readonly (readonly [name: string, bytes: number])[];
const MAX_HOLDERS = 5;

/** Continues a reason. Empty if nothing holds memory. */
export function holdersText(holders: Holders): string {
  const named = holders.filter(([, bytes]) => bytes > 0).sort(([, a], [, b]) => b - a);
  const rest = named.length > MAX_HOLDERS ? named.splice(MAX_HOLDERS - 1) : [];
  if (rest.length > 0) named.push([`${rest.length} others`, rest.reduce((sum, [, bytes]) => sum + bytes, 0)]);
  return named.map(([name, bytes], n) => `${n === 0 ? `; ${gib(bytes)} are held` : gib(bytes)} by ${name}`).join(', ');
}
