import { chmod, copyFile, mkdir, readFile, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { describe, expect, it } from 'vitest';

import type { DeviceSummary } from '#contract/api/live.ts';
import { hasPassed } from '#contract/inference/model-trial.ts';
import type { Usage } from '#gateway/dialects/openai/chunks.ts';
import { startTestGrid, untilPresent } from '#tests/faults/grid-under-test.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { NVIDIA_SERVER } from '#tests/support/gpu-golden.ts';
import type { AgentStart, Grid } from '#tests/support/grid.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

/**
 * Tests GPUs from the driver's report to a completion. Two kinds of doubles stand in for cards: a program that imitates NVIDIA's tool and,
 * if CORPGRID_VULKAN names the manifest of a Vulkan driver (Mesa's lavapipe), that driver twice. With the latter the engine really computes
 * on two GPUs. docs/internals/testing.md explains how to run it.
 */
const VULKAN = process.env['CORPGRID_VULKAN'] ?? '';
const MIB = 1024 ** 2;
const ALPHABET = 'abcdefghijklmnopqrstuvwxyz';

async function startMachine(grid: Grid, options: AgentStart): Promise<string> {
  const file = path.join(grid.folder, 'tiny.gguf');
  writeTinyLlama(file, { recite: ALPHABET, ends: true });
  const { device } = await grid.startAgent('workstation', { slots: 0, models: [file], contextSize: 512, sequences: 2, ...options });
  await untilPresent(grid, [device]);
  return device;
}

/** The prompt gives a wrong draft and then right ones. A model that was just loaded tries both, whatever its rows cost. */
async function expectAnswerWithDrafts(grid: Grid): Promise<void> {
  const body = { model: 'tiny', messages: [{ role: 'user', content: `abcX ${ALPHABET}` }], temperature: 0 };
  const { choices, usage } = (await grid.client.post('/v1/chat/completions', body)) as { choices: unknown; usage: Usage };
  expect(choices).toMatchObject([{ message: { content: ALPHABET } }]);
  const { accepted_prediction_tokens: accepted = 0, draft_tokens: proposed } = usage.completion_tokens_details ?? {};
  expect(accepted).toBeGreaterThan(0);
  expect(proposed).toBeGreaterThan(accepted);
}

describe('a machine whose GPUs are turned off', () => {
  it('lists them with their usage and why models do not use them, and serves on its CPU', async () => {
    const grid = await startTestGrid();
    const program = path.join(grid.folder, 'nvidia-smi');
    const reports = `cat <<'END'\n${NVIDIA_SERVER}END`;
    await writeFile(program, `#!/bin/sh\n${reports}\ncase "$*" in *--loop*) while sleep 1; do ${reports}\ndone;; esac\n`);
    await chmod(program, 0o755);
    const systemRoot = path.join(grid.folder, 'machine');
    const device = await startMachine(grid, {
      systemRoot,
      more: ['--gpu', 'off'],
      environment: { PATH: `${grid.folder}:${process.env['PATH']}` },
    });

    await expectAnswerWithDrafts(grid);
    const summary = async (): Promise<DeviceSummary> => JSON.parse((await grid.corpgrid('devices', device, '--json')).stdout);
    await waitUntil('its GPUs were read', async () => (await summary()).gpus.every((gpu) => gpu.usedBytes !== null));
    const { gpus, models } = await summary();
    expect(gpus).toMatchObject([
      {
        name: 'NVIDIA L4',
        memoryBytes: 23_034 * MIB,
        usedBytes: 1_423 * MIB,
        celsius: 45,
        modelBytes: 0,
        unused: expect.stringContaining('--gpu off'),
      },
      { usedBytes: 0, celsius: 38 },
    ]);
    expect(models).toMatchObject([{ name: 'tiny', state: 'ready', gpus: [] }]);
    expect((await grid.corpgrid('devices')).stdout).toContain('2 × NVIDIA L4: 1.39 GiB of 45 GiB');
    expect((await grid.corpgrid('devices', device)).stdout).toMatch(/1 +NVIDIA L4 +580\.95\.05 .*none: .*--gpu off/);
  });
});

describe.skipIf(VULKAN === '')('a machine with two GPUs', () => {
  it('computes on both what neither can hold alone, and on one what it can, with drafts', async () => {
    const grid = await startTestGrid();
    const systemRoot = path.join(grid.folder, 'machine');
    // 600 MiB are free on each, of which the driver takes 512. The estimate for any model is 97 or more, and two thirds of it fit.
    for (const address of ['0000:03:00.0', '0000:04:00.0']) {
      const folder = path.join(systemRoot, 'sys/bus/pci/devices', address);
      await mkdir(folder, { recursive: true });
      const files = {
        class: '0x030000',
        vendor: '0x1002',
        device: '0x744c',
        mem_info_vram_total: 2_048 * MIB,
        mem_info_vram_used: 1_448 * MIB,
      };
      for (const [name, text] of Object.entries(files)) await writeFile(path.join(folder, name), `${text}\n`);
    }
    const environment = await twice(VULKAN, grid.folder);
    const device = await startMachine(grid, { systemRoot, environment, models: [] });
    const file = path.join(grid.folder, 'tiny.gguf');
    expect(await grid.corpgrid('models', 'pull', '--no-trial', file)).toMatchObject({ code: 0 });
    // The driver compiles for minutes on a busy machine, longer than a client waits.
    const load = async (): Promise<void> => {
      expect(await grid.corpgrid('models', 'load', 'tiny')).toMatchObject({ code: 0 });
      const isReady = async (): Promise<boolean> => (await grid.client.device(device)).models[0]?.state === 'ready';
      await waitUntil('the model is loaded', isReady, 280_000);
      // Requests get no drafts while they share their batches with the trial that follows the first load.
      const isTried = async (): Promise<boolean> => {
        const { trial } = await grid.client.model('tiny');
        return hasPassed(trial, 'answer') === true && trial?.isRunning !== true;
      };
      await waitUntil('its trial has ended', isTried, 120_000);
    };

    await load();
    await expectAnswerWithDrafts(grid);
    const lies = async (): Promise<unknown> => (await grid.client.device(device)).models[0]?.gpus;
    expect(await lies()).toEqual([0, 1]);
    const [first, second] = (await grid.client.device(device)).gpus.map((gpu) => gpu.modelBytes);
    expect(first).toBeGreaterThan(0);
    expect(second).toBeGreaterThan(0);

    await grid.corpgrid('models', 'unload', 'tiny');
    await writeFile(path.join(systemRoot, 'sys/bus/pci/devices/0000:04:00.0/mem_info_vram_used'), '0\n');
    await waitUntil('the second model fits', async () => (await grid.client.device(device)).gpus[1]?.usedBytes === 0);
    await load();
    await expectAnswerWithDrafts(grid);
    expect(await lies()).toEqual([1]);
  });
});

/** The variables for two GPUs. The Vulkan loader loads each driver once, so a copy under another name appears as the second. */
async function twice(description: string, folder: string): Promise<Record<string, string>> {
  const icd = JSON.parse(await readFile(description, 'utf8')) as { ICD: { library_path: string } };
  const library = path.join(folder, 'second-driver.so');
  await copyFile(icd.ICD.library_path, library);
  const second = path.join(folder, 'second-driver.json');
  await writeFile(second, JSON.stringify({ ...icd, ICD: { ...icd.ICD, library_path: library } }));
  const drivers = `${description}:${second}`;
  // The copy needs the libraries that are beside the original.
  const LD_LIBRARY_PATH = path.dirname(icd.ICD.library_path);
  return { VK_DRIVER_FILES: drivers, VK_ICD_FILENAMES: drivers, GGML_VK_VISIBLE_DEVICES: '0,1', LD_LIBRARY_PATH };
}
