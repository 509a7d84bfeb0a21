import { expect, it } from 'vitest';

import { placementActor } from '#actors/placement/placement.actor.ts';
import type { Services } from '#actors/services.ts';
import { AgentHello } from '#contract/agent/agent-link.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';
import { withSystem } from '#tests/support/actors.ts';
import { logRecord } from '#tests/support/log-record.ts';
import { anybody, session } from '#tests/unit/actors/device/scene.ts';

import { fence, openScene, run } from './scene.ts';

const GIB = 1024 ** 3;
const GPU = { name: 'L4', backend: 'cuda', memoryBytes: 24 * GIB } as const;

it('an agent that reconnects is charged for the GPU on which its attempt runs, not for the one that placement would choose', async () => {
  const agent = await openScene();
  const { job, module } = run(1);
  await agent.events.onMessage({ ...run(1), gpus: [{ index: 1, memoryMiB: 1024 }] });
  const { heldGpus } = AgentHello.parse(agent.hello());

  await withSystem(async (stage) => {
    const store = {
      tenantPolicies: async () => new Map(),
      personLimits: async () => () => ({}),
      unfinishedJobs: async () => [],
      standings: async () => [],
      claim: async () => [],
    };
    const services = { log: logRecord(), epochs: new Map(), store } as unknown as Services;
    const args = { services, jobs: anybody, others: () => new Map() };
    const placement = stage.system.spawn({ id: 'placement', actor: placementActor, restart: 'temporary', args });
    const spec = JobSpec.parse({
      version: 1,
      name: 'j',
      kind: 'wasm',
      module,
      shards: { count: 1 },
      resources: { gpu: { vramMiB: 1024 } },
    });
    placement.open({ id: job, tenant: 'default', submittedBy: 'ann', spec, priority: 0, submittedAt: 0 });
    const has = { kinds: ['wasm' as const], cores: 4, slots: 4, memoryBytes: 16 * GIB, gpus: [GPU, GPU] };
    session(stage, { placement, has, held: [{ fence: fence(1), job, index: 0 }], heldGpus });
    await stage.host.settle();
    const asked = placement.ledgers(undefined, { timeoutMs: 1000 });
    await stage.host.settle();
    expect((await asked)[0]?.gpus.map(({ vramClaimedBytes }) => vramClaimedBytes)).toEqual([0, GIB]);
  });
});
