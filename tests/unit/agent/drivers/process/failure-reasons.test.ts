import { expect, it } from 'vitest';

import { exitFailure, startFailure } from '#agent/drivers/process/failure-reasons.ts';
import type { ProgramLimits } from '#agent/drivers/process/program-limits.ts';
import type { CommandExit } from '#agent/sandbox/process-tree.ts';
import { missingProgramAdvice } from '#bin/advice/missing-program.ts';

const exit = (stderr: string, code = 127) => exitFailure({ code, signal: null } as CommandExit, { stderr }, {} as ProgramLimits);
const NO_LIBRARY = exit(
  './solver: error while loading shared libraries: libf.so: cannot open shared object file: No such file or directory\n',
);

it.runIf(process.platform === 'linux').each([
  ['--bring sh', startFailure('ENOENT', 'sh')],
  ['--conda no-such-tool', startFailure('ENOENT', 'no-such-tool')],
  ['--bring /usr/local/go/bin/go', startFailure('ENOENT', '/usr/local/go/bin/go')],
  ["--bring '/home/a/my tools/solve'", exit('sh: 1: /home/a/my tools/solve: not found\n')],
  ['--conda no-such-tool', exit('run.sh: line 3: no-such-tool: command not found\n')],
  ['--bring sh', exit('/usr/bin/env: ‘sh’: No such file or directory\n')],
  ['--bring ./solver', NO_LIBRARY],
  ['--bring ./solver', exit("./solver: /lib/libc.so.6: version `GLIBC_2.38' not found (required by ./solver)\n", 1)],
])('a missing program or library names %s', (option, failure) => {
  expect(failure.message).not.toMatch(/--(bring|conda)/);
  expect(missingProgramAdvice(failure, '/bin')?.split('. Add ')[1]).toBe(option);
});

it('does not call a missing library a command, or offer to bring a file of the job', () => {
  expect(NO_LIBRARY.message).toMatch(/^the program ended with exit code 127 \(".\/solver" needs the library libf.so,/);
  expect(missingProgramAdvice(startFailure('ENOENT', './typo.sh'))).toBeNull();
});
