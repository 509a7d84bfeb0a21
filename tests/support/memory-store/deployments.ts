import type { DeploymentMethods, Ownership } from '#store/deployments.ts';
import { lostOwnership } from '#store/lost-ownership.ts';
import { commitTo, deploymentReads, listed, type MemoryDeployment, newDeployment, oldCalls } from '#store/rules/memory-deployments.ts';
import { partitionOf } from '#store/rules/partition.ts';
import { FINAL } from './jobs.ts';
import { holdEpochs, type MemoryJob, type Tables } from './tables.ts';
import type { Connection, Transaction } from './transaction.ts';

const NO_ROWS = newDeployment({ id: '', tenant: '', name: '' });
const compare = (a: string, b: string): number => Buffer.compare(Buffer.from(a), Buffer.from(b));

export function deploymentMethods(connection: Connection, tables: Tables): DeploymentMethods {
  const { deployments } = tables;

  function owned(owner: Ownership): MemoryDeployment {
    const deployment = deployments.get(owner.id);
    if (deployment?.stamp !== owner.stamp) throw lostOwnership(owner);
    return deployment;
  }

  function write<T>(method: string, { id, epoch }: Pick<Ownership, 'id' | 'epoch'>, work: (tx: Transaction) => T): Promise<T> {
    return connection.transaction(method, async (tx) => {
      await holdEpochs(tx, tables, [[partitionOf(id), epoch]]);
      await tx.lock('deployment', [id], 'update');
      return work(tx);
    });
  }

  function jobsOf(id: string): MemoryJob[] {
    const jobs = [...tables.jobs.values()].filter(({ row }) => row.spec.deployment === id);
    return jobs.sort(({ row: a }, { row: b }) => b.submittedAt - a.submittedAt || compare(b.id, a.id));
  }

  return {
    createDeployment: ({ id, tenant, name }, epoch) =>
      write('createDeployment', { id, epoch }, (tx) => {
        if (!deployments.has(id)) tx.put(deployments, id, newDeployment({ id, tenant, name }));
      }),
    claimDeployment: (owner) =>
      write('claimDeployment', owner, (tx) => {
        const deployment = deployments.get(owner.id);
        if (deployment !== undefined) tx.set(deployment, { stamp: owner.stamp });
        return deployment?.row ?? null;
      }),
    commitDeployment: (owner, changes) => write('commitDeployment', owner, (tx) => commitTo(tx, owned(owner), changes)),
    purgeDeployment: (owner) =>
      write('purgeDeployment', owner, (tx) => {
        tx.remove(deployments, owned(owner).row.id);
        return false;
      }),
    ...deploymentReads((method, of, work) =>
      connection.read(method, () => work(typeof of === 'string' ? (deployments.get(of) ?? NO_ROWS) : owned(of))),
    ),
    findCalls: (owner, keys, apiKeys) =>
      connection.read('findCalls', () => {
        const { calls } = owned(owner);
        const valid = new Set([...tables.apiKeys.values()].flatMap(({ id, revokedAt }) => (revokedAt === null ? id : [])));
        const found = [...new Set(keys)].flatMap((key) => calls.get(key) ?? []);
        return {
          calls: found.map(({ key, digest, outcome, at }) => ({ key, digest, outcome, at })),
          revoked: apiKeys.filter((id) => !valid.has(id)),
        };
      }),
    pruneCalls: (id, before, limit, openRoots) =>
      connection.transaction('pruneCalls', async (tx) => {
        await tx.statement();
        const rows = deployments.get(id) ?? NO_ROWS;
        const old = oldCalls(rows, before, openRoots).slice(0, limit);
        for (const { key } of old) tx.remove(rows.calls, key);
        return old.length;
      }),

    findDeployment: (id) =>
      connection.read('findDeployment', () => {
        const deployment = deployments.get(id);
        return deployment === undefined ? null : listed(deployment);
      }),
    listDeployments: (tenant) =>
      connection.read('listDeployments', () =>
        Array.from(deployments.values(), listed)
          .filter((row) => tenant === null || row.tenant === tenant)
          .sort((a, b) => compare(a.tenant, b.tenant) || compare(a.name, b.name)),
      ),
    deploymentsIn: (partitions) =>
      connection.read('deploymentsIn', () => [...deployments.keys()].filter((id) => partitions.includes(partitionOf(id))).sort()),
    deploymentJobs: (id) =>
      connection.read('deploymentJobs', () => jobsOf(id).map(({ row }) => ({ id: row.id, isOpen: !FINAL.has(row.state) }))),
    deploymentLogs: (deployment, after, limit, containing = '') =>
      connection.read('deploymentLogs', () => {
        const chunks = jobsOf(deployment)
          .flatMap(({ logs }) => logs.filter(({ id, bytes }) => id > (after ?? 0) && bytes.length > 0))
          .filter(({ bytes }) => Buffer.from(bytes).includes(containing))
          .sort((a, b) => a.id - b.id);
        return (after === null ? chunks.slice(-limit) : chunks.slice(0, limit)).map(({ id, stream, bytes }) => ({ id, stream, bytes }));
      }),
  };
}
