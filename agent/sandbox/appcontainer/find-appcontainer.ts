import { loadWin32 } from '#runtime/os/windows/win32.ts';

import { type FoundSandbox, problemIn, problemOf, withoutCommands } from '../sandbox-problem.ts';
import { bareProcess } from '../sandbox.ts';
import { testMemoryLimit, testProcess, testTree } from '../self-test.ts';
import { createAppContainer } from './appcontainer.ts';
import { openContainers } from './containers.ts';
import { LAUNCHER } from './launch.ts';

const name = 'an AppContainer';
const fix = 'run the agent in WSL 2 (docs/operate/wsl.md), and report the output of `corpgrid doctor --self-test`';

/** @throws if koffi does not load */
export async function findAppContainer(workFolder?: string): Promise<FoundSandbox> {
  const containers = openContainers(loadWin32());
  const localAppData = process.env['LOCALAPPDATA'];
  if (localAppData !== undefined) await containers.removeStale(localAppData);
  const sandbox = createAppContainer({ containers, launcher: LAUNCHER });
  const problem = await problemOf(testProcess(sandbox), { name, subject: 'process', fix });
  if (problem !== null) return { sandbox: bareProcess, problem };
  const forMemory = await problemOf(testMemoryLimit(sandbox), { name, subject: 'process' });
  // The Job Object is all that limits a command.
  if (forMemory !== null) return withoutCommands({ ...sandbox, grade: 'limited' }, forMemory);
  return withoutCommands(sandbox, await problemIn(workFolder, (folder) => testTree(sandbox, folder), { name, subject: 'command', fix }));
}
