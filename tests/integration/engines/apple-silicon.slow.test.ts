import { execFileSync } from 'node:child_process';
import { writeFile } from 'node:fs/promises';
import path from 'node:path';

import { expect, it } from 'vitest';

import { ROOT } from '#runtime/programs/locations.js';
import { newInstallation } from '#tests/support/new-installation.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

/** The clone's packages stand in for the download. */
const FIRST_START = `
  import { mkdirSync, symlinkSync } from 'node:fs';
  import { getLlama } from 'node-llama-cpp';
  import { droppedPackages, engineFiles, engineFolder } from '#agent/engines/engines.ts';
  import { planGpus } from '#agent/inference/gpu-plan.ts';
  import { installingTrial } from '#agent/inference/llama-cpp/engine-trial.ts';
  import { ModelEngines } from '#agent/models/model-engines.ts';
  import { runTrialModel, writeTrialModel } from '#bin/doctor/trial-model.ts';

  const gpus = [{ name: 'Apple M2', backend: 'metal', memoryBytes: 0 }];
  const plan = await planGpus(gpus, { selection: 'auto', environment: {}, tryEngine: installingTrial(gpus) });
  async function need(name) {
    for (const folder of droppedPackages(name)) mkdirSync(engineFolder(name) + '/' + folder, { recursive: true });
    symlinkSync(process.cwd() + '/node_modules/node-llama-cpp', engineFiles(name) + '/node-llama-cpp');
  }
  const ready = await new ModelEngines({ plan, selection: 'auto', installs: { need } }).builtIn([], new AbortController());
  await writeTrialModel('model.gguf');
  const run = (engine) => runTrialModel(process.cwd() + '/model.gguf', { engine, gpus: [], visible: {} });
  const refusal = await getLlama({ gpu: false, build: 'never' }).catch((error) => error.constructor.name);
  console.log(JSON.stringify({ advertised: plan.uses, tried: ready.plan.uses, refusal, runs: [await run(false), await run('metal')] }));`;

it.runIf(process.platform === 'linux')('a new Mac loads models with the only binary that the library has for it', async () => {
  const cwd = await temporaryFolder('mac');
  const { environment: env } = await newInstallation(cwd);
  const node = path.join(cwd, 'node');
  const variables = `MAC_NODE='${node}' MAC_BINS='${cwd}/bins' NODE_OPTIONS='--import ${ROOT}/tests/support/gpu-doubles/as-apple-silicon.ts'`;
  await writeFile(node, `#!/bin/sh\n${variables} exec '${process.execPath}' "$@"\n`, { mode: 0o755 });
  await writeFile(path.join(cwd, 'start.js'), FIRST_START);
  expect(JSON.parse(execFileSync(node, ['start.js'], { cwd, env, encoding: 'utf8', timeout: 120_000 }))).toMatchObject({
    advertised: ['metal'],
    tried: [{ reason: expect.stringContaining('it sees no GPU') }],
    refusal: 'NoBinaryFoundError',
    runs: [{ state: 'ok' }, { state: 'ok' }],
  });
});
