import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { text as readText } from 'node:stream/consumers';
import { fileURLToPath } from 'node:url';

import { oneLine } from '#agent/drivers/one-line.ts';
import { GridError } from '#runtime/errors.ts';
import { findProgram, type ProgramName } from '#runtime/programs/programs.js';

import { BuildFailure } from './build-failure.ts';
import { canUseCondaForge, INSTALL_PYTHON } from './conda-forge-programs.ts';

/** npm is not listed, because it comes with the environment's Node. */
export type BuildTool = 'micromamba' | 'uv' | 'crane';

const INSTALLER = fileURLToPath(new URL('install-tool.main.ts', import.meta.url));
const REACH_SOURCES =
  'check the access to conda-forge and PyPI; a mirror is `channel_alias` in ~/.condarc, and `index-url` in ~/.config/pip/pip.conf';

const installing = new Map<BuildTool, Promise<string>>();

/**
 * The folder of a tool, which is installed from conda-forge at its first use. An installation outlives a build that is stopped.
 *
 * @throws BuildFailure
 */
export async function toolFolder(tool: BuildTool, note: (text: string) => void, signal: AbortSignal): Promise<string> {
  const found = findProgram(tool);
  if (found !== undefined) return found;
  signal.throwIfAborted();
  note(`installing ${tool} from conda-forge on this builder (once)`);
  const installed = installing.get(tool) ?? install(tool).finally(() => installing.delete(tool));
  installing.set(tool, installed);
  return Promise.race([installed, once(signal, 'abort').then(() => Promise.reject(new BuildFailure('stopped')))]);
}

function install(tool: BuildTool): Promise<string> {
  return installInBackground(tool).catch(({ message, fix }: GridError) => {
    throw new BuildFailure(`the builder could not install ${tool}: ${message}. Fix: on the builder, ${fix}`);
  });
}

/** Installs a program from conda-forge in a process of its own, and returns its folder. @throws GridError BAD_CONFIGURATION */
export async function installInBackground(name: ProgramName, { detached = false } = {}): Promise<string> {
  const child = spawn(process.execPath, ['--no-warnings', INSTALLER, name], { detached, stdio: ['ignore', 'ignore', 'pipe'] });
  const [stderr] = await Promise.all([readText(child.stderr), once(child, 'close')]);
  const folder = findProgram(name);
  if (folder !== undefined) return folder;
  const reason = oneLine(stderr.replaceAll(/^(Installing| +still) .*/gm, '').slice(-1000), 1000);
  throw new GridError('BAD_CONFIGURATION', reason, { fix: canUseCondaForge() ? REACH_SOURCES : `run ${INSTALL_PYTHON}` });
}
