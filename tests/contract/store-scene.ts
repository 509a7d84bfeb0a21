import { expect, onTestFinished } from 'vitest';

import type { Capabilities } from '#contract/agent/agent-link.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';
import { LEVEL } from '#contract/level.ts';
import type { ClusterStore } from '#runtime/cluster/cluster-store.ts';
import { partitionOf } from '#store/rules/partition.ts';
import type { JobRow, ShardRow, VoteRow } from '#store/rows.ts';
import type { Change, Outcome } from '#store/changes.ts';
import type { Assignment, Candidate, ClaimRequest, Lease } from '#store/claims.ts';
import type { Store } from '#store/store.ts';
import { type StoreWithCluster, takePartitions } from '#tests/support/take-partitions.ts';

/** A usage row without its id and time. */
export const USED = {
  tenant: 'acme',
  apiKey: 'k',
  model: 'tiny',
  device: null,
  requests: 1,
  promptTokens: 1,
  completionTokens: 1,
  outcome: 'stop',
};

/** An empty store. Closing it fails if anything was left open. */
export interface StoreUnderTest extends StoreWithCluster {
  readonly close: () => Promise<void>;
}

export type OpenStore = () => Promise<StoreUnderTest>;

export const JOB = 'c0ffee00-0000-4000-8000-000000000001';
export const CAPABILITIES: Capabilities = {
  agentVersion: '1.0.0',
  level: LEVEL,
  hostname: 'desk',
  os: 'linux',
  arch: 'x64',
  cores: 8,
  memoryBytes: 1024,
  slots: 4,
  kinds: ['wasm'],
  gpus: [],
  models: [],
};

export function jobId(n: number): string {
  return `c0ffee00-0000-4000-8000-${n.toString().padStart(12, '0')}`;
}

export function spec(changes: Record<string, unknown> = {}): JobSpec {
  return JobSpec.parse({ version: 1, name: 'primes', kind: 'wasm', module: object('m'), shards: { count: 1 }, ...changes });
}

export function object(name: string, size = 3): { sha256: string; size: number } {
  return { sha256: Buffer.from(name).toString('hex').padEnd(64, '0'), size };
}

/** A placement that gives every candidate all its attempts, on the first devices that may run it. */
export function greedy(devices: readonly string[]): (candidates: readonly Candidate[]) => readonly Assignment[] {
  return (candidates) =>
    candidates.flatMap(({ shardId, wanted, barred }) =>
      devices
        .filter((device) => !barred.includes(device))
        .slice(0, wanted)
        .map((device) => ({ shardId, device })),
    );
}

type Claiming = Partial<Pick<ClaimRequest, 'limit' | 'place' | 'classes'>>;

/** A store with helpers for common test steps. It is closed when the test ends. */
export class Scene {
  readonly store: Store;
  readonly cluster: ClusterStore;
  epochs: ReadonlyMap<number, number> = new Map();

  constructor({ store, cluster }: StoreWithCluster) {
    this.store = store;
    this.cluster = cluster;
  }

  static async open(open: OpenStore): Promise<Scene> {
    const opened = await open();
    onTestFinished(opened.close);
    const scene = new Scene(opened);
    scene.epochs = await takePartitions(scene.cluster, 'coordinator-1');
    return scene;
  }

  epoch(job = JOB): number {
    const epoch = this.epochs.get(partitionOf(job));
    if (epoch === undefined) throw new Error('no such partition');
    return epoch;
  }

  async queuedJob(changes: Record<string, unknown> = {}, { id = JOB, tenant = 'acme', at = 1_000 } = {}): Promise<JobRow> {
    const { job } = await this.store.createJob({ id, tenant, submittedBy: 'ann', spec: spec(changes), at }, this.epoch(id));
    return job;
  }

