import { sizeText } from '#contract/data/size-text.ts';

/**
 * When a loaded model must give up its memory. The model's pool of replicas applies this rule, the device unloads models by the result, and
 * placement counts on the memory of models that give way to jobs. Running shards give way only to model requests.
 */

/** The work that needs memory. `batch` stands for all low-priority requests. */
export type MemoryClaimant = 'request' | 'batch' | 'job';

export interface Urgency {
  /** Absent if no work is queued for the model that is to be loaded. */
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
  /** Why the model's residency does not end. */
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
const MAX_NAMED_HOLDERS = 5;

/** A clause that names what holds the memory, to append to a message. Empty if nothing does. */
export function holdersText(holders: Holders): string {
  const named = holders.filter(([, bytes]) => bytes > 0).sort(([, a], [, b]) => b - a);
  const rest = named.length > MAX_NAMED_HOLDERS ? named.splice(MAX_NAMED_HOLDERS - 1) : [];
  if (rest.length > 0) named.push([`${rest.length} others`, rest.reduce((sum, [, bytes]) => sum + bytes, 0)]);
  return named.map(([name, bytes], n) => `${n === 0 ? `; ${sizeText(bytes)} are held` : sizeText(bytes)} by ${name}`).join(', ');
}
