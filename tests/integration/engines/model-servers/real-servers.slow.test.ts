import { chmod, cp, mkdir, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';

import { type Desktop, startDesktop } from '#tests/support/desktop.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { hubFolder, hubModel, SMOL } from '#tests/support/hub-models.ts';
import { runCorpgrid } from '#tests/support/run-corpgrid.ts';

import { type ServedModel, servedModel } from './served-model.ts';

/** Two servers from conda-forge with a trained model, on a desktop with one imitated GPU. The tests continue one another. */

vi.setConfig({ testTimeout: 900_000 });

const SERVERS = {
  llama: { conda: 'llama.cpp=9222=cpu*', input: 'smol.gguf', command: 'llama-server -m smol.gguf --port 8000 -c 4096 -t 1 --ignore-eos' },
  transformers: {
    conda: 'python=3.12,pytorch-cpu=2.13.0,transformers=5.17.0,accelerate,fastapi,uvicorn,openai,rich,requests,pillow',
    input: 'smol',
    command: 'transformers serve smol --port 8000 --device cpu --dtype float32',
  },
};
const GPU = {
  'usr/local/nvidia/bin/nvidia-smi': `#!/bin/sh\necho 'GPU-a, 00000000:17:00.0, Tesla T4, 580.1, 15360, 1, 30'`,
  'usr/local/nvidia/lib64/libcuda.so.1': '',
  'proc/driver/nvidia/gpus/0000:17:00.0/information': 'Device Minor: 0',
  'dev/nvidia0': '',
  'dev/nvidiactl': '',
};
const QUESTION = 'What is the capital of France?';

let grid: Grid;
let desk: Desktop;
beforeAll(async () => {
  grid = await startGrid();
  for (const [name, text] of Object.entries(GPU)) {
    const file = path.join(grid.folder, 'desk-system', name);
    await mkdir(path.dirname(file), { recursive: true });
    await writeFile(file, text);
    await chmod(file, 0o777);
  }
  desk = await startDesktop(grid, 'desk', { slots: 2 });
  expect(await grid.corpgrid('builders', 'add', desk.agent.device)).toMatchObject({ code: 0 });
  await cp(await hubModel(SMOL, 'Q8_0'), path.join(grid.folder, 'smol.gguf'));
  await cp(await hubFolder(SMOL), path.join(grid.folder, 'smol'), { recursive: true });
}, 900_000);
afterAll(() => grid.end());

async function serve(name: keyof typeof SERVERS, ...flags: string[]): Promise<ServedModel> {
  const { conda, input, command } = SERVERS[name];
  const model = servedModel(grid, name);
  const script = `while [ -e ~/slow ]; do sleep 0.1; done; echo >> ~/starts; echo $$ > ~/pid; exec ${command}`;
  await model.serve(grid.folder, '--gpus', '1', '--conda', conda, '--input', input, ...flags, '--', 'sh', '-c', script);
  return model;
}

describe.each(['llama', 'transformers'] as const)('%s', (name) => {
  let model: ServedModel;

  it('is built, starts, and stops when it is idle', async () => {
    model = await serve(name, '--idle-timeout', '5s');
    const { code, stderr } = await grid.corpgrid('models', 'load', name, '--wait');
    expect(code, stderr).toBe(0);
    await model.untilNoJob();
    expect(await model.report()).toMatchObject({ state: 'stopped' });
  });

  it('starts once for twenty requests, without another build', async () => {
    const builds = async () => (await grid.client.environments()).map(({ job }) => job);
    const built = await builds();
    await serve(name);
    for (const reply of await Promise.all(Array.from({ length: 20 }, () => model.ask(QUESTION)))) expect(reply).toContain('Paris');
    expect((await model.report())?.jobs?.filter(({ state }) => state !== 'waiting')).toHaveLength(1);
    expect(await model.exec('cat ~/starts')).toBe('\n');
    expect(await builds()).toEqual(built);
  });

  it('ends a reply with an error when it crashes, and lets the next request wait for a slow start', async () => {
    const rest = await model.begin('Write a very long story about a dragon, in twenty chapters.');
    await grid.corpgrid('exec', await model.job(), '--', 'sh', '-c', 'touch ~/slow; kill -9 $(cat ~/pid)');
    await expect(rest()).rejects.toThrow(/cannot continue/);
    const reply = model.ask(QUESTION);
    await model.until('starting');
    await vi.waitFor(() => model.exec('rm ~/slow'), 60_000);
    expect(await reply).toContain('Paris');
  });

  it('leaves the machine when its user returns', async () => {
    await desk.user('present');
    await model.untilNoJob();
    await desk.user('away');
    expect(await model.report()).toMatchObject({ state: 'stopped' });
  });
});

it('answers the OpenAI client in another tenant’s job, which has all slots before the server starts', async () => {
  const { key } = await grid.client.createKey({ name: 'sales', tenant: 'sales', role: 'submitter' });
  const script = `
import openai
client = openai.OpenAI(max_retries=0)
for _ in range(2):
    reply = client.chat.completions.create(model="llama", messages=[dict(role="user", content="${QUESTION}")], max_tokens=8, temperature=0)
    print(repr(reply.choices[0].message.content))`;
  const args = ['run', '--no-workdir', '--grid-models', '--array', '1-4', '--pip', 'openai', '--', 'python', '-c', script];
  const { code, stdout, stderr } = await runCorpgrid(args, { CORPGRID_URL: grid.url, CORPGRID_KEY: key });
  // A reply may name the city twice.
  expect([code, stdout.trimEnd().split('\n')], stderr).toEqual([0, Array(8).fill(expect.stringContaining('Paris'))]);
});

it('fails a job that holds the GPU of the server that it calls, and names the cause', async () => {
  const { code, stdout, stderr } = await servedModel(grid, 'llama').askFromJob(QUESTION, '--gpus', '1', '--retries', '1');
  expect(code).not.toBe(0);
  expect(stdout + stderr).toContain('hold the GPU or memory that the server needs');
});

it('two servers take turns on one GPU', async () => {
  const [llama, transformers] = [servedModel(grid, 'llama'), servedModel(grid, 'transformers')];
  await grid.client.modelAction('llama', 'load');
  await llama.until('ready');
  for (const [wanted, other] of [
    [transformers, llama],
    [llama, transformers],
  ] as const) {
    expect(await wanted.ask(QUESTION)).toContain('Paris');
    expect(await wanted.exec('ls /dev/nvidia0')).toContain('nvidia0');
    await other.untilNoJob();
  }
});