  async runningJob(changes: Record<string, unknown> = {}, where: { id?: string; tenant?: string; at?: number } = {}): Promise<JobRow> {
    const job = await this.queuedJob(changes, where);
    expect(await this.move(['queued'], 'running', job.id)).toBe(true);
    return job;
  }

  move(from: readonly JobRow['state'][], to: JobRow['state'], id = JOB, reason: string | null = null): Promise<boolean> {
    return this.store.moveJob(id, this.epoch(id), from, to, reason, 9_000);
  }

  claim(devices: readonly string[], { limit = 1_000, place = greedy(devices), classes }: Claiming = {}): Promise<readonly Lease[]> {
    return this.store.claim({ epochs: this.epochs, devices, classes, limit, at: 2_000, place });
  }

  /** Leases one attempt of the only open shard to this device. */
  async lease(device: string): Promise<Lease> {
    const leases = await this.claim([device], { limit: 1 });
    expect(leases).toHaveLength(1);
    const [lease] = leases;
    if (!lease) throw new Error('nothing leased');
    return lease;
  }

  voteRow(lease: Lease, changes: Partial<VoteRow> = {}): VoteRow {
    const { fence, job, shardId, index, device } = lease;
    const row = { fence, job, shardId, index, device, output: object('out'), bytes: new Uint8Array([1, 2, 3]), refusal: null, at: 3_000 };
    return { ...row, signature: `${fence.seq}`.padStart(128, '0'), ...changes };
  }

  vote(lease: Lease, decision: 'none' | 'accept' | 'another' = 'none', changes: Partial<VoteRow> = {}): Change {
    return { type: 'vote', partition: lease.partition, epoch: this.epoch(lease.job), vote: this.voteRow(lease, changes), decision };
  }

  refuse(lease: Lease, refusal = 'bad signature', changes: Partial<VoteRow> = {}): Extract<Change, { type: 'refuse' }> {
    const vote = this.voteRow(lease, { refusal, ...changes });
    return { type: 'refuse', partition: lease.partition, epoch: this.epoch(lease.job), vote };
  }

  end(lease: Lease, state: 'suspect' | 'expired' | 'failed' | 'released', reason = 'because'): Extract<Change, { type: 'end' }> {
    return { type: 'end', partition: lease.partition, epoch: this.epoch(lease.job), fence: lease.fence, state, reason, at: 4_000 };
  }

  hold(lease: Lease, isSuspended: boolean, at: number): Change {
    return { type: 'hold', partition: lease.partition, epoch: this.epoch(lease.job), fence: lease.fence, isSuspended, at };
  }

  /** Asks for a copy of the attempt, whose group has `leased` members. */
  copy({ job, shardId, fence }: Lease, device: string, leased = 1): Promise<readonly Lease[]> {
    const copies = [{ job, shardId, group: fence.seq, leased }];
    return this.store.claim({ epochs: this.epochs, devices: [device], limit: 1, at: 2_000, copies, place: greedy([device]) });
  }

  /** Commits one change by itself. */
  async one(change: Change): Promise<Outcome> {
    const [outcome] = await this.store.commit([change]);
    if (!outcome) throw new Error('no outcome');
    return outcome;
  }

  async shard(index = 0, job = JOB): Promise<ShardRow> {
    const shard = (await this.store.shardsOf(job))[index];
    if (!shard) throw new Error(`no shard ${index}`);
    return shard;
  }

  async attemptStates(index: number | null = 0, job = JOB): Promise<readonly string[]> {
    return (await this.store.attemptsOf(job, index)).map((attempt) => attempt.state);
  }

  /** Creates a token and enrols devices with these names. */
  async enrolled(...names: readonly string[]): Promise<void> {
    await this.store.createEnrolmentToken({ hash: 'token', name: 'office', uses: names.length, expiresAt: 10_000, createdAt: 0 });
    for (const name of names) {
      const device = await this.store.enrol('token', { id: name, name, publicKey: `key of ${name}` }, 1_000);
      expect(device?.id).toBe(name);
    }
  }
}
