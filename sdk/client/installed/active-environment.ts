import { execFile } from 'node:child_process';
import { existsSync, readFileSync, realpathSync, statSync } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';

import { z } from 'zod';

import { ENVIRONMENT_PATH, MAX_PYTHON_COMMANDS, PROJECT_FOLDER, PYTHON_STARTUP } from '#contract/environments/built-environment.ts';
import { EnvironmentRequest } from '#contract/environments/environment-request.ts';
import type { FileWork } from '#contract/jobs/job-file.ts';
import type { Bundle } from '#contract/jobs/process-fields.ts';
import { Constraints } from '#contract/jobs/requirements.ts';
import { parseJson } from '#contract/json-value.ts';
import { GridError, ifPossible } from '#runtime/errors.ts';
import { shellWord } from '#runtime/os/shell-word.ts';
import { ROOT } from '#runtime/programs/locations.js';
import { isPackageSource, isSecretFile, startOf } from '#runtime/secrets/looks-secret.ts';

import { listed } from '../pack/amounts.ts';
import { captureObstacle } from '../pack/capture-obstacle.ts';
import { startedPrograms } from '../pack/command-review.ts';
import { commandFiles, generatedBundle, projectVariables } from '../pack/environment/link-projects.ts';
import { parsed } from '../pack/environment/package-files.ts';
import { DEFAULT_CUDA, NoBuilder, type PackedEnvironment } from '../pack/environment/packed-environment.ts';
import { type FoundFile, foundFile } from '../pack/found-file.ts';
import { packTree } from '../pack/pack-tree.ts';
import type { Packing, PackOptions } from '../pack/packing.ts';
import { locateProgram, SHELL_WORD, type Variables } from './locate-program.ts';

/**
 * Gives a command the packages of the user's active virtual or conda environment. The Python client's `_describe.py` decides which packages
 * the grid installs, and which are copied from this machine.
 */

const DESCRIBE = path.join(ROOT, 'sdk/python/src/corpgrid/_describe.py');
const KINDS = { VIRTUAL_ENV: 'virtual', CONDA_PREFIX: 'conda' };
/** The shebang of a Python script, or the /bin/sh wrapper that pip writes for a long interpreter path. */
const PYTHON_START = /^#!(?:.*python.*|\/bin\/sh\n'''exec'.*\n' ''')\n/;

const Texts = z.record(z.string(), z.string()).default({});
const PackageDescription = z.object({
  request: EnvironmentRequest,
  /** Why a package is neither built nor copied, by its name. */
  problems: Texts,
  /** The locations of the copied files, by their paths in PROJECT_FOLDER. */
  files: Texts,
  /** The entry points of the copied packages, by command. */
  scripts: Texts,
  /** The folders of the editable projects that are not copied. They are absolute outside the working directory. */
  importRoots: z.array(z.string()).default([]),
  /** Likewise, the files and folders of the modules that are in no such folder, by their names. */
  modules: Texts,
  /** The modules and data of those outside it. */
  outerFiles: z.array(z.string()).default([]),
});
type PackageDescription = z.infer<typeof PackageDescription>;

interface ActiveEnvironment {
  readonly prefix: string;
  /** For messages. */
  readonly name: string;
  /** The words of the command and its scripts that start its programs. */
  readonly programs: readonly string[];
}

function programFolders(prefix: string): string[] {
  return ['bin', 'Scripts', '.'].flatMap((folder) => ifPossible(() => realpathSync(path.join(prefix, folder))) ?? []);
}

