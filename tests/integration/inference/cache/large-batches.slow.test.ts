import { mkdir, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';

import { opinionFromGaps } from '#actors/audit/judgement.ts';
import { readGgufHeader } from '#agent/inference/gguf-header.ts';
import { largeBatchesOf } from '#contract/gguf/memory-estimate.ts';
import { MIB } from '#contract/primitives.ts';
import { startTestGrid, untilPresent } from '#tests/faults/grid-under-test.ts';
import { writeChatModel } from '#tests/support/gguf/chat-models.ts';
import { randomFrom } from '#tests/support/gguf/random-weights.ts';
import { spell } from '#tests/support/gguf/tiny-vocabulary.ts';
import { smallVocabulary, writeWithVocabulary } from '#tests/support/gguf/vocabularies.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { draftingEngine } from '../drafts/drafting-engine.ts';

/** Mesa's software driver stands in for a GPU; see docs/internals/testing.md. */
const VULKAN = process.env['CORPGRID_VULKAN'] ?? '';
/** With this driver's emulated matrix cores, llama.cpp gets a wrong product for a matrix of two rows, which the tiny hybrid has. */
const environment = { VK_DRIVER_FILES: VULKAN, VK_ICD_FILENAMES: VULKAN, GGML_VK_VISIBLE_DEVICES: '0', GGML_VK_DISABLE_COOPMAT: '1' };
const LETTERS = spell('abcdefghijklmnopqrstuvwxyz');

describe.skipIf(VULKAN === '')('large batches on a GPU', () => {
  beforeAll(() => Object.entries(environment).forEach(([name, value]) => vi.stubEnv(name, value)));
  afterAll(() => void vi.unstubAllEnvs());

  it.each(['dense', 'hybrid'] as const)('an audit in small batches confirms the reply, and exposes another prompt (%s)', async (kind) => {
    const rows: number[] = [];
    const { complete, audit, loaded } = await draftingEngine({
      write: (file) => writeChatModel(file, kind),
      contextSize: 2_560,
      sequences: 1,
      device: { gpu: 'vulkan', batchSize: 1_024 },
      change: (model) => ({
        openSequence() {
          const sequence = model.openSequence();
          const append = sequence.append.bind(sequence);
          sequence.append = (tokens) => append(tokens).then(() => void rows.push(tokens.length));
          return sequence;
        },
      }),
    });
    expect(loaded.model.gpuLayers).toBeGreaterThan(0);
    const random = randomFrom(1);
    const prompt = Array.from({ length: 2_100 }, () => LETTERS[Math.floor(random() * LETTERS.length)] ?? 0);
    const logitBias = [...loaded.model.iterateAllTokens()]
      .filter((id) => loaded.model.isEogToken(id))
      .map((token) => ({ token, bias: -100 }));
    const sampling = { maxTokens: 96, temperature: 2, topP: 1, seed: 1, stop: [], logitBias };
    const request = { prompt, sampling };

    const { ids: tokens, end } = await complete(request, false, true);
    expect(Math.max(...rows.splice(0))).toBe(1_024);
    const likelihoods = end.outcome === 'length' ? end.proof?.likelihoods : undefined;
    // A hybrid model signs no likelihoods, so its audit has only the tokens.
    expect([end.outcome, likelihoods !== undefined]).toEqual(['length', kind === 'dense']);
    async function opinionWith(read: number[]) {
      const gaps = await audit({
        kind: 'audit',
        textFrom: 0,
        request: { ...request, prompt: read },
        tokens,
        outcome: 'length',
        likelihoods,
      });
      return opinionFromGaps(gaps, tokens.length + 1, { signed: undefined, computed: undefined });
    }
    expect(await opinionWith(prompt)).toEqual({ right: true, why: expect.any(String) });
    expect(Math.max(...rows)).toBe(256);
    // This prompt lacks the tokens of the three batches that grew to the largest.
    expect(await opinionWith(prompt.slice(256 + 512 + 1_024))).toMatchObject({ right: false });
  });

  it('take memory only if the ledger has granted it, and no more than that', async () => {
    const grid = await startTestGrid();
    const file = path.join(grid.folder, 'wide.gguf');
    const words = Array.from({ length: 8_000 }, (_, n) => `w${n}`);
    writeWithVocabulary(file, smallVocabulary('llama', words));
    const systemRoot = path.join(grid.folder, 'machine');
    const card = path.join(systemRoot, 'sys/bus/pci/devices/0000:03:00.0');
    await mkdir(card, { recursive: true });
    const files = {
      class: '0x030000',
      vendor: '0x1002',
      device: '0x744c',
      mem_info_vram_total: 2_048 * MIB,
      mem_info_vram_used: 1_380 * MIB,
    };
    for (const [name, text] of Object.entries(files)) await writeFile(path.join(card, name), `${text}\n`);
    const { device } = await grid.startAgent('card', {
      slots: 0,
      models: [file],
      contextSize: 2_048,
      sequences: 1,
      systemRoot,
      environment,
    });
    await untilPresent(grid, [device]);
    async function loadedBytes(): Promise<number> {
      await grid.client.modelAction('wide', 'load', {});
      await waitUntil('the model is loaded', async () => (await grid.client.device(device)).models[0]?.state === 'ready', 280_000);
      const { models, gpus } = await grid.client.device(device);
      expect(models[0]?.gpus).toEqual([0]);
      return gpus[0]?.modelBytes ?? 0;
    }

    // The driver itself reports gigabytes as free.
    const usualBytes = await loadedBytes();
    await grid.corpgrid('models', 'unload', 'wide');
    await writeFile(path.join(card, 'mem_info_vram_used'), '0\n');
    await waitUntil('the GPU is free', async () => (await grid.client.device(device)).gpus[0]?.usedBytes === 0);
    const share = ((await loadedBytes()) - usualBytes) / (largeBatchesOf(readGgufHeader(file), 2_048)[0]?.bytes ?? 0);
    expect(share).toBeGreaterThan(0.5);
    expect(share).toBeLessThanOrEqual(1);
  });
});
