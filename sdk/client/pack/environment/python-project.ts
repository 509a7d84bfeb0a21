import { z } from 'zod';

import { packageName } from '#contract/environments/packages.ts';
import { GridError } from '#runtime/errors.ts';
import { path } from '#runtime/files/file-platform.ts';

import { type PackageFiles, parsed, quoted } from './package-files.ts';
import { type LocalRequirement, pipRequirement } from './requirements-file.ts';
import { pythonOf, type ScriptNeeds, tomlOf } from './script-header.ts';

/** Reads the user's own Python project, which `-e .` names. Nothing of it is built or run. */

const Texts = z.array(z.string());
const OneOrMore = z.union([z.string().transform((text) => [text]), Texts]);
/** A setting of a build tool. One in another form is treated as absent. */
const setting = <T extends z.ZodType>(schema: T) => schema.optional().catch(undefined);

const PyProject = z.object({
  'build-system': setting(z.object({ 'build-backend': z.string() })),
  project: z
    .object({
      name: z.string().regex(/^[A-Za-z\d][\w.-]*$/, 'expected a name of letters, digits, ., - and _'),
      version: z
        .string()
        .regex(/^\w[\w.+!-]*$/, 'expected a version such as 1.0')
        .optional(),
      'requires-python': z.string().optional(),
      dependencies: Texts.default([]),
      'optional-dependencies': z.record(z.string(), Texts).default({}),
      scripts: z.record(z.string(), z.string()).default({}),
      dynamic: Texts.default([]),
    })
    .optional(),
  tool: setting(
    z.object({
      setuptools: setting(
        z.object({
          'package-dir': setting(z.object({ '': z.string() })),
          packages: setting(z.object({ find: z.object({ where: Texts }) })),
          dynamic: setting(z.object({ dependencies: z.object({ file: OneOrMore }) })),
        }),
      ),
      uv: setting(z.object({ sources: z.record(z.string(), z.unknown()) })),
    }),
  ),
});
type PyProject = z.infer<typeof PyProject>;

export interface PythonProject extends ScriptNeeds {
  /** The folders that Python imports from, relative to the job's folder. */
  readonly importRoots: readonly string[];
  /** Undefined without a `[project]` table. */
  readonly metadata: { readonly name: string; readonly version: string } | undefined;
  /** The project's commands, each as `module:function`. */
  readonly scripts: Readonly<Record<string, string>>;
  /** Requirements files that hold its dependencies. */
  readonly requirementFiles: readonly string[];
}

const PROJECT_FILES = ['pyproject.toml', 'setup.py', 'setup.cfg'];
const COMPILING_BACKEND = /maturin|scikit_build|mesonpy/;

/** `isLocked`: the list that names the project has its dependencies too, so they are not read. @throws GridError BAD_SPEC */
export async function readPythonProject(files: PackageFiles, local: LocalRequirement, isLocked: boolean): Promise<PythonProject> {
  const { folder, where } = local;
  const at = (name: string): string => path.join(folder, name);
  if (!PROJECT_FILES.some((name) => files.exists(at(name)))) {
    throw new GridError('BAD_SPEC', `${where}: ${quoted(folder)} has no pyproject.toml or setup.py, so it is not a Python project`, {
      fix: 'name the folder of the project, or remove the line',
    });
  }
  const textOf = async (name: string): Promise<string> => (files.exists(at(name)) ? (await files.scriptLines(at(name))).join('\n') : '');
  const file = at('pyproject.toml');
  const settings = parsed(PyProject, tomlOf(await textOf('pyproject.toml'), file), file);
  const { project, tool: { setuptools } = {} } = settings;
  if (COMPILING_BACKEND.test(settings['build-system']?.['build-backend'] ?? '') || /\bext_modules\b/.test(await textOf('setup.py')))
    files.warn(`${where}: the extension modules of ${quoted(folder)} are not compiled. Publish a wheel, and name that instead`);
  const requirementFiles = isLocked ? [] : (setuptools?.dynamic?.dependencies.file ?? []).map(at);
  if (!isLocked && requirementFiles.length === 0 && (project === undefined || project.dynamic.includes('dependencies')))
    files.warn(`${where}: the dependencies of ${quoted(folder)} are not in the [project] table of a pyproject.toml, so list them yourself`);
  const declared = setuptools?.packages?.find.where ?? setuptools?.['package-dir']?.[''];
  const hasSourceFolder = files.exists(at('src')) && !files.exists(at('src/__init__.py'));
  return {
    importRoots: [declared ?? (hasSourceFolder ? ['src', '.'] : '.')].flat().map(at),
    metadata: project && { name: project.name, version: project.version ?? '0+unknown' },
    scripts: project?.scripts ?? {},
    python: pythonOf(project?.['requires-python'], file),
    pip: isLocked ? [] : dependenciesOf(settings, local, file),
    requirementFiles,
  };
}

/** The name in a requirement, as PEP 503 compares it. */
export function normalName(requirement: string): string {
  return packageName(requirement).replaceAll(/[-_.]+/g, '-');
}

/** An extra may name others of the same project, as in `all = ["mylib[plot,test]"]`. */
function dependenciesOf({ project, tool }: PyProject, { extras, where }: LocalRequirement, file: string): string[] {
  if (project === undefined) return [];
  const groups = new Map(Object.entries(project['optional-dependencies']).map(([name, lines]) => [normalName(name), lines]));
  const lines = [...project.dependencies];
  const wanted = new Set(extras.map(normalName));
  for (const extra of wanted) {
    const group = groups.get(extra);
    if (group === undefined) {
      const fix = groups.size === 0 ? 'leave out the brackets' : `name one of ${[...groups.keys()].join(', ')}`;
      throw new GridError('BAD_SPEC', `${where}: ${file} has no extra ${quoted(extra)}`, { fix });
    }
    for (const line of group) {
      if (normalName(line) !== normalName(project.name)) lines.push(line);
      else for (const other of /\[(.*?)\]/.exec(line)?.[1]?.split(',') ?? []) wanted.add(normalName(other.trim()));
    }
  }
  // The index may have an unrelated package of the same name.
  const moved = Object.keys(tool?.uv?.sources ?? {}).find((name) => lines.some((line) => normalName(line) === normalName(name)));
  if (moved === undefined) return lines.map((line) => pipRequirement(line, file));
  throw new GridError('BAD_SPEC', `${file}: tool.uv.sources takes ${moved} from another place, which is not supported`, {
    fix: 'write a requirements file with `uv export`, and name that',
  });
}
