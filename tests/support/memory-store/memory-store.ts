import { randomBytes } from 'node:crypto';

import type { Clock } from '#runtime/actor/host.ts';
import type { ClusterStore } from '#runtime/cluster/cluster-store.ts';

import type { Store } from '#store/store.ts';
import { accessLogMethods } from './access-log.ts';
import { accessMethods } from './access.ts';
import { answerMethods } from './answers.ts';
import { bucketMethods } from './buckets.ts';
import { poolMethods } from './pools.ts';
import { appendMethods } from './appended-shards.ts';
import { reuseMethods } from './reused-shards.ts';
import { attemptReportMethods } from './attempt-reports.ts';
import { checkpointMethods } from './checkpoints.ts';
import { claim } from './claim.ts';
import { memoryClusterStore } from './cluster.ts';
import { commit } from './commit.ts';
import { deploymentMethods } from './deployments.ts';
import { environmentMethods } from './environments.ts';
import { erasureMethods } from './erasures.ts';
import { gridHistoryMethods } from './grid-history.ts';
import { deviceMethods } from './devices.ts';
import { machineFaultMethods } from './machine-faults.ts';
import { historyMethods } from './history.ts';
import { jobMethods } from './jobs.ts';
import { modelMethods } from './models.ts';
import { objectInventoryMethods } from './object-inventory.ts';
import { chunkListMethods } from './chunk-lists.ts';
import { objectMethods } from './objects.ts';
import { openWorkMethods } from './open-work.ts';
import { recordMethods } from './records.ts';
import { retentionMethods } from './retention.ts';
import { servingMethods } from './serving.ts';
import { reputationMethods } from './reputations.ts';
import { emptyTables, type Tables } from './tables.ts';
import { noticeMethods } from './notices.ts';
import { secretMethods } from './secrets.ts';
import { clockMethods } from './clock-record.ts';
import { scheduleMethods } from './schedules.ts';
import { tenantMethods } from './tenants.ts';
import { Connection, ConnectionLost, Engine, type Pace } from './transaction.ts';
import { trustQueries } from './trust-queries.ts';
import { usageTotalsMethods } from './usage-totals.ts';

export interface MemoryStoreOptions {
  /** Generates the cluster secret. Default: the operating system's randomness. The simulation passes a seeded source. */
  readonly randomBytes?: (length: number) => Uint8Array;
}

export interface MemoryDatabaseOptions extends MemoryStoreOptions {
  /** The number of recent commits that `failOver` can undo. Default: 0. */
  readonly history?: number;
}

/** One coordinator's connection to a memory database. */
export interface MemoryConnection {
  readonly store: Store;
  /** Leases and partitions, by the database's clock. */
  cluster(clock: Clock): ClusterStore;
  /** Simulates the death of the client process: its open transactions are rolled back. */
  close(): void;
}

/** An in-memory database that the simulation's coordinators share, with the faults of a real server. */
export interface MemoryDatabase {
  /** `pace` decides how long this client's statements take and which of them fail. */
  connect(pace?: Pace): MemoryConnection;
  /**
   * Simulates a failover to a lagging replica. Open transactions are rolled back and fail at their next statement. The last `lostCommits`
   * commits, at most `history`, are undone.
   *
   * @returns the number of commits that were lost
   */
  failOver(lostCommits: number): number;
  /** The open transactions and locked rows. Both are 0 when the database is idle. */
  readonly busy: { readonly transactions: number; readonly lockedRows: number };
  /** The number of transactions that were rolled back to resolve a deadlock. */
  readonly deadlocks: number;
  /**
   * The number of times that a transaction locked a row while it held one with a higher id in the same table. That order eventually
   * deadlocks.
   */
  readonly lockOrderViolations: number;
  /** The committed data, for inspection. */
  readonly tables: Tables;
  /** The number of commits so far. */
  readonly commits: number;
}

/** Implements the store in memory with PostgreSQL's isolation rules (`transaction.ts`). Nothing is persisted. */
export function createMemoryDatabase({ randomBytes: random = randomBytes, history = 0 }: MemoryDatabaseOptions = {}): MemoryDatabase {
  const tables = emptyTables();
  const engine = new Engine(history);
  return {
    connect(pace) {
      const connection = new Connection(engine, pace);
      const store: Store = {
        ...accessMethods(connection, tables, () => random(32)),
        ...accessLogMethods(connection, tables),
        ...deploymentMethods(connection, tables),
        ...clockMethods(connection, tables),
        ...scheduleMethods(connection, tables),
        ...environmentMethods(connection, tables),
        ...erasureMethods(connection, tables),
        ...gridHistoryMethods(connection, tables),
        ...deviceMethods(connection, tables),
        ...poolMethods(connection, tables),
        ...jobMethods(connection, tables),
        ...openWorkMethods(connection, tables),
        ...recordMethods(connection, tables),
        ...historyMethods(connection, tables),
        ...machineFaultMethods(connection, tables),
        ...objectMethods(connection, tables),
        ...chunkListMethods(connection, tables),
        ...objectInventoryMethods(connection, tables),
        ...checkpointMethods(connection, tables),
        ...attemptReportMethods(connection, tables),
        ...reuseMethods(connection, tables),
        ...appendMethods(connection, tables),
        ...retentionMethods(connection, tables),
        ...modelMethods(connection, tables),
        ...servingMethods(connection, tables),
        ...usageTotalsMethods(connection, tables),
        ...reputationMethods(connection, tables),
        ...trustQueries(connection, tables),
        ...answerMethods(connection, tables),
        ...tenantMethods(connection, tables),
        ...secretMethods(connection, tables),
        ...noticeMethods(connection, tables),
        ...bucketMethods(connection, tables),
        claim: (request) => claim(connection, tables, request),
        commit: (changes) => commit(connection, tables, changes),
      };
      return { store, cluster: (clock) => memoryClusterStore(connection, tables, clock), close: () => connection.close() };
    },
    failOver(lostCommits) {
      for (const tx of engine.open) tx.lose(new ConnectionLost());
      return engine.lose(lostCommits);
    },
    get busy() {
      return { transactions: engine.open.size, lockedRows: engine.locks.size };
    },
    get deadlocks() {
      return engine.locks.deadlocks;
    },
    get lockOrderViolations() {
      return engine.lockOrderViolations;
    },
    tables,
    get commits() {
      return engine.commits;
    },
  };
}

/** An in-memory store with a single client, for tests and the simulation. */
export function createMemoryStore(options: MemoryStoreOptions = {}): Store {
  return createMemoryDatabase(options).connect().store;
}
