import { execFileSync } from 'node:child_process';
import { globSync } from 'node:fs';
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { describe, expect, it, onTestFinished } from 'vitest';

import type { ModelReplica } from '#contract/inference/models.ts';
import { MIB } from '#contract/primitives.ts';
import { CACHE_FOLDER, ROOT } from '#runtime/programs/locations.js';
import { startTestGrid, untilPresent } from '#tests/faults/grid-under-test.ts';
import { startEngineMirror } from '#tests/support/engine-mirror.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { writeTinyProjector } from '#tests/support/gguf/tiny-projector.ts';
import { dataUrl, png } from '#tests/support/png.ts';
import type { AgentStart } from '#tests/support/grid.ts';
import { simulatedDesk } from '#tests/support/laptop.ts';
import { newInstallation } from '#tests/support/new-installation.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

const VULKAN = process.env['CORPGRID_VULKAN'] ?? '';
const ALPHABET = 'abcdefghijklmnopqrstuvwxyz';

/** A grid, and a machine without any engine. */
async function scene() {
  const mirror = await startEngineMirror();
  onTestFinished(mirror.close);
  const grid = await startTestGrid({ environment: mirror.environment });
  const file = (name: string): string => path.join(grid.folder, name);
  const { program, environment } = await newInstallation(file('new'));
  const replica = async (): Promise<ModelReplica | undefined> => (await grid.client.models())[0]?.replicas[0];
  return {
    grid,
    file,
    replica,
    install: (engine: string) =>
      execFileSync(process.execPath, [program, 'engines', 'install', engine], { env: { ...process.env, ...environment } }),
    installed: () =>
      globSync('*/{lib,node_modules}', { cwd: file('new/cache/engines') })
        .map((name) => name.replace(/-\w{12}\/.*/, ''))
        .sort(),
    start: async (options: AgentStart) => {
      const own = { slots: 0, threads: 1, contextSize: 512, program, models: [file('tiny.gguf')] };
      const agent = await grid.startAgent('desk', { ...own, ...options, environment: { ...environment, ...options.environment } });
      await untilPresent(grid, [agent.device]);
      return agent;
    },
    /** Returns the notes that were shown meanwhile. */
    load: async (): Promise<string> => {
      const notes = new Set<string | undefined>();
      await grid.client.modelAction('tiny', 'load', {});
      const hasEnded = async (): Promise<boolean> => {
        const { state, placement } = (await replica()) ?? {};
        notes.add(placement?.note);
        return state === 'ready' || state === 'failed';
      };
      await waitUntil('the load has ended', hasEnded, 400_000);
      expect((await replica())?.reason).toBeUndefined();
      return [...notes].join('\n');
    },
    ask: async (content: unknown): Promise<string | undefined> => {
      const body = { model: 'tiny', messages: [{ role: 'user', content }], temperature: 0, max_tokens: 30 };
      return ((await grid.client.post('/v1/chat/completions', body)) as { choices: { message: { content: string } }[] }).choices[0]?.message
        .content;
    },
  };
}

