import { execFile } from 'node:child_process';
import { symlinkSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';

import { expect, it, onTestFinished } from 'vitest';

import { CACHE_FOLDER, ROOT } from '#runtime/programs/locations.js';
import { startTestGrid } from '#tests/faults/grid-under-test.ts';
import { addCompiledModules } from '#tests/support/fixtures.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { mustRun, untilServing } from '#tests/support/split-grid.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';
import { createMachine, createToken, untilJoined } from '#tests/support/test-machine.ts';

const PACKAGES = path.join(ROOT, 'node_modules');
const RECITED = ' one two three four';

/** Runs in the compiled tree. The clone's packages stand in for the installed engine. */
const COMPLETE = `
  import { mkdirSync, symlinkSync } from 'node:fs';
  import { engineFolder } from '#agent/engines/engines.js';
  import { createStage } from '#agent/inference/stages/stage.js';
  import { findSandbox } from '#agent/sandbox/find-sandbox.js';
  import { realHost } from '#runtime/host.js';

  const [path, packages] = process.argv.slice(2);
  mkdirSync(engineFolder('cpu'), { recursive: true });
  symlinkSync(packages, engineFolder('cpu') + '/node_modules');
  const { model } = createStage({
    host: realHost(), slice: { path, layers: { from: 0, to: 2 }, modelLayers: 2 }, sandbox: (await findSandbox()).sandbox, name: 'tiny',
    contextSize: 256, sequences: 1, threads: 1, isDedicated: true, log: { info() {}, warn: console.error }, onState() {},
  });
  await model.load();
  const request = { prompt: [300], sampling: { maxTokens: 3, temperature: 0, topP: 1, seed: 1, stop: [] } };
  const generation = crypto.randomUUID();
  console.log(JSON.stringify(await new Promise((ended) => model.generate({ generation, request }, { tokens() {}, ended }))));
  await model.unload();`;

/** Lays out the npm package in a folder, and returns its `dist`. */
async function install(folder: string): Promise<string> {
  const installed = path.join(folder, 'node_modules', 'corpgrid');
  await addCompiledModules(path.join(installed, 'dist'));
  symlinkSync(PACKAGES, path.join(installed, 'node_modules'));
  return path.join(installed, 'dist');
}

it('a coordinator that runs from the compiled npm package serves agents that run a command and a split model', async () => {
  const program = path.join(await install(await temporaryFolder('installed')), 'bin', 'corpgrid.js');
  const grid = await startTestGrid({ program, environment: { CORPGRID_TLS: 'auto', CORPGRID_CACHE_DIR: CACHE_FOLDER } });
  const names = ['first', 'second'];
  for (const name of names) {
    const machine = createMachine();
    onTestFinished(() => machine.end());
    await untilJoined(grid, name, machine.start(`${(await createToken(grid)).join} --no-service --name ${name} --dedicated --threads 1`));
  }
  expect(await grid.corpgrid('run', '--no-workdir', '--', 'echo', 'hello')).toMatchObject({ code: 0, stdout: 'hello\n' });

  // Both machines install the engine through the coordinator, which needs the npm registry unless it has the packages in its cache.
  const model = path.join(grid.folder, 'tiny.gguf');
  writeTinyLlama(model, { recite: RECITED, ends: true });
  await mustRun(grid, 'models', 'pull', '--no-trial', model);
  await untilServing(grid, 'tiny', names);
  expect(await mustRun(grid, 'models', 'load', 'tiny', '--split', '2')).toContain('tiny is split over 2 devices');
  expect(await grid.client.post('/v1/completions', { model: 'tiny', prompt: 'Count:\n', temperature: 0, max_tokens: 50 })).toMatchObject({
    choices: [{ text: RECITED, finish_reason: 'stop' }],
  });
});

it('a stage of the npm package finds its dependencies, which are outside dist/', async () => {
  const folder = await temporaryFolder('stage-package');
  const [model, script] = [path.join(folder, 'tiny.gguf'), path.join(await install(folder), 'complete.js')];
  writeTinyLlama(model, { layers: 2 });
  writeFileSync(script, COMPLETE);

  const env = { PATH: process.env['PATH'], CORPGRID_CACHE_DIR: path.join(folder, 'cache') };
  const { stdout, stderr } = await promisify(execFile)(process.execPath, [script, model, PACKAGES], { env });
  expect(JSON.parse(stdout), stdout + stderr).toMatchObject({ outcome: 'length', completionTokens: 3 });
});
