import type { EnvironmentFields } from '#contract/environments/environment-fields.ts';
import { EnvironmentLock } from '#contract/environments/environment-lock.ts';
import type { EnvironmentRequest } from '#contract/environments/environment-request.ts';
import { packageName } from '#contract/environments/packages.ts';
import type { FileWork } from '#contract/jobs/job-file.ts';
import { GridError } from '#runtime/errors.ts';
import { path } from '#runtime/files/file-platform.ts';

import { atField, type Packing } from '../packing.ts';
import { condaChannels, condaPackage, readCondaFile } from './conda-file.ts';
import { readNpm } from './npm-project.ts';
import { PackageFiles, parsed } from './package-files.ts';
import { pipRequirement, RequirementsReader } from './requirements-file.ts';
import { readScriptHeader, scriptOf, type ScriptNeeds } from './script-header.ts';

export interface PackedEnvironment {
  readonly request: EnvironmentRequest;
  /** The `variables` of an environment.yml. */
  readonly variables: Readonly<Record<string, string>>;
}

const DEFAULT_CUDA = '12';

type Lists = Record<'conda' | 'channels' | 'pip' | 'pipConstraints', string[]>;

/**
 * Reads the files that a job's `environment` names. A job without one gets the environment that the header of its Python script asks for.
 * The spec's schema checks how the fields are combined.
 *
 * @throws GridError BAD_SPEC, NOT_FOUND, TOO_LARGE
 */
export async function packEnvironment(packing: Packing, job: FileWork): Promise<PackedEnvironment | undefined> {
  if (job.environment === false) return undefined;
  if (job.environment === undefined) return atField('run', fromScript(packing, job));
  const { conda = [], channels = [], pip = [], npm, image, lock } = job.environment;
  const read = <T>(name: keyof Exclude<EnvironmentFields, false>, work: (files: PackageFiles) => Promise<T>): Promise<T> =>
    atField(`environment.${name}`, work(new PackageFiles(packing, `environment.${name}`)));
  const lists: Lists = { conda: [], channels: [], pip: [], pipConstraints: [] };
  await read('channels', async () => lists.channels.push(...condaChannels(channels, 'the channel')));
  const variables = await read('conda', (files) => addConda(files, conda, lists));
  await read('pip', (files) => addPip(files, pip, lists));
  const { cuda = job.resources?.gpu !== undefined && lists.conda.length > 0 ? DEFAULT_CUDA : undefined } = job.environment;
  const request = {
    ...withoutEmpty(lists),
    ...(cuda !== undefined && { cuda }),
    ...(npm && { npm: await read('npm', (files) => readNpm(files, npm)) }),
    ...(image !== undefined && { image: image.trim().replace(/^docker:\/\//, '') }),
    ...(lock !== undefined && { lock: await read('lock', async (files) => parsed(EnvironmentLock, await files.json(lock), lock)) }),
  };
  return { request, variables };
}

function withoutEmpty(lists: Partial<Lists>): Partial<Lists> {
  return Object.fromEntries(Object.entries(lists).flatMap(([name, list]) => (list.length === 0 ? [] : [[name, [...new Set(list)]]])));
}

function addRequirements({ found }: RequirementsReader, lists: Lists): void {
  lists.pip = lists.pip.concat(found.pip);
  lists.pipConstraints = lists.pipConstraints.concat(found.pipConstraints);
}

async function addConda(files: PackageFiles, names: readonly string[], lists: Lists): Promise<Record<string, string>> {
  const variables: Record<string, string> = {};
  for (const name of names) {
    if (name.endsWith('.txt'))
      throw new GridError('BAD_SPEC', `${name} is not an environment.yml`, { fix: 'give a requirements file to pip' });
    if (!/\.ya?ml$/i.test(name) || /^ruamel[._]yaml$/.test(name)) {
      lists.conda.push(condaPackage(name, 'the package'));
      continue;
    }
    const file = await readCondaFile(files, name);
    const reader = new RequirementsReader(files);
    await reader.readSection(file.pip, name);
    addRequirements(reader, lists);
    lists.conda = lists.conda.concat(file.conda);
    lists.channels = lists.channels.concat(file.channels);
    Object.assign(variables, file.variables);
  }
  return variables;
}

async function addPip(files: PackageFiles, names: readonly string[], lists: Lists): Promise<void> {
  const reader = new RequirementsReader(files);
  for (const name of names) {
    // Packages such as discord.py have the name of a script.
    const header = name.endsWith('.py') && (name.includes('/') || files.exists(name)) ? await requireHeader(files, name) : null;
    if (header !== null) addHeader(header, lists);
    else if (/\.(txt|in)$/i.test(name)) await reader.readFile(name);
    else if (/\.(toml|lock|cfg)$/.test(name) && files.exists(name)) {
      throw new GridError('BAD_SPEC', `${name} is not a requirements file`, {
        fix: 'write one with `uv export --no-emit-project` or `pip freeze`',
      });
    } else lists.pip.push(pipRequirement(name, 'the package'));
  }
  addRequirements(reader, lists);
  // A file without requirements still asks for Python.
  if (names.length > 0 && lists.pip.length === 0) addHeader({ python: undefined, pip: [] }, lists);
}

async function requireHeader(files: PackageFiles, name: string): Promise<ScriptNeeds> {
  const header = readScriptHeader(name, await files.scriptLines(name), (text) => files.warn(text));
  if (header !== null) return header;
  throw new GridError('BAD_SPEC', `${name} has no "# /// script" header`, { fix: `add one with \`uv add --script ${name} PACKAGE\`` });
}

/** A Python that the job names itself takes precedence. */
function addHeader({ python, pip }: ScriptNeeds, lists: Pick<Lists, 'conda' | 'pip'>): void {
  lists.pip.push(...pip);
  const wanted = python ?? (lists.pip.length === 0 ? 'python' : undefined);
  if (wanted !== undefined && !lists.conda.some((name) => packageName(name) === 'python')) lists.conda.push(wanted);
}

async function fromScript(packing: Packing, { run, workdir, constraints }: FileWork): Promise<PackedEnvironment | undefined> {
  const script = run === undefined ? undefined : scriptOf(run);
  if (script === undefined || path.isAbsolute(script) || constraints?.os?.some((os) => os !== 'linux') === true) return undefined;
  const name = typeof workdir === 'string' ? path.join(workdir, script) : script;
  const files = new PackageFiles(packing, 'run');
  // Python also runs a folder, and a script above the size limit.
  const lines = files.exists(name) ? await files.scriptLines(name).catch(() => []) : [];
  const header = readScriptHeader(name, lines, (text) => files.warn(text));
  if (header === null) return undefined;
  const lists = { conda: [], pip: [] };
  addHeader(header, lists);
  return { request: withoutEmpty(lists), variables: {} };
}
