import { existsSync } from 'node:fs';
import path from 'node:path';

import type { ShardFailure } from '#contract/jobs/failure.ts';
import { shellWord } from '#runtime/os/shell-word.ts';

const PROGRAM_NAME = /^\w[\w.+-]*$/;
const ownPath = (): string => process.env['PATH'] ?? '';

/** Whether this machine can send the program that a failure lacks. Another machine has chosen the name, so only the PATH is searched. */
function hasProgramOf({ missingProgram: program }: Partial<ShardFailure>, searchPath = ownPath()): boolean {
  if (program === undefined || process.platform !== 'linux') return false;
  return PROGRAM_NAME.test(program)
    ? searchPath.split(path.delimiter).some((folder) => existsSync(path.join(folder, program)))
    : program.includes('/');
}

/** The option that supplies the program of this failure, or null. */
export function missingProgramAdvice(failure: Partial<ShardFailure>, searchPath = ownPath()): string | null {
  const program = failure.missingProgram;
  if (program === undefined) return null;
  if (hasProgramOf(failure, searchPath)) return `The job can use your own copy of the program. Add --bring ${shellWord(program)}`;
  return PROGRAM_NAME.test(program) ? `conda-forge may have a package of that name. Add --conda ${program.toLowerCase()}` : null;
}
