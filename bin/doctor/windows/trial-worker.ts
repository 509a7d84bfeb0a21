import { existsSync, globSync } from 'node:fs';
import { cp, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { z } from 'zod';

import { CACHE_FOLDERS } from '#agent/bundle/caches.ts';
import type { DriverContext, WorkerSeat } from '#agent/drivers/driver.ts';
import { createProcessDriver } from '#agent/drivers/process/process-driver.ts';
import { ENVIRONMENT_PATH } from '#contract/environments/built-environment.ts';
import { ROOT, STATE_FOLDER } from '#runtime/programs/locations.js';

import { ok, type Verdict, warn } from '../finding.ts';
import { outputOfTrial, TRIAL_PROCESS } from '../trial-jobs.ts';

/** Runs a Python worker in an AppContainer, with a copy of one of this machine's Pythons as its environment. */

/** The interpreter, its standard library, and the few of conda's libraries that the probe loads. */
const COPIED = /^(|[^\\]+\.(exe|dll)|DLLs(\\.*)?|Lib(?!\\(site-packages|test)$)(\\.*)?|Library(\\bin(\\(ffi|libffi|zlib).*)?)?)$/i;
const Reply = z.object({ faults: z.array(z.string()), gaps: z.array(z.string()) });

/** A virtual environment or an alias of the Microsoft Store has no standard library. */
function findPython(): string | undefined {
  const cache = path.join(STATE_FOLDER, CACHE_FOLDERS.environments);
  const cached = globSync('*/trees/*/root', { cwd: cache }).map((name) => path.join(cache, name));
  const folders = [...(process.env['PATH'] ?? '').split(path.delimiter), ...cached];
  return folders.find((folder) => ['python.exe', 'Lib/os.py'].every((name) => existsSync(path.join(folder, name))));
}

export async function runTrialWorker(context: DriverContext): Promise<Verdict> {
  const python = findPython();
  if (python === undefined) {
    return warn('not run: no Python was found', 'put one on the system’s PATH, or first let this agent run a job with `--conda python`');
  }
  const store = path.join(context.trialFolder, 'tenant');
  const foreign = path.join(context.trialFolder, 'other-tenant');
  const folder = path.join(store, 'root');
  await cp(python, folder, { recursive: true, filter: (file) => COPIED.test(path.relative(python, file)) });
  await cp(path.join(ROOT, 'agent/builds/appcontainer.pth'), path.join(folder, 'Lib/site-packages/appcontainer.pth'));
  await cp(path.join(ROOT, 'agent/sandbox/appcontainer/worker_probe.py'), path.join(folder, 'Lib/worker_probe.py'));
  await writeFile(foreign, '');
  const variables = { PATH: `${ENVIRONMENT_PATH}:${ENVIRONMENT_PATH}/Library/bin` };
  const environment = { folder, store, layout: 'prefix', platform: 'win32-x64', variables } as const;
  const seat: WorkerSeat = { worker: null };
  const worker = { index: 0, values: {}, startSeconds: 60, seat };
  const request = { process: { ...TRIAL_PROCESS, argv: ['python', '-m', 'worker_probe', foreign], environment, worker } };
  const trial = outputOfTrial(createProcessDriver(context), context.trialFolder, request);
  await trial.catch(() => undefined);
  await seat.worker?.close();
  const { faults, gaps } = Reply.parse(JSON.parse((await trial).output));
  if (faults.length > 0) throw new Error(`it ${[...faults, ...gaps].join(', ')}`);
  if (gaps.length > 0) return warn(`it runs, but ${gaps.join(', ')}`, 'run the packages that need this on Linux');
  return ok(`a copy of ${python} ran in a container, and could read only its own environment`);
}
