import { FORWARDED_ASK } from '#actors/ask-deadlines.ts';
import type { GridCluster } from '#actors/grid-cluster.ts';
import type { Admission } from '#runtime/actor/ref.ts';

import { sumUsage } from './job-usage.ts';
import { type Blocks, type GridPlacement, PlacementProtocol, type PlacementRef } from './placement.protocol.ts';

function sumByKey<K>(maps: readonly (ReadonlyMap<K, number> | undefined)[]): Map<K, number> {
  const sums = new Map<K, number>();
  for (const map of maps) for (const [key, count] of map ?? []) sums.set(key, (sums.get(key) ?? 0) + count);
  return sums;
}

/** What blocks a job on the devices of all coordinators; null if no coordinator is placing the job. */
function mergeBlocks(answers: readonly (Blocks | null)[]): Blocks | null {
  const all = answers.filter((blocks) => blocks !== null);
  if (all.length === 0) return null;
  const callers = all.flatMap((blocks) => blocks.callers ?? []);
  const obstacles = all.map((blocks) => blocks.obstacles).filter((list) => list !== undefined);
  return {
    reasons: sumByKey(all.map(({ reasons }) => reasons)),
    holders: sumByKey(all.map(({ holders }) => holders)),
    idleSystems: sumByKey(all.map(({ idleSystems }) => idleSystems)),
    models: all.flatMap(({ models = [] }) => models),
    eligible: all.reduce((sum, { eligible }) => sum + eligible, 0),
    connected: all.flatMap(({ connected }) => connected),
    overQuota: all.some(({ overQuota }) => overQuota),
    ahead: [...new Set(all.flatMap(({ ahead = [] }) => ahead))],
    ...(callers.length > 0 && { callers }),
    ...(obstacles.length > 0 && { obstacles: obstacles.some(({ length }) => length === 0) ? [] : [...new Set(obstacles.flat())] }),
  };
}

/**
 * Each coordinator places shards of all jobs on the devices connected to it, so a job's placement messages go to all coordinators. A
 * coordinator that is new, or missed them, reads them from the store. Device messages stay on the device's coordinator.
 */
export function gridPlacement(cluster: GridCluster, local: PlacementRef): GridPlacement {
  const all = (): PlacementRef[] => [local, ...cluster.others('placement', PlacementProtocol).values()];

  function tell(message: (placement: PlacementRef) => Admission): Admission {
    return all().map(message)[0] ?? 'closed';
  }

  /** The local placement must reply. Another that does not is skipped, unless `required` is `all`. */
  async function ask<T>(question: (placement: PlacementRef) => Promise<T>, required: 'local' | 'all' = 'local'): Promise<T[]> {
    const answers = await Promise.allSettled(all().map(question));
    const missing = (required === 'all' ? answers : answers.slice(0, 1)).find((answer) => answer.status === 'rejected');
    if (missing !== undefined) throw missing.reason;
    return answers.flatMap((answer) => (answer.status === 'fulfilled' ? [answer.value] : []));
  }

  return {
    open: (job) => tell((placement) => placement.open(job)),
    closed: (job) => tell((placement) => placement.closed(job)),
    outlook: (outlook) => tell((placement) => placement.outlook(outlook)),
    exclude: (exclusion) => tell((placement) => placement.exclude(exclusion)),
    adopted: (of) => tell((placement) => placement.adopted(of)),
    wake: (job) => tell((placement) => placement.wake(job)),
    lost: (job) => tell((placement) => placement.lost(job)),
    appended: (job) => tell((placement) => placement.appended(job)),
    appendLeased: (append, options) => local.appendLeased(append, options),
    pardoned: (pardon) => tell((placement) => placement.pardoned(pardon)),
    // Other coordinators poll the policies.
    policiesChanged: () => local.policiesChanged(),
    pauses: async (device) => (await ask((placement) => placement.pauses(device, FORWARDED_ASK))).flat(),
    ledgers: async (device) => (await ask((placement) => placement.ledgers(device, FORWARDED_ASK))).flat(),
    completeLedgers: async () => (await ask((placement) => placement.ledgers(undefined, FORWARDED_ASK), 'all')).flat(),
    attemptCounts: async () => sumByKey(await ask((placement) => placement.attemptCounts(undefined, FORWARDED_ASK))),
    suitableDevices: async (job) => (await ask((placement) => placement.suitableDevices(job, FORWARDED_ASK))).flat(),
    memoryOffers: async (job) => (await ask((placement) => placement.memoryOffers(job, FORWARDED_ASK), 'all')).flat(),
    jobUsage: async () => sumUsage((await ask((placement) => placement.jobUsage(undefined, FORWARDED_ASK))).flatMap((jobs) => [...jobs])),
    suspendJob: async (job) =>
      (await ask((placement) => placement.suspendJob(job, FORWARDED_ASK), 'all')).reduce((a, b) => ({
        suspended: a.suspended + b.suspended,
        continuing: a.continuing + b.continuing,
      })),
    blocks: async (of) => mergeBlocks(await ask((placement) => placement.blocks(of, FORWARDED_ASK))),
  };
}
