import type { EnvironmentFields } from '#contract/environments/environment-fields.ts';
import type { FileWork } from '#contract/jobs/job-file.ts';
import { GridError } from '#runtime/errors.ts';

import { captureObstacle } from '../capture-obstacle.ts';
import { atField, type Packing } from '../packing.ts';
import type { PackedEnvironment } from './packed-environment.ts';

/**
 * Reads the files that a job's `environment` names. A job without one gets the environment that the header of its Python script asks for,
 * or else the user's active one. The spec's schema checks how the fields are combined.
 *
 * @throws GridError BAD_SPEC, NOT_FOUND, TOO_LARGE
 */
export async function packEnvironment(packing: Packing, job: FileWork): Promise<PackedEnvironment | undefined> {
  if (job.environment === false) return undefined;
  if (job.environment === undefined) {
    const script = job.run === undefined ? undefined : scriptOf(job.run);
    const header = script && (await atField('run', (await import('./read-packages.ts')).fromScript(packing, job, script)));
    return header || fromActive(packing, job);
  }
  if (job.environment.capture === true) return atField('environment.capture', fromTrial(packing, job, job.environment));
  if (job.environment.bring !== undefined) return atField('environment.bring', fromPrograms(packing, job, job.environment));
  return (await import('./read-packages.ts')).fromLists(packing, job, job.environment);
}

async function fromPrograms(packing: Packing, job: FileWork, fields: Exclude<EnvironmentFields, false>): Promise<PackedEnvironment> {
  const { bring = [], ...others } = fields;
  const [other] = Object.entries(others).find(([, value]) => value !== undefined) ?? [];
  if (other !== undefined) {
    throw new GridError('BAD_SPEC', `cannot be combined with ${other}: the brought programs are the whole environment`, {
      fix: 'install the other programs on this machine, and bring them too',
    });
  }
  const { bringPrograms } = await import('../../installed/installed-programs.ts');
  return bringPrograms(packing, job, [bring].flat());
}

async function fromTrial(packing: Packing, job: FileWork, fields: Exclude<EnvironmentFields, false>): Promise<PackedEnvironment> {
  const [other] = Object.entries(fields).find(([name, value]) => name !== 'capture' && value !== undefined) ?? [];
  if (other !== undefined)
    throw new GridError('BAD_SPEC', `cannot be combined with ${other}: the captured programs are the whole environment`, {
      fix: 'leave one of the two out',
    });
  const obstacle = captureObstacle(packing, job);
  if (obstacle !== undefined)
    throw new GridError('BAD_SPEC', obstacle, {
      fix: 'name the data with --input, and the programs with --bring, --conda or --image',
    });
  const { startCapture } = await import('../../installed/installed-programs.ts');
  return { variables: job.env ?? {}, capture: startCapture(packing, job) };
}

async function fromActive(packing: Packing, job: FileWork): Promise<PackedEnvironment | undefined> {
  const { VIRTUAL_ENV, CONDA_PREFIX } = packing.options.variables ?? {};
  if (!VIRTUAL_ENV && !CONDA_PREFIX) return undefined;
  const { packActiveEnvironment } = await import('../../installed/installed-programs.ts');
  return packActiveEnvironment(packing, job);
}

/** The Python script that a command starts: `./x.py`, or the first operand of `python`. Shell text counts if it begins in that way. */
function scriptOf(run: string | readonly string[]): string | undefined {
  const [program = '', ...words] = typeof run === 'string' ? run.trim().split(/\s+/) : run;
  if (program.endsWith('.py')) return program;
  if (!/^python[\d.]*(\.exe)?$/.test(program)) return undefined;
  const at = words.findIndex((word, n) => !word.startsWith('-') && !/^-[WX]$/.test(words[n - 1] ?? ''));
  return at < 0 || words.slice(0, at).some((word) => /^-[a-zA-Z]*[cm]$/.test(word)) ? undefined : words[at];
}
