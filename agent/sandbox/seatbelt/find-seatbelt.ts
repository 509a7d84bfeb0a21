import { messageOf } from '#runtime/errors.ts';

import { type FoundSandbox, problemIn, problemOf, withoutCommands } from '../sandbox-problem.ts';
import { bareProcess } from '../sandbox.ts';
import { testMemoryLimit, testProcess, testTree } from '../self-test.ts';
import { LIBSYSTEM, type LibSystem, openLibSystem } from './libsystem.ts';
import { createSeatbelt, SANDBOX_EXEC } from './seatbelt.ts';

const name = 'Seatbelt';
const fix = 'do not start the agent inside another sandbox; otherwise report the output of `corpgrid doctor --self-test`';

/** Without koffi or a working watchdog the profile still confines modules and kernels, which also poll their own memory. */
export async function findSeatbelt(
  paths: Partial<Record<'sandboxExec' | 'library' | 'workFolder', string | undefined>> = {},
): Promise<FoundSandbox> {
  const { sandboxExec = SANDBOX_EXEC, library = LIBSYSTEM, workFolder } = paths;
  let system: LibSystem | undefined;
  let reason = '';
  try {
    system = openLibSystem(library);
  } catch (error) {
    reason = messageOf(error);
  }
  const sandbox = createSeatbelt({ sandboxExec, library, system });
  const problem = await problemOf(testProcess(sandbox), { name, subject: 'process', fix });
  if (problem !== null) return { sandbox: bareProcess, problem };
  if (system === undefined) return withoutCommands(sandbox, { reason });
  const run = async (folder: string): Promise<string[]> =>
    (await Promise.all([testMemoryLimit(sandbox), testTree(sandbox, folder)])).flat();
  return withoutCommands(sandbox, await problemIn(workFolder, run, { name, subject: 'command' }));
}
