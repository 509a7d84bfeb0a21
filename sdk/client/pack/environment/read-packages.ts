import type { EnvironmentFields } from '#contract/environments/environment-fields.ts';
import { EnvironmentLock } from '#contract/environments/environment-lock.ts';
import { packageName } from '#contract/environments/packages.ts';
import type { FileWork } from '#contract/jobs/job-file.ts';
import { GridError } from '#runtime/errors.ts';
import { path } from '#runtime/files/file-platform.ts';

import { atField, type Packing } from '../packing.ts';
import { condaChannels, condaPackage, readCondaFile } from './conda-file.ts';
import { readNpm } from './npm-project.ts';
import { linkProjects } from './link-projects.ts';
import { PackageFiles, parsed } from './package-files.ts';
import { DEFAULT_CUDA, type PackedEnvironment } from './packed-environment.ts';
import { normalName, type PythonProject, readPythonProject } from './python-project.ts';
import { type LocalRequirement, localRequirement, pipRequirement, RequirementsReader } from './requirements-file.ts';
import { readScriptHeader, type ScriptNeeds } from './script-header.ts';

type Lists = Record<'conda' | 'channels' | 'pip' | 'pipConstraints', string[]>;

/** Reads the packages that a job names, and the files that list them. */
export async function fromLists(packing: Packing, job: FileWork, fields: Exclude<EnvironmentFields, false>): Promise<PackedEnvironment> {
  const { conda = [], channels = [], pip = [], npm, image, lock } = fields;
  const read = <T>(name: keyof Exclude<EnvironmentFields, false>, work: (files: PackageFiles) => Promise<T>): Promise<T> =>
    atField(`environment.${name}`, work(new PackageFiles(packing, `environment.${name}`)));
  const lists: Lists = { conda: [], channels: [], pip: [], pipConstraints: [] };
  await read('channels', async () => lists.channels.push(...condaChannels(channels, 'the channel')));
  const locals: LocalRequirement[] = [];
  const variables = { ...(await read('conda', (files) => addConda(files, conda, lists, locals))), ...job.env };
  await read('pip', (files) => addPip(files, pip, lists, locals));
  const projects = await read(pip.length === 0 ? 'conda' : 'pip', (files) => addProjects(files, locals, lists));
  // A file without requirements still asks for Python.
  if (pip.length + projects.length > 0 && lists.pip.length === 0) addHeader({ python: undefined, pip: [] }, lists);
  const { cuda = job.resources?.gpu !== undefined && lists.conda.length + lists.pip.length > 0 ? DEFAULT_CUDA : undefined } = fields;
  const request = {
    ...withoutEmpty(lists),
    ...(cuda !== undefined && { cuda }),
    ...(npm && { npm: await read('npm', (files) => readNpm(files, npm)) }),
    ...(image !== undefined && { image: image.trim().replace(/^docker:\/\//, '') }),
    ...(lock !== undefined && { lock: await read('lock', async (files) => parsed(EnvironmentLock, await files.json(lock), lock)) }),
  };
  if (projects.length === 0) return { request, variables };
  const linked = linkProjects(packing, job, projects, variables);
  return { request, variables: { ...variables, ...linked.variables }, bundles: linked.bundles };
}

function withoutEmpty(lists: Partial<Lists>): Partial<Lists> {
  return Object.fromEntries(Object.entries(lists).flatMap(([name, list]) => (list.length === 0 ? [] : [[name, [...new Set(list)]]])));
}

async function addProjects(files: PackageFiles, locals: readonly LocalRequirement[], lists: Lists): Promise<PythonProject[]> {
  const isLocked = lists.pip.some((line) => line.includes(' --hash'));
  const reader = new RequirementsReader(files);
  const projects: PythonProject[] = [];
  for (const local of locals) projects.push(await readPythonProject(files, local, isLocked));
  for (const file of projects.flatMap(({ requirementFiles }) => requirementFiles)) await reader.readFile(file);
  addRequirements(reader, lists, []);
  // The index may have an unrelated package with the name of one of the projects.
  const own = new Set(projects.flatMap(({ metadata }) => (metadata === undefined ? [] : normalName(metadata.name))));
  lists.pip = lists.pip.concat(projects.flatMap(({ pip }) => pip)).filter((line) => !own.has(normalName(line)));
  for (const { python } of projects) if (python !== undefined) addHeader({ python, pip: [] }, lists);
  return projects;
}

function addRequirements({ found, projects }: RequirementsReader, lists: Lists, locals: LocalRequirement[]): void {
  locals.push(...projects);
  lists.pip = lists.pip.concat(found.pip);
  lists.pipConstraints = lists.pipConstraints.concat(found.pipConstraints);
}

async function addConda(
  files: PackageFiles,
  names: readonly string[],
  lists: Lists,
  locals: LocalRequirement[],
): Promise<Record<string, string>> {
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
    addRequirements(reader, lists, locals);
    lists.conda = lists.conda.concat(file.conda);
    lists.channels = lists.channels.concat(file.channels);
    Object.assign(variables, file.variables);
  }
  return variables;
}

async function addPip(files: PackageFiles, names: readonly string[], lists: Lists, locals: LocalRequirement[]): Promise<void> {
  const reader = new RequirementsReader(files);
  for (const name of names) {
    // Packages such as discord.py have the name of a script.
    const header = name.endsWith('.py') && (name.includes('/') || files.exists(name)) ? await requireHeader(files, name) : null;
    const local = localRequirement(name, 'the package');
    if (header !== null) addHeader(header, lists);
    else if (/\.(txt|in)$/i.test(name)) await reader.readFile(name);
    else if (/\.(toml|lock|cfg)$/.test(name) && files.exists(name)) {
      throw new GridError('BAD_SPEC', `${name} is not a requirements file`, {
        fix: 'name the folder of the project, such as ., or write a requirements file with `uv export` or `pip freeze`',
      });
    } else if (local !== null) locals.push(local);
    else lists.pip.push(pipRequirement(name, 'the package'));
  }
  addRequirements(reader, lists, locals);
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

/** Undefined if the script has no header. */
export async function fromScript(
  packing: Packing,
  { workdir, env = {} }: FileWork,
  script: string,
): Promise<PackedEnvironment | undefined> {
  if (path.isAbsolute(script)) return undefined;
  const name = typeof workdir === 'string' ? path.join(workdir, script) : script;
  const files = new PackageFiles(packing, 'run');
  // Python also runs a folder, and a script above the size limit.
  const lines = files.exists(name) ? await files.scriptLines(name).catch(() => []) : [];
  const header = readScriptHeader(name, lines, (text) => files.warn(text));
  if (header === null) return undefined;
  const lists = { conda: [], pip: [] };
  addHeader(header, lists);
  return { request: withoutEmpty(lists), variables: env };
}
