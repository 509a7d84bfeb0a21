import { expect, it } from 'vitest';

import { createExecutor, JOB_KINDS } from '#agent/drivers/executor-by-kind.ts';
import { bareProcess } from '#agent/sandbox/sandbox.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';

const host = virtualHost(1);
const gpus = { devices: [], environment: {} };
const shut = { ...bareProcess, takesPrograms: true };

it.each([
  ['all that runs there', { sandbox: shut, wanted: JOB_KINDS, gpus }, ['wasm', 'process', 'kernel']],
  ['no programs where nothing shuts them in', { sandbox: bareProcess, wanted: JOB_KINDS, gpus: null }, ['wasm']],
  ['only what its owner lets it', { sandbox: shut, wanted: ['process' as const], gpus }, ['process']],
])('a machine takes %s', async (_what, { sandbox, ...taken }, kinds) => {
  expect(createExecutor({ host, sandbox }, taken).kinds).toEqual(kinds);
});

it('a machine refuses what it does not take, whoever sends it', async () => {
  const executor = createExecutor({ host, sandbox: shut }, { wanted: ['wasm'], gpus: null });
  const request = { modulePath: '/x', inputPath: '/x', outputPath: '/x', args: [], signal: new AbortController().signal };
  const result = await executor.run({ ...request, kind: 'process', limits: { memoryMiB: 1, timeoutSeconds: 1, outputMiB: 1 } });
  expect(result).toMatchObject({ ok: false, reason: 'this machine takes no jobs of the kind process' });
});