/** The words of the Makefile, if one of these programs is `make`. */
function recipeWords(root: string, programs: readonly string[]): string[] {
  const files = programs.some((name) => /(^|\/)g?make$/.test(name)) ? ['GNUmakefile', 'makefile', 'Makefile'] : [];
  const text = files.map((name) => ifPossible(() => readFileSync(path.join(root, name), 'utf8')) ?? '').join('\n');
  return text.match(/(?<=^\t[@+-]*|(?:=|&&|[;|]|\$\(shell) *)[\w./-]+/gm) ?? [];
}

/**
 * The environment that is worth a build. If a command uses it unnoticed, its shards miss the program, and the repair sends the files. Only
 * Linux has that repair, so elsewhere every environment is built, except conda's `base`, which many shells activate by themselves.
 */
function findActive(
  root: string,
  run: NonNullable<FileWork['run']>,
  { variables = {}, startsLikeUser }: PackOptions,
): ActiveEnvironment | undefined {
  const started = startedPrograms(root, run);
  const names = [...new Set([...started, ...recipeWords(root, started)])];
  const found = Object.entries(KINDS).flatMap(([variable, kind]): ActiveEnvironment[] => {
    const prefix = variables[variable];
    if (!prefix) return [];
    const programs = names.filter((name) => {
      const file = locateProgram(name, root, variables);
      return file !== undefined && programFolders(prefix).includes(realpathSync(path.dirname(file)));
    });
    return [{ prefix, programs, name: `the active ${kind} environment ${prefix}` }];
  });
  const isChosen = ({ prefix }: ActiveEnvironment): boolean =>
    startsLikeUser === true && process.platform !== 'linux' && !existsSync(path.join(prefix, 'condabin'));
  return found.find(({ programs }) => programs.length > 0) ?? found.find(isChosen);
}

async function describe(
  { prefix }: ActiveEnvironment,
  settings: { readonly workdir: string | null; readonly is_alike: boolean; readonly keeps_paths: boolean },
  variables: Variables,
): Promise<PackageDescription> {
  const own = locateProgram('python', '.', { PATH: programFolders(prefix).join(path.delimiter) });
  const python = own ?? (variables['CONDA_PYTHON_EXE'] || locateProgram('python3', '.', variables));
  if (python === undefined) throw new GridError('NOT_FOUND', 'listing its packages needs python3 on this machine');
  const args = ['-E', '-B', DESCRIBE, JSON.stringify({ prefix, ...settings })];
  const { stdout } = await promisify(execFile)(python, args, { env: variables, maxBuffer: Infinity }).catch(
    (cause: Error & { readonly stderr?: string }) => {
      throw new GridError('BAD_CONFIGURATION', cause.stderr?.trim().split('\n').at(-1) || `${python} does not start`, { cause });
    },
  );
  return parsed(PackageDescription, parseJson(stdout.trim().split('\n').at(-1) ?? ''), 'its list of packages');
}

/** Python runs this at its start. Unlike PYTHONPATH, it runs .pth files and keeps the standard library first. */
function siteCustomization({ importRoots, modules }: Pick<PackageDescription, 'importRoots' | 'modules'>): string {
  return `import os, site, sys, sysconfig
here = os.path.dirname(__file__)
is_moved = os.path.basename(here) != "${PROJECT_FOLDER}"
project = os.environ.get("CORPGRID_PYTHON_PROJECT", "/work") if is_moved else os.path.dirname(here)
packages = os.path.join(here, "packages")
# The machine's own Python does not have the packages of the user's environment.
is_due = packages not in sys.path and (not is_moved or sys.prefix == "${ENVIRONMENT_PATH}")
if is_due and is_moved:
    # The packages are read-only, so each process of a shard would compile them again.
    from importlib import _bootstrap_external as loading
    def cache_from_source(path, *args, usual=loading.cache_from_source, **options):
        return ("/tmp/.corpgrid-bytecode" if str(path).startswith(packages) else "") + usual(path, *args, **options)
    loading.cache_from_source = cache_from_source
class EditableModules:
    @staticmethod
    def find_spec(name, path=None, target=None):
        place = ${JSON.stringify(modules)}.get(name)
        if place is None:
            return None
        from importlib import machinery, util
        place = os.path.normpath(os.path.join(project, place))
        file = os.path.join(place, "__init__.py") if os.path.isdir(place) else place
        if os.path.exists(file):
            return util.spec_from_file_location(name, file)
        spec = machinery.ModuleSpec(name, None)
        spec.submodule_search_locations = [place]
        return spec if os.path.isdir(place) else None
if is_due:
    sys.meta_path.append(EditableModules)
    built = sysconfig.get_path("purelib")
    at = sys.path.index(built) if built in sys.path else len(sys.path)
    sys.path[at:at] = [packages] + [os.path.normpath(os.path.join(project, root)) for root in ${JSON.stringify(importRoots)}]
    site.addsitedir(packages)
    os.environ.setdefault("JUPYTER_PATH", os.path.join(here, "share", "jupyter"))
`;
}

const RUN_CUSTOMIZATION = `import io; exec(io.open_code(f := "/corpgrid/python/sitecustomize.py").read(), {"__file__": f})\n`;

/** For a file of an editable project. */
function withholdingReason(packing: Packing, name: string, location: string): string | undefined {
  if (packing.excludes(name, location)) return 'the job excludes it';
  return isSecretFile(name, startOf(location)) ? 'it looks secret' : undefined;
}

async function packCopies(packing: Packing, { files, scripts, importRoots, modules }: PackageDescription): Promise<Bundle[]> {
  if (Object.keys({ ...files, ...modules }).length + importRoots.length === 0) return [];
  const generated = new Map([
    ...commandFiles(scripts),
    ['sitecustomize.py', siteCustomization({ importRoots, modules })],
    [PYTHON_STARTUP, RUN_CUSTOMIZATION],
  ]);
  const commands = new Set([...generated.keys(), ...Object.keys(files)].filter((name) => name.startsWith('bin/')));
  if (commands.size > MAX_PYTHON_COMMANDS)
    throw new GridError('TOO_LARGE', `its packages without a public source have more than ${MAX_PYTHON_COMMANDS} commands`);
  const copied: FoundFile[] = [];
  for (const [name, location] of Object.entries(files)) {
    if (generated.has(name)) continue;
    if (!isPackageSource(location) && name.startsWith('packages/')) {
      const reason = withholdingReason(packing, name.slice('packages/'.length), location);
      if (reason !== undefined && name.endsWith('.py')) generated.set(name, `raise RuntimeError(__name__ + " was not sent: ${reason}")\n`);
      if (reason !== undefined) continue;
    }
    const text = name.startsWith('bin/') ? readFileSync(location, 'utf8') : '';
    if (PYTHON_START.test(text)) generated.set(name, text.replace(PYTHON_START, `#!${ENVIRONMENT_PATH}/bin/python\n`));
    else copied.push(foundFile(`${PROJECT_FOLDER}/${name}`, location, statSync(location)));
  }
  const bundle = await packTree(packing, 'copied Python packages', { files: copied, others: [] });
  return [{ ...bundle, readOnly: true }, generatedBundle(packing, generated)];
}

/** @throws GridError if the environment cannot be reproduced */
async function reproduce(packing: Packing, job: FileWork, active: ActiveEnvironment, root: string): Promise<PackedEnvironment> {
  const { builder, variables = {} } = packing.options;
  const { run, constraints, env = {} } = job;
  if (builder === undefined) throw new GridError('BAD_SPEC', 'only the command line builds it');
  if (constraints?.os?.some((system) => system !== 'linux')) throw new GridError('BAD_SPEC', 'the job is not only for Linux');
  const arch = await builder.chooseArchitecture(constraints);
  const workdir = job.workdir === false || !existsSync(root) ? null : realpathSync(root);
  const isAlike = process.platform === 'linux' && arch === process.arch;
  const keepsPaths = isAlike && workdir !== null && packing.options.startsLikeUser === true && packing.isChecked(job);
  const described = await describe(active, { workdir, is_alike: isAlike, keeps_paths: keepsPaths }, variables);
  const request = { ...described.request, ...(job.resources?.gpu !== undefined && { cuda: DEFAULT_CUDA }) };
  const lacking = Object.entries(described.problems).map(([name, why]) => `${name} (${why})`);
  if (lacking.length > 0) throw new GridError('BAD_SPEC', `they would lack ${listed(lacking)}`);
  await builder.build({ environment: request, platform: `linux-${arch}`, pools: constraints?.pools }, active.name);
  const bundles = await packCopies(packing, described);
  const byName = (word: string): string => (active.programs.includes(word) ? path.basename(word, '.exe') : word);
  const rewritten = (text: string): string => byName(text).replaceAll(SHELL_WORD, byName);
  return {
    request,
    replaces: active.prefix,
    outerCode: { roots: described.importRoots.filter((each) => path.isAbsolute(each)), files: described.outerFiles },
    bundles,
    variables: {
      ...(active.prefix === variables['VIRTUAL_ENV'] && { VIRTUAL_ENV: ENVIRONMENT_PATH }),
      ...env,
      ...(bundles.length > 0 && projectVariables(packing, env, [], { hasFiles: true, hasCommands: true })),
    },
    changes: {
      run: typeof run === 'string' ? rewritten(run) : run?.map(rewritten),
      constraints: Constraints.parse({ ...constraints, arch: [arch] }),
    },
  };
}

/** Undefined if no active environment is to be built. @throws GridError if the shards cannot have it */
export async function packActiveEnvironment(packing: Packing, job: FileWork): Promise<PackedEnvironment | undefined> {
  const { fromFlags, startsLikeUser } = packing.options;
  const root = path.resolve(packing.folder, typeof job.workdir === 'string' ? job.workdir : '.');
  const active = job.run === undefined ? undefined : findActive(root, job.run, packing.options);
  if (active === undefined) return undefined;
  try {
    return await reproduce(packing, job, active, root);
  } catch (cause) {
    if (!(cause instanceof GridError)) throw cause;
    const mayTry = captureObstacle(packing, job) === undefined;
    // The shards will miss its programs, and the repair sends them.
    if (cause instanceof NoBuilder && startsLikeUser === true && mayTry && job.watch !== false) return undefined;
    const option = mayTry ? '--capture' : `--bring ${shellWord(active.programs[0] ?? 'python')}`;
    const send = process.platform === 'linux' ? `add ${option} to send it from here` : 'name the packages with --pip or --conda';
    const fix =
      fromFlags === true
        ? `${send}, or add --no-environment for the machines’ own programs`
        : 'name the packages in `environment`, or set that to false';
    const message = `the shards cannot have ${active.name}: ${cause.message}`;
    throw new GridError(cause.code, message, { fix: [fix, cause.fix].filter(Boolean).join('; '), cause });
  }
}