describe('a new agent', () => {
  it('installs a llama-server with vector instructions for a vision model, once its user has left', async () => {
    const { grid, file, start, load, ask, install, installed } = await scene();
    writeTinyLlama(file('tiny.gguf'));
    writeTinyProjector(file('mmproj.gguf'));
    const desk = await simulatedDesk(file('machine'));
    await desk.user('present');
    const { pid } = await start({ ...desk.options, models: [grid.folder] });
    install('cpu');
    await load();
    const images = async () => (await grid.client.models())[0]?.trial?.results.find(({ check }) => check === 'images');
    const modalities = async () => ((await grid.client.get('/v1/models/tiny')) as { input_modalities: string[] }).input_modalities;
    await expect.poll(async () => (await images())?.detail).toContain('is installed when the machine is idle');
    expect((await grid.corpgrid('agent', 'status', '--state', file('desk'))).stdout).toContain('the llama-server engine');
    expect([installed(), await modalities()]).toEqual([['cpu'], ['text']]);
    expect(await ask('Text')).not.toBe('');
    await desk.user('away');
    await waitUntil('it has read an image', async () => (await images())?.works === true, 400_000);
    await expect.poll(modalities).toEqual(['text', 'image']);
    const look = (image: Buffer): Promise<unknown> => ask([{ type: 'image_url', image_url: { url: dataUrl(image) } }]);
    expect(await look(png([255, 0, 0]))).not.toBe(await look(png([0, 90, 255])));
    expect(installed()).toEqual(['cpu', 'llama-server']);
    const server = execFileSync('pgrep', ['-P', String(pid), 'llama-server'], { encoding: 'utf8' }).trim();
    expect(await readFile(`/proc/${server}/maps`, 'utf8')).toMatch(/libggml-cpu-(?!x64|sse42)/);
  });

  it.skipIf(VULKAN === '')('installs Vulkan, steps down until the model fits, and remembers that plan', async () => {
    const { grid, file, start, load, ask, replica, installed } = await scene();
    writeTinyLlama(file('tiny.gguf'), { recite: ALPHABET, ends: true, layers: 16 });
    const card = file('machine/sys/bus/pci/devices/0000:03:00.0');
    await mkdir(card, { recursive: true });
    const facts = { class: '0x030000', vendor: '0x1002', device: '0x744c', mem_info_vram_total: 8_192 * MIB, mem_info_vram_used: 0 };
    for (const [name, text] of Object.entries(facts)) await writeFile(path.join(card, name), `${text}\n`);
    const icd = JSON.parse(await readFile(VULKAN, 'utf8')) as { ICD: { library_path: string } };
    // The cache of all layers is one allocation, and larger than this.
    const defines = [`-DDRIVER="${icd.ICD.library_path}"`, `-DLIMIT=${30 * MIB}`];
    execFileSync('gcc', [
      '-std=c23',
      '-shared',
      '-fPIC',
      ...defines,
      '-o',
      file('small.so'),
      path.join(ROOT, 'tests/support/gpu-doubles/small-vulkan.c'),
    ]);
    await writeFile(file('small.json'), JSON.stringify({ ...icd, ICD: { ...icd.ICD, library_path: file('small.so') } }));
    const environment = {
      VK_DRIVER_FILES: file('small.json'),
      GGML_VK_VISIBLE_DEVICES: '0',
      XDG_CACHE_HOME: path.join(CACHE_FOLDER, 'shaders'),
    };
    const agent = await start({ systemRoot: file('machine'), sequences: 32, dedicated: true, environment });
    expect(installed()).toEqual([]);

    expect(await load()).toContain('installing the vulkan engine');
    expect(await ask('Recite')).toBe(ALPHABET);
    expect((await grid.corpgrid('models')).stdout).toMatch(
      /\(vulkan\): (?!17)\d+ of 17 layers on the GPU; a load with more on the GPU failed/,
    );
    const { placement } = (await replica()) ?? {};
    const failures = (): number => agent.output().split('the engine failed: failed to allocate buffer for kv cache').length - 1;
    const before = failures();
    expect(before).toBeGreaterThan(0);
    await grid.corpgrid('models', 'unload', 'tiny');
    await load();
    expect([(await replica())?.placement, failures()]).toEqual([placement, before]);
  });

  it.each([
    ['cuda-13', '8.9'],
    ['cuda-12', '6.1'],
  ])('installs %s for compute capability %s, after which CUDA lacks only the driver', async (runtime, capability) => {
    const { grid, file, start, load, ask, replica, installed } = await scene();
    writeTinyLlama(file('tiny.gguf'), { recite: ALPHABET, ends: true });
    const card = 'GPU-1, 00000000:01:00.0, NVIDIA card, 580.95.05, 24564, 0, 40, [N/A], 20, 24080';
    await writeFile(file('nvidia-smi'), `#!/bin/sh\ncase "$*" in *compute_cap*) echo 'GPU-1, ${capability}';; *) echo '${card}';; esac\n`, {
      mode: 0o755,
    });
    const { device } = await start({ environment: { PATH: `${grid.folder}:${process.env['PATH']}` } });
    expect(await load()).toMatch(new RegExp(`installing the ${runtime} engine: [\\d.]+ [KM]?i?B received`));
    expect(installed()).toEqual(['cpu', 'cuda', runtime, 'vulkan']);
    expect(await ask('Recite')).toBe(ALPHABET);
    const reason = 'the engine for cuda does not load here: libcuda.so.1: cannot open';
    expect((await replica())?.placement).toMatchObject({ engine: null, note: expect.stringContaining(reason) });
    await expect.poll(async () => (await grid.client.device(device)).gpus[0]?.unused).toContain(reason);

    // Every symbol but the driver's own resolves.
    const binaries = file('new/cache/engines/cuda-*/node_modules/@node-llama-cpp/*/bins/*');
    const LD_LIBRARY_PATH = globSync([file('new/cache/engines/*/lib'), binaries]).join(':');
    const library = globSync(path.join(binaries, runtime === 'cuda-12' ? 'fallback' : '', 'libggml-cuda.so'));
    const linked = execFileSync('ldd', ['-r', ...library], { env: { ...process.env, LD_LIBRARY_PATH }, encoding: 'utf8' });
    expect(linked.match(/\S+ => not found|undefined symbol: (?!cu[A-Z])\w+/g)).toEqual(['libcuda.so.1 => not found']);
  });
});
