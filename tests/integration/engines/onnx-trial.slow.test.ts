import { cp, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { beforeAll, expect, it } from 'vitest';

import { installEngine } from '#agent/engines/install-engine.ts';
import { tryGraph } from '#agent/inference/onnx/onnx-trial.ts';
import { findSandbox } from '#agent/sandbox/find-sandbox.ts';
import { bareProcess, type Sandbox } from '#agent/sandbox/sandbox.ts';
import { save } from '#bin/conversion/conversion.ts';
import { ONNX_FILES } from '#contract/gguf/gguf-onnx.ts';
import { MIB } from '#contract/primitives.ts';
import { packOnnx } from '#sdk/safetensors/onnx.ts';
import { hubFolder } from '#tests/support/hub-models.ts';
import { MINILM, onnxGraph } from '#tests/support/onnx-models.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

let confined: Sandbox;

beforeAll(async () => {
  await installEngine('onnx');
  ({ sandbox: confined } = await findSandbox());
  expect(confined.grade).not.toBe('weak');
}, 600_000);

async function trial(sandbox: Sandbox, limits = {}, graph?: string): Promise<string | null> {
  const folder = await temporaryFolder('graph');
  await cp(await hubFolder(MINILM), folder, { recursive: true, filter: (name) => !name.endsWith('.safetensors') });
  await cp(await onnxGraph(MINILM), path.join(folder, ONNX_FILES.graph));
  if (graph !== undefined) await writeFile(path.join(folder, ONNX_FILES.graph), graph);
  const file = await save(await packOnnx(folder), folder);
  return tryGraph(sandbox, { file, contextSize: 256, memoryBytes: 1_024 * MIB, cpuSeconds: 60, ...limits });
}

it('accepts a good graph, and explains a damaged one', async () => {
  expect(await trial(confined)).toBeNull();
  expect(await trial(confined, {}, 'no graph')).toMatch(/protobuf/i);
}, 600_000);

it.each([true, false])('ends a trial at its limits (sandbox: %s)', { timeout: 600_000 }, async (isConfined) => {
  const sandbox = isConfined ? confined : bareProcess;
  expect(await trial(sandbox, { memoryBytes: MIB })).toContain('more than 1 MiB of memory');
  expect(await trial(sandbox, { cpuSeconds: 0 })).toContain('more than 0 s of CPU time');
});

it('blames the graph for a crash, and the machine for a kill', async () => {
  const endedBy = (signal: NodeJS.Signals): Sandbox => ({
    ...bareProcess,
    spawn(program) {
      const child = bareProcess.spawn(program);
      child.kill(signal);
      return child;
    },
  });
  expect(await trial(endedBy('SIGABRT'))).toContain('ended with SIGABRT');
  await expect(trial(endedBy('SIGKILL'))).rejects.toMatchObject({ code: 'MODEL_FAILED' });
}, 600_000);
