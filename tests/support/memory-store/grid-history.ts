import type { LowestReputation } from '#contract/api/cluster-map.ts';

import {
  addFigures, FIGURES, HOUR_MS, MINUTE_MS, NO_RECORD, rowsOfSample, WHOLE_GRID,
  type GridHistoryMethods, type HistoryBucket, type HistoryBucketRow, type TenantFigures,
} from '#store/grid-history.ts'; // prettier-ignore
import { attemptsOfShard, type Tables } from './tables.ts';
import { isListed } from './reputations.ts';
import type { Connection } from './transaction.ts';

const keyOf = ({ step, at, tenant }: Pick<HistoryBucketRow, 'step' | 'at' | 'tenant'>): string => `${step} ${at} ${tenant}`;

function sum<Bucket extends HistoryBucket>(a: Bucket, b: HistoryBucket | undefined): Bucket {
  return { ...a, ...Object.fromEntries((['samples', ...FIGURES] as const).map((name) => [name, a[name] + (b?.[name] ?? 0)])) };
}

function tenantFigures(tables: Tables, from: number, to: number): ReadonlyMap<string, TenantFigures> {
  const all = new Map<string, TenantFigures>();
  for (const { row, shards } of tables.jobs.values()) {
    if (row.state !== 'queued' && row.state !== 'running') continue;
    const open = shards.filter(({ state }) => state === 'pending' || state === 'leased' || state === 'voting');
    const shardsRunning = open.filter((shard) => attemptsOfShard(tables, shard).some(({ state }) => state === 'leased')).length;
    addFigures(all, row.tenant, { shardsPending: open.length - shardsRunning, shardsRunning });
  }
  for (const { job, state, endedAt } of tables.attempts.values()) {
    const tenant = tables.jobs.get(job)?.row.tenant;
    if (tenant === undefined || endedAt === null || endedAt < from || endedAt >= to) continue;
    addFigures(all, tenant, {
      failedAttempts: Number(state === 'failed' || state === 'refused'),
      lostAttempts: Number(state === 'expired'),
    });
  }
  const withKeys = new Set(Array.from(tables.apiKeys.values(), ({ tenant }) => tenant));
  for (const { tenant, at, completionTokens, outcome, requests } of tables.usage.values()) {
    if (at >= from && at < to && withKeys.has(tenant))
      addFigures(all, tenant, { tokens: completionTokens, failedCompletions: outcome === 'failed' ? requests : 0 });
  }
  return all;
}

export function gridHistoryMethods(connection: Connection, tables: Tables): GridHistoryMethods {
  const { historyBuckets: buckets, availability } = tables;
  return {
    tenantFigures: (from, to) => connection.read('tenantFigures', () => tenantFigures(tables, from, to)),
    recordSample: (sample, steps) =>
      connection.transaction('recordSample', async (tx) => {
        await tx.statement();
        await tx.lock('history', ['buckets'], 'update');
        if (buckets.has(keyOf({ step: steps[0], at: sample.at, tenant: WHOLE_GRID }))) return;
        for (const row of rowsOfSample(sample, steps)) tx.put(buckets, keyOf(row), sum(row, buckets.get(keyOf(row))));
      }),
    historyBuckets: (wantedStep, from, wantedTenant) =>
      connection.read('historyBuckets', () => {
        const found = new Map<number, HistoryBucket>();
        for (const { step, tenant, ...bucket } of buckets.values()) {
          const isVisible = wantedTenant === null || tenant === wantedTenant || tenant === WHOLE_GRID;
          if (step === wantedStep && bucket.at >= from && isVisible) found.set(bucket.at, sum(bucket, found.get(bucket.at)));
        }
        return [...found.values()].sort((a, b) => a.at - b.at);
      }),
    pruneHistory: (step, before) =>
      connection.transaction('pruneHistory', async (tx) => {
        await tx.statement();
        for (const [key, row] of buckets) if (row.step === step && row.at < before) tx.remove(buckets, key);
      }),
    recordAvailability: (minute, codes) =>
      connection.transaction('recordAvailability', async (tx) => {
        await tx.statement();
        await tx.lock('history', ['availability'], 'update');
        const [hour, position] = [minute - (minute % HOUR_MS), (minute % HOUR_MS) / MINUTE_MS];
        for (const [device, code] of codes) {
          const old = availability.get(`${hour} ${device}`)?.minutes ?? NO_RECORD.repeat(60);
          tx.put(availability, `${hour} ${device}`, { hour, minutes: old.slice(0, position) + code + old.slice(position + 1) });
        }
      }),
    availabilityOf: (device, hours) =>
      connection.read('availabilityOf', () => {
        const rows = hours.flatMap((hour) => availability.get(`${hour} ${device}`) ?? []);
        return new Map(rows.map(({ hour, minutes }) => [hour, minutes]));
      }),
    pruneAvailability: (before) =>
      connection.transaction('pruneAvailability', async (tx) => {
        await tx.statement();
        for (const [key, { hour }] of availability) if (hour < before) tx.remove(availability, key);
      }),
    runningAttempts: (device) =>
      connection.read('runningAttempts', () =>
        [...tables.attempts.values()]
          .filter((attempt) => attempt.device === device && attempt.state === 'leased')
          .sort((a, b) => a.fence.seq - b.fence.seq)
          .flatMap(({ job, index, leasedAt, suspendedAt }) => {
            const tenant = tables.jobs.get(job)?.row.tenant;
            return tenant === undefined
              ? []
              : [{ job, tenant, shard: index, leasedAt, ...(suspendedAt !== undefined && { suspended: true as const }) }];
          }),
      ),
    lowestReputations: () =>
      connection.read('lowestReputations', () => {
        const lowest = new Map<string, LowestReputation>();
        for (const { device, a, b, quarantine } of tables.reputations.values()) {
          if (!isListed(tables, device)) continue;
          const { belief = 1, quarantined = false } = lowest.get(device) ?? {};
          lowest.set(device, { belief: Math.min(belief, a / (a + b)), quarantined: quarantined || quarantine !== null });
        }
        return lowest;
      }),
  };
}
