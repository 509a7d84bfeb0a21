import { randomUUID } from 'node:crypto';
import { globSync, statSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import path from 'node:path';

import { expect, it } from 'vitest';

import { JobSpec } from '#contract/jobs/job-spec.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { newKey } from '#tests/integration/gateway/visitors.ts';
import { untilOver } from '#tests/support/fault-job.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { laptop } from '#tests/support/laptop.ts';
import { childrenOf, stateOf } from '#tests/support/process-list.ts';
import { runModule } from '#tests/support/run-module.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { startTestGrid, untilPresent } from './grid-under-test.ts';

const FILE = path.resolve('examples/long-walk/long-walk.wasm');
/** Seven seconds on an idle machine, which leaves time to unplug it. Even on a busy one, a step ends in time for the checkpoint. */
const ARGS = ['40000', '80000', '7'];

it.runIf(process.platform === 'linux')(
  'a shard is suspended with a checkpoint while its machine is unplugged, and then resumes',

  async () => {
    const grid = await startTestGrid({ logLevel: 'info' });
    const { systemRoot, plug } = await laptop(path.join(grid.folder, 'machine'));
    const agent = await grid.startAgent('laptop', { systemRoot });
    await untilPresent(grid, [agent.device]);

    const bytes = await readFile(FILE);
    const module = { sha256: sha256Hex(bytes), size: bytes.length };
    await grid.client.upload(module, { file: FILE });
    const limits = { memoryMiB: 1, timeoutSeconds: 300, outputMiB: 1 };
    const walk = { name: 'walk', kind: 'wasm', module, args: ARGS, shards: { count: 1 }, checkpoint: { everySeconds: 3_600 }, limits };
    const { id } = await grid.client.submit({ id: randomUUID(), spec: JobSpec.parse({ version: 1, ...walk, quorum: 1 }) });
    const attempt = (): string => childrenOf(agent.pid).map(stateOf).join();
    await waitUntil('it runs', () => attempt() !== '');

    // The output file exists before the runner has started, which can take longer than the time for a last checkpoint.
    const hasOutput = (): boolean => globSync(path.join(grid.folder, 'laptop/work/**/*output')).some((file) => statSync(file).size > 0);
    await waitUntil('its module runs', hasOutput);
    await plug(0);
    await waitUntil('the process is suspended', () => attempt().includes('T'));
    await waitUntil('its checkpoint is stored', () => grid.coordinator.output().includes('checkpoint kept'));
    await plug(1);
    expect((await untilOver(grid.client, id)).state).toBe('done');
    expect(Buffer.from(await (await grid.client.output(id, 0)).arrayBuffer()).equals(runModule(bytes, ARGS).output)).toBe(true);
    expect((await grid.client.shard(id, 0)).attempts).toHaveLength(1);
  },
);

it.runIf(process.platform === 'linux')('a completion leaves a machine that is unplugged, and the model is unloaded', async () => {
  const grid = await startTestGrid({ logLevel: 'info' });
  const file = path.join(grid.folder, 'tiny.gguf');
  writeTinyLlama(file, { contextLength: 8_192 });
  const machines = new Map<string, { readonly pid: number; readonly plug: (into: 0 | 1) => Promise<void> }>();
  for (const name of ['a', 'b']) {
    const { systemRoot, plug } = await laptop(path.join(grid.folder, `machine-${name}`));
    const { device, pid } = await grid.startAgent(name, { slots: 0, models: [file], contextSize: 8_192, systemRoot });
    machines.set(device, { pid, plug });
    await untilPresent(grid, [device]);
    expect(await grid.corpgrid('models', 'load', 'tiny', '--device', device)).toMatchObject({ code: 0 });
  }
  const ready = async (): Promise<number> => JSON.stringify(await grid.client.get('/api/models')).split('"ready"').length - 1;
  await waitUntil('both devices have the model', async () => (await ready()) === 2);
  const { key } = await newKey(grid, 'writers');
  const response = await fetch(`${grid.url}/v1/completions`, {
    method: 'POST',
    headers: { authorization: `Bearer ${key}`, 'content-type': 'application/json' },
    body: JSON.stringify({ model: 'tiny', prompt: 'Tell me about a lighthouse.', max_tokens: 6_000, seed: 11, stream: true }),
  });
  const text = response.text();
  const first = machines.get(response.headers.get('x-corpgrid-device') ?? '');
  await first?.plug(0);
  await waitUntil('it moves', () => grid.coordinator.output().includes('generation moves'));
  await waitUntil('its model is unloaded', () => first !== undefined && childrenOf(first.pid).length === 0);
  expect(await text).toContain('data: [DONE]');
});
