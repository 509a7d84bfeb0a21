import path from 'node:path';

import { afterAll, beforeAll, describe, expect, it } from 'vitest';

import { hostEnvironment } from '#agent/inference/host-environment.ts';
import { LIMITS } from '#agent/inference/host-options.ts';
import { forkHost } from '#agent/inference/llama-cpp/forked-host.ts';
import { llamaServer } from '#agent/inference/llama-server/llama-server.ts';
import { inspectModelFile } from '#agent/inference/model-file.ts';
import { upstream } from '#agent/inference/upstream/upstream.ts';
import { realHost } from '#runtime/host.ts';
import { endWithoutLeak, untilPresent } from '#tests/faults/grid-under-test.ts';
import { newKey } from '#tests/integration/gateway/visitors.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { LLAMA_SERVER } from '#tests/support/llama-server.ts';
import { pidOf } from '#tests/support/process-list.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

import { engineContract, type EngineOnTrial } from './engine-contract.ts';
import { modelOnTrial } from './model-on-trial.ts';

const CONTEXT = 1024;
const LOAD = { contextSize: CONTEXT, sequences: 2, threads: 1, gpu: false, overheadBytes: LIMITS.overheadBytes } as const;

async function tinyFile(): Promise<string> {
  const file = path.join(await temporaryFolder('engine'), 'tiny.gguf');
  writeTinyLlama(file);
  return file;
}

describe('the built-in engine', () => {
  engineContract(async (): Promise<EngineOnTrial> => {
    const modelPath = await tinyFile();
    return { start: (events) => forkHost(hostEnvironment(process.env), events), load: { ...LOAD, modelPath }, tokens: true };
  });
});

const program = LLAMA_SERVER;
// Its protocol is also tested without it, against recorded responses.
if (program !== undefined) {
  describe('a llama-server', () => {
    it('generates with a quantized cache', async () => {
      const modelPath = path.join(await temporaryFolder('engine'), 'wide.gguf');
      writeTinyLlama(modelPath, { wideHeads: true });
      const engine = llamaServer({ host: realHost(), program, file: await inspectModelFile(modelPath), isDedicated: true });
      const { model, generate } = await modelOnTrial(modelPath, { engine, kvCache: 'q8_0' });
      await model.load();
      expect(await generate('Hello').ended).toMatchObject({ outcome: 'length', completionTokens: 40 });
    });

    engineContract(async (): Promise<EngineOnTrial> => {
      const modelPath = await tinyFile();
      const file = await inspectModelFile(modelPath);
      const start = llamaServer({ host: realHost(), program, file });
      return { start, load: { ...LOAD, modelPath }, tokens: true };
    });

    it('that freezes is abandoned long before the engine timeout', async () => {
      const modelPath = await tinyFile();
      const engine = llamaServer({ host: realHost(), program, file: await inspectModelFile(modelPath) });
      // Longer than the allowed time between two keep-alives.
      const { model, generate } = await modelOnTrial(modelPath, { engine, limits: { frozenMs: 7_000, silenceMs: 600_000 } });
      await model.load();
      process.kill(pidOf(model), 'SIGSTOP');
      expect(await generate('a').ended).toMatchObject({ outcome: 'failed', code: 'HOST_SILENT', retryable: true });
    });
  });
}

describe('an upstream: another grid', () => {
  let grid: Grid;
  let key: string;

  beforeAll(async () => {
    grid = await startGrid();
    const file = path.join(grid.folder, 'tiny.gguf');
    writeTinyLlama(file);
    const { device } = await grid.startAgent('only', { slots: 0, models: [file], contextSize: CONTEXT, sequences: 2 });
    await untilPresent(grid, [device]);
    ({ key } = await newKey(grid, 'another-grid'));
  });
  afterAll(() => endWithoutLeak(grid));

  engineContract(async (): Promise<EngineOnTrial> => {
    const start = upstream({ host: realHost(), url: `${grid.url}/v1`, key, model: 'tiny' });
    return { start, load: { ...LOAD, modelPath: '' }, tokens: false };
  });
});
