import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';

import { oneLine } from '#agent/drivers/one-line.ts';
import { findProgram, INSTALL_MICROMAMBA } from '#runtime/programs/programs.js';

import { BuildFailure } from './build-failure.ts';

/** npm is not among them: it comes with the Node of the environment. */
export const BUILD_TOOLS = ['micromamba', 'uv', 'crane'] as const;
export type BuildTool = (typeof BUILD_TOOLS)[number];

const INSTALLER = fileURLToPath(new URL('install-tool.main.ts', import.meta.url));
/** The exit code of the installer on a machine without micromamba, mamba and conda. */
export const NO_CONDA = 3;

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
  return new Promise((resolve, reject) => {
    execFile(process.execPath, ['--no-warnings', INSTALLER, tool], (error, _stdout, stderr) => {
      const folder = findProgram(tool);
      if (folder !== undefined) return resolve(folder);
      const reason =
        error?.code === NO_CONDA
          ? `the builder needs ${tool} from conda-forge, but has no micromamba, mamba or conda. Fix: as the agent’s user, run this on the builder: ${INSTALL_MICROMAMBA}`
          : `the builder could not install ${tool}: ${oneLine(stderr.replace(/^Installing.*/, '').slice(-1000), 1000)}. Fix: an admin must check that the builder reaches conda-forge`;
      reject(new BuildFailure(reason));
    });
  });
}
