import { utimesSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { expect, it } from 'vitest';

import type { StartEngine } from '#agent/inference/engine.ts';
import type { InferenceHostOptions } from '#agent/inference/host-options.ts';
import { createInferenceHost, type InferenceHost } from '#agent/inference/inference-host.ts';
import { inspectFile } from '#agent/inference/model-file.ts';
import { realHost } from '#runtime/host.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { logRecord } from '#tests/support/log-record.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

/** Loads whatever it is given. */
const willing: StartEngine = (events) => ({
  pid: undefined,
  send({ type }) {
    if (type === 'load') events.onMessage({ type: 'loaded', memoryBytes: 1, contextSize: 64 });
    if (type === 'unload') queueMicrotask(() => events.onExit('it was told to'));
  },
  kill: () => events.onExit('it was killed'),
});

async function modelWith(more: Partial<InferenceHostOptions>): Promise<{ model: InferenceHost; states: string[] }> {
  const modelPath = path.join(await temporaryFolder('reload'), 'tiny.gguf');
  writeTinyLlama(modelPath);
  const states: string[] = [];
  const model = createInferenceHost({
    host: realHost(),
    name: 'tiny',
    modelPath,
    contextSize: 64,
    sequences: 1,
    log: logRecord(),
    onState: (state) => void states.push(state),
    engine: willing,
    ...more,
  });
  return { model, states };
}

it('a model can be loaded again after its adapter file was replaced by an identical one', async () => {
  const adapter = path.join(await temporaryFolder('adapter'), 'adapter.gguf');
  writeFileSync(adapter, 'adapter');
  const { model } = await modelWith({ adapter: { file: await inspectFile(adapter), scale: 1 } });
  await model.load();
  await model.unload();
  utimesSync(adapter, 5, 5);
  await model.load();
  expect(model.ready).toBe(true);
  await model.unload();
});

it.each([
  ['cuda', false, 5],
  ['metal', true, 1],
])('an engine on %s learns that the machine is dedicated (%s), and may take %i GiB besides the model', async (engine, isDedicated, gib) => {
  const sent: unknown[] = [];
  const recording: StartEngine = (events) => ({
    ...willing(events),
    send: (message) => sent.push(message) && willing(events).send(message),
  });
  const { model } = await modelWith({ isDedicated, engine: recording });
  await model.load({ engine, gpus: [0], visible: {} });
  expect(sent[0]).toMatchObject({ type: 'load', options: { isDedicated, overheadBytes: gib * 2 ** 30 } });
  await model.unload();
});

it('a load fails if the system has no memory to start its process', async () => {
  const { model, states } = await modelWith({
    engine() {
      throw new Error('spawn ENOMEM');
    },
  });
  await expect(model.load()).rejects.toThrow('ENOMEM');
  expect([states, model.absent]).toEqual([['loading', 'failed'], true]);
});
