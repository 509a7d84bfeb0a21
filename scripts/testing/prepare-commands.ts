import { spawnSync } from 'node:child_process';
import path from 'node:path';

import { installFromCondaForge } from '#agent/builds/conda-forge-programs.ts';
import { findSandbox } from '#agent/sandbox/find-sandbox.ts';
import { installForSandbox } from '#bin/commands/agent/install-for-sandbox.ts';

import { requiredTools } from './find-tools.ts';

/** The folders whose tests run commands or build environments. */
const RUNS_COMMANDS = /^tests\/(integration|faults|e2e|conformance|contract\/drivers|unit\/(agent|bin))/;

const isOnPath = (program: string): boolean => spawnSync(program, ['--version'], { stdio: 'ignore' }).status === 0;

/** Tests and their agents find programs on the PATH, also where they have another cache. */
function addToPath(folder: string): void {
  process.env['PATH'] += path.delimiter + folder;
}

export function obtainMicromamba(): void {
  const micromamba = isOnPath('micromamba') ? undefined : installFromCondaForge('micromamba');
  if (micromamba !== undefined) addToPath(path.join(micromamba, 'bin'));
}

/** Obtains the sandbox and micromamba as an agent does. Returns why commands cannot be tested, if the files test any. */
export async function prepareCommands(files: readonly string[]): Promise<string[]> {
  if (!files.some((file) => RUNS_COMMANDS.test(file))) return [];
  const isLinux = process.platform === 'linux';
  const bubblewrap = isLinux && !isOnPath('bwrap') ? installForSandbox('bubblewrap') : undefined;
  if (bubblewrap !== undefined) addToPath(path.dirname(bubblewrap));
  // Without access to conda-forge, the tests of environments are counted as skipped.
  obtainMicromamba();
  const own = requiredTools().has('bubblewrap') ? undefined : 'always';
  const { sandbox, problem } = await findSandbox({ installForSandbox, leavesCgroup: true, own });
  process.env['TEST_SANDBOX_GRADE'] = sandbox.own !== undefined ? 'own' : isLinux && sandbox.takesPrograms ? 'full' : 'other';
  if (sandbox.takesPrograms) return [];
  return [`the tests of commands cannot run here: ${problem?.reason}${problem?.fix === undefined ? '' : `\n  fix: ${problem.fix}`}`];
}
