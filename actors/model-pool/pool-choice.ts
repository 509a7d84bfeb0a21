import { FORWARDED_ASK } from '#actors/ask-deadlines.ts';
import { mergeServerReports } from '#contract/inference/model-server.ts';
import type { ModelTrial } from '#contract/inference/model-trial.ts';
import { mayHave } from '#contract/pools/pool-rules.ts';

import type { Acquirer, ModelPoolRef, PoolReport, ReplicaReport } from './model-pool.protocol.ts';
import { concurrencySlowdown } from './replica-speeds.ts';

/** A model's pool on one coordinator, with its latest report. */
export interface ReportedPool {
  readonly pool: ModelPoolRef;
  /** Null if this is the only pool, which needs no report. */
  readonly report: PoolReport | null;
  /** The number of requests (acquirers) that were sent to the pool since the report. */
  sent: number;
}

/** Asks each pool for its report, and skips those that do not reply. */
export async function reportsOf(pools: readonly ModelPoolRef[]): Promise<ReportedPool[]> {
  const reports = await Promise.all(pools.map((pool) => pool.report(undefined, FORWARDED_ASK).catch(() => null)));
  return pools.flatMap((pool, i) => (reports[i] ? [{ pool, report: reports[i], sent: 0 }] : []));
}

/**
 * Sorts pools by how soon they can serve a request: those with a free slot (the fastest first), then those with ready replicas (both by
 * load per slot), then those that are loading, then the rest.
 *
 * @param exclude devices that must not serve the request
 */
export function byAvailability(pools: readonly ReportedPool[], exclude: readonly string[]): ReportedPool[] {
  if (pools.length < 2) return [...pools];
  const waits = new Map(pools.map((pool) => [pool, rankOf(pool, exclude)]));
  return pools.toSorted((a, b) => (waits.get(a) ?? 0) - (waits.get(b) ?? 0));
}

/** Whether the pool reports a free slot that no request is waiting for. */
export function hasFreeSlot(pool: ReportedPool, exclude: readonly string[]): boolean {
  return pool.report?.room !== undefined && rankOf(pool, exclude) < FULL;
}

/** Whether the pool reports a replica that is ready, or could be soon. */
export function canServe(pool: ReportedPool, exclude: readonly string[]): boolean {
  return rankOf(pool, exclude) < CANNOT_SERVE;
}

/** The pool's devices that are in use, hot or on battery. */
export function avoidedOf({ report }: ReportedPool): readonly string[] {
  return report?.room?.avoided ?? [];
}

/** The devices of these pools that the acquirer must not go to. */
export function excludedAmong(pools: readonly ReportedPool[], { exclude, images, scope }: Acquirer): readonly string[] {
  const unfit = pools.flatMap(({ report }) => {
    const { members, textOnly = [] } = report?.room ?? {};
    const outside = members ? [...members.pools].filter(([, names]) => !mayHave({ pools: names, rules: members.rules }, scope)) : [];
    return [...outside.map(([device]) => device), ...(images === true ? textOnly : [])];
  });
  return [...exclude, ...unfit];
}

/** The base ranks of pools without a free slot. A pool with one is ranked by its expected time in ms, which stays below FULL. */
const FULL = 1e5;
const LOADING = 1e6;
const COULD_LOAD = 2e6;
const CANNOT_SERVE = 3e6;

/** The assumed slots of a replica that accepts any number. */
export const ASSUMED_SLOTS = 16;

function rankOf({ report, sent }: ReportedPool, exclude: readonly string[]): number {
  if (report?.room === undefined) return CANNOT_SERVE;
  const { fitsOn, room } = report;
  const excluded = new Set(exclude);
  const replicas = report.replicas.filter(({ device }) => !excluded.has(device));
  const slotsOf = ({ device }: ReplicaReport): number => room.slots.get(device) ?? 0;
  const ready = replicas.filter((replica) => replica.state === 'ready' && slotsOf(replica) > 0);
  if (ready.length > 0) {
    const sum = (of: (replica: ReplicaReport) => number): number => ready.reduce((total, replica) => total + of(replica), 0);
    const queue = room.waiting + sent;
    const free = sum((replica) => Math.max(0, slotsOf(replica) - replica.active)) - queue;
    const msOn = (one: ReplicaReport): number =>
      (room.usualMs.get(one.device) ?? 0) * concurrencySlowdown(one, one.active + queue / ready.length);
    const soonestMs = Math.min(FULL / 2, ...ready.filter((replica) => replica.active < slotsOf(replica)).map(msOn));
    return (
      (free > 0 ? soonestMs : FULL) + (sum(({ active }) => active) + queue) / sum((replica) => Math.min(slotsOf(replica), ASSUMED_SLOTS))
    );
  }
  const soon = room.soon.filter((device) => !excluded.has(device));
  if (soon.length === 0) return CANNOT_SERVE;
  if (replicas.some(({ state, device }) => (state === 'loading' || state === 'downloading') && soon.includes(device))) return LOADING;
  return replicas.some(({ state }) => state === 'offered') || fitsOn.length > 0 ? COULD_LOAD : CANNOT_SERVE;
}

/** Sends an acquirer to the first live pool, with the rest as fallbacks, and notifies its owner. Undefined if no pool is alive. */
export function acquireAny(acquirer: Acquirer, pools: readonly ModelPoolRef[]): ModelPoolRef | undefined {
  const taker = pools.find((pool, i) => pool.acquire({ ...acquirer, elsewhere: pools.slice(i + 1) }) === 'accepted');
  if (taker !== undefined) acquirer.owner.queued(taker);
  return taker;
}

/** Merges the reports of a model's pools. */
export function mergedReport(reports: readonly PoolReport[]): PoolReport | null {
  const [first] = reports;
  if (first === undefined) return null;
  return {
    ...first,
    stored: reports.find(({ stored }) => stored !== null)?.stored ?? null,
    needsBytes: reports.find(({ needsBytes }) => needsBytes !== null)?.needsBytes ?? null,
    fitsOn: [...new Set(reports.flatMap(({ fitsOn }) => fitsOn))].sort(),
    fitsGpusOf: [...new Set(reports.flatMap(({ fitsGpusOf }) => fitsGpusOf))].sort(),
    trial: reports.flatMap(({ trial }) => trial ?? []).sort((a, b) => passedChecks(b) - passedChecks(a))[0],
    server: mergeServerReports(reports.flatMap(({ server }) => server ?? [])),
    room: undefined,
    queued: reports.reduce((sum, { queued }) => sum + queued, 0),
    slots: reports.reduce((sum, { slots }) => sum + slots, 0),
    unserved: reports.flatMap(({ unserved }) => unserved),
    overflow: reports.flatMap(({ overflow }) => overflow),
    speeds: reports.flatMap(({ speeds }) => speeds),
    replicas: reports.flatMap(({ replicas }) => replicas),
  };
}

function passedChecks({ results }: ModelTrial): number {
  return results.filter(({ works }) => works).length;
}
