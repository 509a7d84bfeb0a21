import { mkdirSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { expect, it } from 'vitest';

import { environmentOf } from '#agent/sandbox/appcontainer/appcontainer.ts';
import { commandLineOf, environmentBlockOf } from '#agent/sandbox/appcontainer/command-line.ts';
import { endOf, findExecutable, startCommand } from '#agent/sandbox/appcontainer/command.ts';
import { fillCmd } from '#contract/jobs/cmd-line.ts';
import { loadWin32 } from '#runtime/os/windows/win32.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

it('the Windows structures have the sizes of the 64-bit SDK', () => {
  const { koffi } = loadWin32();
  const sizes = {
    JOBOBJECT_EXTENDED_LIMIT_INFORMATION: 144,
    JOBOBJECT_BASIC_ACCOUNTING_INFORMATION: 48,
    STARTUPINFOEXW: 112,
    PROCESS_INFORMATION: 24,
    SECURITY_CAPABILITIES: 24,
    EXPLICIT_ACCESS_W: 48,
  };
  expect(Object.fromEntries(Object.keys(sizes).map((name) => [name, koffi.sizeof(name)]))).toEqual(sizes);
});

it.each([
  ['plain', 'plain'],
  ['', '""'],
  ['C:\\a b\\', '"C:\\a b\\\\"'],
  ['C:\\a\\', 'C:\\a\\'],
  ['{"a":"\\"b"}', '"{\\"a\\":\\"\\\\\\"b\\"}"'],
])('the argument %j is %s in a Windows command line', (word, quoted) => expect(commandLineOf(['x', word])).toBe(`x ${quoted}`));

it('a Windows environment is sorted, and a job’s Path replaces PATH', () => {
  expect(environmentBlockOf({ PATH: 'a', b: '2', A: '1', Path: 'c' })).toBe('A=1\0b=2\0Path=c\0');
});

it('a Windows command gets the variables without which nvidia-smi fails', () => {
  const folder = expect.stringMatching(/\\Program Files$/);
  expect(environmentOf({ tmp: 'T' } as never)).toMatchObject({ ProgramFiles: folder, ProgramW6432: folder });
});

it('a Windows command is an executable on the PATH or at a path, and never a batch file', async () => {
  const folder = await temporaryFolder('programs');
  mkdirSync(path.join(folder, 'bin'));
  for (const name of ['bin/tool.exe', 'own.exe', 'bin/script.bat']) writeFileSync(path.join(folder, name), '');
  const find = (name: string): string | undefined => findExecutable(name, folder, { PATH: '/nowhere', Path: path.join(folder, 'bin') });
  expect(['tool', 'tool.exe', './own', 'own', 'script.bat', 'script'].map((name) => find(name)?.slice(folder.length))).toEqual([
    '/bin/tool.exe',
    '/bin/tool.exe',
    '/own.exe',
    undefined,
    undefined,
    undefined,
  ]);
});

it.each([
  [['go {x}'], 'a&b', 'go.bat'],
  [['echo a&&npm run {x}'], '%OS%', 'npm.cmd'],
  [['"my go" {x}'], 'a&b', 'my go.bat'],
  [['my go', '{x}'], 'a&b', 'my go.bat'],
  [['go {x}'], 'a b', 'ENOENT'],
  [['tool {x}'], 'a&b', 'ENOENT'],
])('a batch file without its extension gets no special character: %j with %j', async (words, value, reason) => {
  const work = await temporaryFolder('batch');
  mkdirSync(path.join(work, 'bin'));
  for (const name of ['go.bat', 'my go.bat', 'bin/npm.cmd']) writeFileSync(path.join(work, name), '');
  const { argv, env } = fillCmd(['cmd', '/c', ...words], () => value) ?? {};
  // This PATH has no cmd.exe, so a command that passes the check ends with ENOENT.
  const command = { argv, env: { ...env, PATH: path.join(work, 'bin') } };
  const { ended } = await startCommand({} as never, {} as never, { work } as never, command as never, []);
  expect(await ended).toMatchObject({ startError: expect.stringContaining(reason) });
});

it('a crash on Windows is no exit code, and only a bad program is the job’s fault when it does not start', () => {
  const usage = { peakBytes: 5, exceeded: null };
  expect(endOf({ type: 'exit', code: 3, leftovers: 0 }, usage)).toMatchObject({ code: 3, signal: null, maxResidentBytes: 5 });
  expect(endOf({ type: 'exit', code: 0xc000_0005, leftovers: 0 }, usage)).toMatchObject({ code: null, signal: 'status 0xc0000005' });
  expect(endOf({ type: 'failed', reason: 'x', code: 193 }, usage)).toMatchObject({ kind: 'exit', startError: 'ENOEXEC' });
  expect(endOf({ type: 'failed', reason: 'x', code: 740 }, usage)).toMatchObject({ startError: 'it requires an administrator' });
  expect(endOf({ type: 'failed', reason: 'no profile', code: null }, usage)).toMatchObject({ kind: 'lost', reason: 'no profile' });
  expect(endOf(undefined, usage)).toMatchObject({ kind: 'lost' });
});
