import { realpathSync, statSync } from 'node:fs';
import path from 'node:path';

import { OUTER_OUTPUTS } from '#contract/environments/capture.ts';
import type { FileWork } from '#contract/jobs/job-file.ts';
import { GridError, ifPossible } from '#runtime/errors.ts';

import { sharedReason } from '../installed/installation-folder.ts';
import type { Capturing } from '../pack/environment/packed-environment.ts';
import type { Packing } from '../pack/packing.ts';
import { isFolder } from '../pack/walk-files.ts';
import { JobCapture } from './capture-job.ts';
import { cacheName } from './capture-list.ts';
import { firstUploadOf, isOuterInput, recipeOf } from './first-upload.ts';
import { outputPatternOf } from './outer-outputs.ts';
import { userSettings } from './user-settings.ts';

/** For `capture`, which tries a shard before the job is submitted. @throws GridError BAD_SPEC, NOT_FOUND */
export function startCapture(packing: Packing, job: FileWork): Capturing {
  const given = path.resolve(packing.folder, typeof job.workdir === 'string' ? job.workdir : '.');
  if (!isFolder(given))
    throw new GridError('BAD_SPEC', `${given} is not a folder, so a trial cannot run in it`, { fix: 'unpack it first' });
  const workdir = realpathSync(given);
  const settings = userSettings(workdir, job, packing.options.variables ?? process.env);
  const { capture, variables, withheld } = settings;
  const outputs = job.outputs?.map((pattern) => outputPatternOf(pattern, capture));
  const hasOuterOutputs = outputs?.some((pattern, n) => pattern !== job.outputs?.[n] && pattern.startsWith(`${OUTER_OUTPUTS}/`));
  const view = { ...capture, ...packing.options.inputView, ...(hasOuterOutputs && { hasOuterOutputs }) };
  for (const [n, name] of (job.inputs ?? []).entries()) checkInput(packing, name, `inputs[${n}]`);
  const inputs = job.inputs?.filter((name) => !isOuterInput(packing, workdir, name));
  // Search paths decide which files a program uses, and so do the installed packages.
  const paths = Object.entries({ ...variables, ...job.env }).filter(([name, value]) => /^(LANG|LC_|TZ)/.test(name) || value.includes('/'));
  const listName = cacheName(
    workdir,
    job.run,
    paths,
    ifPossible(() => statSync('/var/lib/dpkg/status').mtimeMs),
  );
  return {
    work: { ...job, inputs, ...(outputs && { outputs }), ...(sharedReason(workdir) !== undefined && { workdir: false }) },
    async complete(spec, shardFiles) {
      const first = await firstUploadOf({ packing, job, spec, workdir, home: view.home, view, shardFiles });
      const capturing = new JobCapture(first, packing.options.again?.listName ?? listName);
      const changes = packing.options.again === undefined ? await capturing.inAdvance() : {};
      const origin = { ...capturing.origin, withheldVariables: [...withheld], ownTmp: settings.ownTmp, recipe: recipeOf(first, settings) };
      return { changes, objects: [], origin, repair: capturing.repair };
    },
  };
}

function checkInput(packing: Packing, name: string, field: string): void {
  let real: string;
  try {
    real = realpathSync(path.resolve(packing.folder, name));
  } catch (error) {
    throw packing.unreadable(name, field, error);
  }
  const reason = isFolder(real) ? sharedReason(real) : undefined;
  if (reason !== undefined)
    throw new GridError('BAD_SPEC', `${name} ${reason}, so it is not sent`, { path: field, fix: 'name a folder in it' });
}
