import type { AttemptSpec } from '#contract/agent/agent-link.ts';

/** A command without input, as the grid sends it, with the test's overrides. */
export function attemptCommand(about: Pick<AttemptSpec, 'module'> & Partial<AttemptSpec>): AttemptSpec {
  return {
    type: 'run',
    partition: 3,
    fence: { epoch: 1, seq: 1 },
    job: '6b5d3f0a-8f5e-4b0e-9f3e-2b1d6c7a8e90',
    shard: 0,
    kind: 'wasm',
    args: [],
    input: [],
    framed: false,
    inputDigest: 'b'.repeat(64),
    limits: { memoryMiB: 1, timeoutSeconds: 1, outputMiB: 1 },
    terms: { scope: { tenant: 'default' }, cacheSeconds: 86_400 },
    through: [],
    about: { name: 'test', tenant: 'default', submittedBy: 'admin', cores: 1, memoryMiB: 1 },
    ...about,
  };
}
