import { execFile, spawnSync } from 'node:child_process';
import { chownSync, readdirSync } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';

import { beforeEach, describe, expect, it } from 'vitest';

import { findSandbox, type FoundSandbox } from '#agent/sandbox/find-sandbox.ts';
import { checkSeccomp } from '#bin/doctor/agent.ts';
import { anySandbox, commandDriver } from '#tests/support/command-driver.ts';
import { writeTree } from '#tests/support/environments.ts';
import { hasFullSandbox, TEST_MACHINE } from '#tests/support/sandbox-grade.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const runsOnLinux = process.platform === 'linux' && anySandbox.takesPrograms;

/** The sandbox of an agent that this command starts. */
async function foundBelow([program = '', ...args]: readonly string[], workFolder?: string): Promise<FoundSandbox> {
  const script = `const { findSandbox } = await import('#agent/sandbox/find-sandbox.ts');
    console.log(JSON.stringify(await findSandbox(${JSON.stringify({ ...TEST_MACHINE, workFolder })})))`;
  return JSON.parse((await promisify(execFile)(program, [...args, process.execPath, '-e', script])).stdout) as FoundSandbox;
}

describe.runIf(runsOnLinux)('the self-test in the folder of commands', { timeout: 60_000 }, () => {
  it('leaves nothing there', async () => {
    const workFolder = await temporaryFolder('work');
    expect((await findSandbox({ ...TEST_MACHINE, workFolder })).sandbox.takesPrograms).toBe(true);
    expect(readdirSync(workFolder)).toEqual([]);
  });

  it('names a folder that holds no files, and the options that move it', async () => {
    const { sandbox, problem } = await findSandbox({ ...TEST_MACHINE, workFolder: '/proc' });
    expect(sandbox.takesPrograms).toBe(false);
    expect(problem).toEqual({ reason: expect.stringContaining('does not work in /proc'), fix: expect.stringMatching(/--state.*--data/) });
  });

  it.runIf(process.getuid?.() === 0)('names a folder that only the agent can use', async () => {
    const workFolder = await temporaryFolder('work');
    chownSync(workFolder, 23_456, 23_456);
    const { problem } = await findSandbox({ path: '', own: 'always', workFolder });
    expect(problem?.reason).toContain(`does not work in ${workFolder}`);
  });

  it.runIf(hasFullSandbox && process.getuid?.() === 0)('does not turn commands off for a disk that is full at the start', async () => {
    const folder = await temporaryFolder('full');
    const mount = ['bwrap', '--dev-bind', '/', '/', 'sh', '-c', 'mount -t tmpfs -o size=4k none "$0" && exec "$@"', folder];
    expect((await foundBelow(mount, folder)).sandbox).toMatchObject({ takesPrograms: true, layouts: ['prefix', 'root'] });
  });
});

describe.runIf(runsOnLinux)('doctor', { timeout: 60_000 }, () => {
  it('names a parent that holds the seccomp listener, as WSL does with mirrored networking', async ({ skip }) => {
    skip((await findSandbox(TEST_MACHINE)).watchProblem !== undefined, 'this machine has no seccomp listener to hold');
    const [prctl, seccomp] = process.arch === 'x64' ? [157, 317] : [167, 277];
    const holder = `my $allow = pack 'S C C L', 6, 0, 0, 0x7fff0000; syscall ${prctl}, 38, 1, 0, 0, 0;
      syscall(${seccomp}, 1, 8, pack 'S x6 P', 1, $allow); exit !!system @ARGV`;
    const found = await foundBelow(['perl', '-e', holder]);
    expect(found.sandbox.takesPrograms).toBe(true);
    expect(checkSeccomp(found)[0]).toMatchObject({ detail: expect.stringContaining('EBUSY'), fix: expect.stringContaining('mirrored') });
  });

  it.each([
    ['prctl and seccomp', ['sandbox speed']],
    ['prctl', []],
  ])('rates a kernel that mitigates Spectre via %s', async (mode, checks) => {
    const root = await temporaryFolder('system');
    const spec_store_bypass = `Mitigation: Speculative Store Bypass disabled via ${mode}\n`;
    writeTree(path.join(root, 'sys/devices/system/cpu/vulnerabilities'), { spec_store_bypass });
    expect(checkSeccomp({ sandbox: anySandbox }, root).map(({ check }) => check)).toEqual(checks);
  });
});

describe.runIf(runsOnLinux && process.arch === 'x64')('a 32-bit program', () => {
  const { reasonOf } = commandDriver({ sandbox: anySandbox });
  /** An ELF header, one segment, and the system call `exit(0)`. */
  const CREATE = String.raw`perl -e 'print pack "a16 S2 L5 S6 L8 H*", "\x7fELF\1\1\1", 2, 3, 1, 0x8048054, 52, 0, 0, 52, 32, 1, 0, 0, 0,
    1, 0, 0x8048000, 0, 93, 93, 5, 4096, "b80100000031dbcd80"' >solver; chmod +x solver`;

  beforeEach(async ({ skip }) => {
    const { status } = spawnSync('sh', ['-c', `${CREATE}; ./solver`], { cwd: await temporaryFolder('solver') });
    skip(status === 126, 'this kernel runs no 32-bit programs');
  });

  it.each(['exec ./solver', '{ ./solver; } 2>/dev/null; exit $?'])('is named as the cause of the failure of %s', async (command) => {
    expect(await reasonOf({ run: `${CREATE}; ${command}` })).toContain('cannot run 32-bit programs');
  });

  it('fails the shard even if its script carries on', async () => {
    expect(await reasonOf({ run: `${CREATE}; ./solver; true` })).toContain('cannot run 32-bit programs');
  });
});
