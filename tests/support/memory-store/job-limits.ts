import { personName } from '#contract/api/person.ts';
import { usesCountedResources } from '#contract/jobs/requirements.ts';
import { policyOf } from '#contract/jobs/spec/job-policy.ts';
import { fenceText } from '#contract/primitives.ts';
import { settingsAfter } from '#contract/setting.ts';
import { nameInUse } from '#store/rules/edits.ts';
import type { JobLimitMethods } from '#store/rules/job-limits.ts';
import type { JobRow } from '#store/rows.ts';
import { type LimitedJob, Quotas, STOPPED_STATES, STOPPING_MS, type TenantLimits } from '#store/rules/quota.ts';
import { DEFAULT_POLICY, isFull } from '#store/tenant-policy.ts';

import { attemptsOfShard, type MemoryJob, type Tables } from './tables.ts';
import { storageLevelOf } from './tenant-storage.ts';
import { UNLIMITED } from './serving.ts';
import type { Connection } from './transaction.ts';

function limitsOf(tables: Tables, name: string): TenantLimits {
  const { maxRunning, maxGpus } = tables.tenantPolicies.get(name) ?? DEFAULT_POLICY;
  const level = storageLevelOf(tables, name);
  const people = [...(tables.personLimits.get(name) ?? [])];
  const maxCores = people.flatMap(([person, limits]) => (limits.maxCores === undefined ? [] : [[person, limits.maxCores] as const]));
  return { name, isFull: level !== undefined && isFull(level), maxRunning, maxGpus, maxCores };
}

export function hasQuota(tables: Tables, { tenant, submittedBy, spec }: JobRow): boolean {
  const limits = limitsOf(tables, tenant);
  if (limits.isFull || limits.maxRunning !== null || limits.maxGpus !== null) return true;
  return usesCountedResources(spec) || limits.maxCores.some(([person]) => person === personName(submittedBy));
}

function unfinishedJobs(tables: Tables): MemoryJob[] {
  return [...tables.jobs.values()].filter(({ row }) => ['queued', 'running', 'paused'].includes(row.state));
}

function limitedJobs(tables: Tables, tenants: readonly string[], at = Infinity): LimitedJob[] {
  const isRecent = (time: number | null): boolean => time !== null && Math.abs(at - time) <= STOPPING_MS;
  const unfinished = new Set(unfinishedJobs(tables));
  const jobs = [...tables.jobs.values()].filter(
    (job) => unfinished.has(job) || (usesCountedResources(job.row.spec) && isRecent(job.row.finishedAt)),
  );
  return jobs.flatMap(({ row: { id, tenant, submittedBy, spec }, shards }) => {
    if (!tenants.includes(tenant) && !usesCountedResources(spec)) return [];
    const person = personName(submittedBy);
    const { cores = 1, gpu, uses = {} } = spec.resources ?? {};
    const attempts = shards.flatMap((shard) => attemptsOfShard(tables, shard));
    const leased = attempts.filter(({ state }) => state === 'leased');
    const suspended = leased.filter(({ suspendedAt }) => suspendedAt !== undefined).length;
    const suspect = attempts.filter(({ state }) => state === 'suspect').length;
    const stopped = attempts.filter(({ state, endedAt }) => STOPPED_STATES.some((each) => each === state) && isRecent(endedAt));
    return {
      id,
      tenant,
      person,
      cores: spec.build === undefined ? cores : 0,
      gpus: gpu?.count ?? 0,
      servesModel: policyOf(spec).servesModel,
      uses,
      running: leased.length - suspended,
      suspended,
      suspect,
      stopping: stopped.filter(({ fence }) => !tables.confirmedEnds.has(fenceText(fence))).length,
    };
  });
}

export function countQuotas(tables: Tables, jobs: readonly JobRow[], at?: number): Quotas {
  const tenants = [...new Set(jobs.map(({ tenant }) => tenant))];
  const limits = tenants.map((name) => limitsOf(tables, name));
  return new Quotas(limits, tables.countedResources, limitedJobs(tables, tenants, at));
}

export function jobLimitMethods(connection: Connection, tables: Tables): JobLimitMethods {
  return {
    async personLimits() {
      const all = await connection.read('personLimits', () => new Map(tables.personLimits));
      return ({ tenant, name }) => all.get(tenant)?.get(personName(name)) ?? {};
    },
    changePersonLimits: ({ tenant, name: keyName }, change, rates) =>
      connection.transaction('changePersonLimits', async (tx) => {
        await tx.statement();
        const name = personName(keyName);
        const priority = change.maxPriority ?? Infinity;
        const above = unfinishedJobs(tables).filter(
          ({ row }) => row.tenant === tenant && personName(row.submittedBy) === name && (row.priority ?? 0) > priority,
        );
        const ids = above.map(({ row }) => row.id);
        await tx.lock('job', ids.toSorted(), 'no key update');
        const people = new Map(tables.personLimits.get(tenant));
        tx.put(tables.personLimits, tenant, people.set(name, settingsAfter(people.get(name) ?? {}, change)));
        for (const job of above) tx.set<MemoryJob>(job, { row: { ...job.row, priority } });
        if (rates !== undefined) {
          const { key, ...limits } = rates;
          tx.put(tables.keyLimits, key, { ...(tables.keyLimits.get(key) ?? UNLIMITED), ...limits });
        }
        return ids;
      }),
    countedResources: () =>
      connection.read('countedResources', () => new Map([...tables.countedResources].sort(([a], [b]) => (a < b ? -1 : 1)))),
    setCountedResource: (name, count, create) =>
      connection.transaction('setCountedResource', async (tx) => {
        await tx.statement();
        await tx.lock('resource', ['all'], 'no key update');
        if (create && tables.countedResources.has(name)) throw nameInUse(`resource ${name}`);
        if (count === null) tx.remove(tables.countedResources, name);
        else tx.put(tables.countedResources, name, count);
      }),
    confirmEnd: (device, fence) =>
      connection.transaction('confirmEnd', async (tx) => {
        await tx.statement();
        if (tables.attempts.get(fenceText(fence))?.device === device) tx.put(tables.confirmedEnds, fenceText(fence), true);
      }),
    resourceUsers: (at) => connection.read('resourceUsers', () => limitedJobs(tables, [], at)),
    quotasOf: (ids, at) =>
      connection.read('quotasOf', () => {
        const limited = ids.flatMap((id) => tables.jobs.get(id)?.row ?? []).filter((row) => hasQuota(tables, row));
        return countQuotas(tables, limited, at);
      }),
  };
}
