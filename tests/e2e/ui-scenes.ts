import type { ShardState } from '#contract/jobs/job-states.ts';
import { inventDevice, inventJob, type InventedJob } from '#tests/support/invented-jobs.ts';
import { inventFacts, inventModel, inventReplica } from '#tests/support/invented-models.ts';

/** The fixtures of the page tests: devices in every state, jobs at every stage, and models. */

export const devices = Array.from({ length: 12 }, (_, n) =>
  inventDevice(
    n,
    n === 5
      ? { state: 'absent', load: null }
      : n === 4
        ? { state: 'draining', drainOrdered: true }
        : n === 9
          ? { state: 'enrolled', os: null, cores: null, memoryBytes: null, slots: null, load: null, lastSeenAt: null }
          : {},
  ),
);

const mixed = (index: number): ShardState =>
  index < 400 ? 'provisional' : index < 414 ? 'voting' : index === 455 ? 'failed' : index < 490 ? 'leased' : 'pending';
export const running = (submittedBy?: string): InventedJob =>
  inventJob({
    submittedBy,
    name: 'render-atlas',
    shards: 640,
    devices,
    shardState: mixed,
    dissent: [37],
    reasons: [{ reason: 'need 24 GB VRAM', shards: 118 }],
  });
export const sealed = (quorum = 2): InventedJob =>
  inventJob({
    name: `sealed-${quorum}`,
    shards: 20,
    quorum,
    devices,
    state: 'done',
    hasMerge: true,
    shardState: () => 'sealed',
    dissent: [3],
  });
export const picture = (): InventedJob =>
  inventJob({
    name: 'picture',
    shards: 6,
    devices,
    view: { kind: 'tiles', width: 150, height: 90, tile: 64 },
    shardState: (i) => (i < 2 ? 'provisional' : 'pending'),
  });
export const models = [
  inventModel('qwen2.5-0.5b-instruct', {
    replicas: [inventReplica('ready')],
  }),
  inventModel('too-large', { fitsOn: [] }),
  inventModel('bge-small', { facts: inventFacts('vectors', false) }),
];
export const usage = [
  {
    tenant: 'physics',
    apiKey: 'k1',
    keyName: 'my-app',
    model: 'qwen2.5-0.5b-instruct',
    requests: 12,
    promptTokens: 3_400,
    completionTokens: 1_200,
  },
  { tenant: 'grid', apiKey: 'audits', keyName: null, model: 'qwen2.5-0.5b-instruct', requests: 1, promptTokens: 300, completionTokens: 0 },
];
export const huge = (): InventedJob =>
  inventJob({
    name: 'huge',
    shards: 1_000_000,
    devices,
    shardState: (i) => (i === 700_321 ? 'failed' : i < 600_000 ? 'provisional' : 'pending'),
  });
