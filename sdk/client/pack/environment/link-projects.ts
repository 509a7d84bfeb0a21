import { ENVIRONMENT_PATH, PROJECT_FOLDER } from '#contract/environments/built-environment.ts';
import type { FileWork } from '#contract/jobs/job-file.ts';
import type { Bundle } from '#contract/jobs/process-fields.ts';
import { GridError } from '#runtime/errors.ts';
import { path } from '#runtime/files/file-platform.ts';

import { counted } from '../amounts.ts';
import { pathBelow } from '../find-inputs.ts';
import { fileSetObject } from '../packed-object.ts';
import type { Packing } from '../packing.ts';
import type { PythonProject } from './python-project.ts';

/**
 * Gives a job what an editable installation of its own projects would: their modules on PYTHONPATH, their version and their commands. The
 * code stays in the working directory, so an edit does not rebuild the environment.
 */

/** The working directory on Linux. Agents on other systems put their own in its place. */
const WORK = '/work';
const ENTRY_POINT = /^\s*([\w.]+)\s*:\s*([\w.]+)/;

export interface LinkedProjects {
  /** These values replace the variables of the same names. */
  readonly variables: Readonly<Record<string, string>>;
  readonly bundles: readonly Bundle[];
}

/** `env` are the job's own variables. @throws GridError BAD_SPEC if a project is not in the working directory */
export function linkProjects(
  packing: Packing,
  job: FileWork,
  projects: readonly PythonProject[],
  env: Readonly<Record<string, string>>,
): LinkedProjects {
  const files = new Map(projects.flatMap(generatedFiles));
  const roots = projects.flatMap(({ importRoots }) => importRoots.map((root) => placeInShard(packing, job, root)));
  const hasFiles = files.size > 0;
  const hasCommands = [...files.keys()].some((name) => name.startsWith('bin/'));
  return {
    variables: projectVariables(packing, env, roots, { hasFiles, hasCommands }),
    bundles: hasFiles ? [generatedBundle(packing, files)] : [],
  };
}

/** The variables through which a shard finds the modules in `roots`, and what PROJECT_FOLDER has. */
export function projectVariables(
  { options }: Packing,
  env: Readonly<Record<string, string>>,
  roots: readonly string[],
  { hasFiles, hasCommands }: { readonly hasFiles: boolean; readonly hasCommands: boolean },
): Record<string, string> {
  const inherited = options.startsLikeUser === true && process.platform === 'linux' ? options.variables?.['PYTHONPATH'] : '';
  const paths = [env['PYTHONPATH'] ?? inherited ?? '', ...roots, hasFiles ? `${WORK}/${PROJECT_FOLDER}` : ''].filter((each) => each !== '');
  const programs = env['PATH'] ?? `${ENVIRONMENT_PATH}/bin:/usr/bin:/bin:/usr/local/bin`;
  return { PYTHONPATH: [...new Set(paths)].join(':'), ...(hasCommands && { PATH: `${WORK}/${PROJECT_FOLDER}/bin:${programs}` }) };
}

function placeInShard({ folder, options }: Packing, { workdir = '.' }: FileWork, root: string): string {
  const below = workdir === false ? null : pathBelow(path.resolve(folder, workdir), path.resolve(folder, root));
  if (below !== null) return below === '' ? WORK : `${WORK}/${below}`;
  throw new GridError('BAD_SPEC', `the project’s code in ${root} is not in the working directory`, {
    path: 'workdir',
    fix: `give ${options.fromFlags === true ? '--workdir' : '`workdir`'} a folder that contains the project`,
  });
}

function generatedFiles({ metadata, scripts }: PythonProject): [name: string, text: string][] {
  if (metadata === undefined) return [];
  const { name, version } = metadata;
  const record = `${name.replaceAll(/[-.]/g, '_')}-${version}.dist-info/METADATA`;
  return [[record, `Metadata-Version: 2.1\nName: ${name}\nVersion: ${version}\n`], ...commandFiles(scripts)];
}

/** The programs for these entry points. */
export function commandFiles(scripts: Readonly<Record<string, string>>): [name: string, text: string][] {
  return Object.entries(scripts).flatMap(([command, entry]): [string, string][] => {
    const [, module, callable] = ENTRY_POINT.exec(entry) ?? [];
    if (module === undefined || !/^\w[\w.-]*$/.test(command)) return [];
    const call = `sys.exit(importlib.import_module("${module}").${callable}())`;
    return [[`bin/${command}`, `#!${ENVIRONMENT_PATH}/bin/python\nimport importlib, sys\nif __name__ == "__main__":\n    ${call}\n`]];
  });
}

/** `files` are texts by their paths in PROJECT_FOLDER. */
export function generatedBundle(packing: Packing, files: ReadonlyMap<string, string>): Bundle {
  const contents = new Map(Array.from(files, ([name, text]) => [`${PROJECT_FOLDER}/${name}`, Buffer.from(text)]));
  const object = fileSetObject(contents, `${PROJECT_FOLDER}/bin/`);
  packing.parts.push({ label: 'project metadata', contents: counted(files.size, 'file'), objects: [object] });
  return { object: object.ref, readOnly: true };
}
