import { readFile } from 'node:fs/promises';
import path from 'node:path';

import { z } from 'zod';

import { archOf, ENVIRONMENT_PATH, type EnvironmentPlatform, systemOf } from '#contract/environments/built-environment.ts';
import type { LockedCondaPackage } from '#contract/environments/environment-lock.ts';

import { type BuildWorkspace, HOST_PATH, SCRATCH_PATH } from './build-workspace.ts';
import { installConda, solveConda } from './conda.ts';

/**
 * Builds for another platform than the builder's, from binary packages (decision 0049). No program of the environment runs: micromamba only
 * extracts the conda packages, uv and npm run on a Python and a Node for the builder, and cross-build.py does the rest.
 */

async function runScript(workspace: BuildWorkspace, goal: string, ...args: string[]): Promise<string> {
  const provide = async (name: string): Promise<string> =>
    workspace.write(name, await readFile(path.join(import.meta.dirname, name), 'utf8'));
  const [script] = await Promise.all([provide('cross-build.py'), provide('appcontainer.pth')]);
  const argv = [`${HOST_PATH}/bin/python`, '-I', '-B', script, ENVIRONMENT_PATH, SCRATCH_PATH, workspace.platform, ...args];
  return (await workspace.run({ tool: 'micromamba', goal, argv, isQuery: true })).stdout;
}

/** Installs the conda packages, and returns the variables for uv and npm. */
export async function startCrossBuild(workspace: BuildWorkspace, packages: readonly LockedCondaPackage[]): Promise<Record<string, string>> {
  const { platform } = workspace;
  const names = packages.map(({ file }) => file.replace(/^.*\/|\.(conda|tar\.bz2)$/g, ''));
  const find = (pattern: RegExp): string[] => names.flatMap((name) => pattern.exec(name)?.slice(1).join('=') ?? []);
  // Bytecode is valid for one minor version. pip has the launcher for Windows.
  const [python = 'python=3.12'] = find(/^(python)-(3\.\d+)\./);
  const tools = { conda: [python, 'pip', ...find(/^(nodejs)-(\d+)\./)] };
  await installConda(workspace, await solveConda(workspace, tools, `${process.platform}-${process.arch}` as EnvironmentPlatform), {
    prefix: HOST_PATH,
  });
  await installConda(workspace, packages, { prefix: `${workspace.tmp}/unused`, cache: `${SCRATCH_PATH}/packages` });
  await runScript(workspace, 'install the packages', 'link', await workspace.write('packages.txt', names.join('\n')));
  const target = { npm_config_os: systemOf(platform), npm_config_cpu: archOf(platform), npm_config_libc: 'glibc' };
  // Without `force`, npm would refuse a package that is not for the builder's platform. The script checks that for the target.
  return { PATH: `${HOST_PATH}/bin`, ...target, npm_config_ignore_scripts: 'true', npm_config_force: 'true' };
}

/** Makes the launchers and the bytecode, and returns the environment's variables. */
export async function finishCrossBuild(workspace: BuildWorkspace): Promise<Record<string, string>> {
  return z.record(z.string(), z.string()).parse(JSON.parse(await runScript(workspace, 'finish the environment', 'finish')));
}
