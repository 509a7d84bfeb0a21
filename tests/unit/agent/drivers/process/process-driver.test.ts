import { chmodSync, copyFileSync, existsSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { afterEach, describe, expect, it } from 'vitest';

import type { DriverRequest } from '#agent/drivers/driver.ts';
import { createProcessDriver } from '#agent/drivers/process/process-driver.ts';
import { findSandbox } from '#agent/sandbox/find-sandbox.ts';
import { realHost } from '#runtime/host.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

const LIMITS = { memoryMiB: 64, timeoutSeconds: 60, outputMiB: 1 };
const { sandbox } = await findSandbox();

type Wish = Partial<DriverRequest> & { readonly input?: string };

/** A file of this system when it is a path, and else a script. */
async function requestFor(program: string, { input = '', ...more }: Wish = {}): Promise<DriverRequest> {
  const folder = await temporaryFolder('program');
  const [modulePath, inputPath] = ['program', 'input'].map((name) => path.join(folder, name)) as [string, string];
  if (program.startsWith('/')) copyFileSync(program, modulePath);
  else writeFileSync(modulePath, program);
  // As it comes from the grid: nobody may run it yet.
  chmodSync(modulePath, 0o600);
  writeFileSync(inputPath, input);
  const outputPath = path.join(folder, 'output');
  return { modulePath, inputPath, outputPath, args: [], limits: LIMITS, signal: new AbortController().signal, ...more };
}

afterEach(async () => {
  // Node drops the handle of a process one turn after its exit.
  await waitUntil('no process is left', () => !process.getActiveResourcesInfo().includes('ProcessWrap'), 1000);
});

describe.runIf(sandbox.takesPrograms)('a native program', () => {
  const driver = createProcessDriver({ host: realHost(), sandbox });

  async function outputOf(program: string, wish?: Wish): Promise<string> {
    const request = await requestFor(program, wish);
    const result = await driver.run(request);
    expect(result).toMatchObject({ ok: true });
    return readFileSync(request.outputPath, 'utf8');
  }

  async function reasonOf(program: string, wish?: Wish): Promise<string> {
    const request = await requestFor(program, wish);
    const result = await driver.run(request);
    expect(existsSync(request.outputPath)).toBe(false);
    return result.ok ? 'it succeeded' : result.reason;
  }

  it('turns its input into its output', async () => {
    expect(await outputOf('/usr/bin/sort', { args: ['-r'], input: 'a\nc\nb\n' })).toBe('c\nb\na\n');
  });

  it('may be a script whose interpreter the machine has', async () => {
    expect(await outputOf('#!/bin/sh\nread -r line; echo "$1 $line"', { args: ['it\'s "said"'], input: 'so\n' })).toBe('it\'s "said" so\n');
  });

  it('may go back in its output, and open it by name', async () => {
    const script =
      '#!/usr/bin/perl\nopen(my $out, "+<", "/dev/stdout") or die $!; print $out "....\\n"; seek($out, 1, 0); print $out "ab";';
    expect(await outputOf(script)).toBe('.ab.\n');
  });

  it('has failed when it says so, and its last words are told', async () => {
    expect(await reasonOf('#!/bin/sh\necho half; echo "no such model" >&2; exit 3')).toBe(
      'the program ended with exit code 3; its stderr ends: no such model',
    );
    expect(await reasonOf('#!/bin/sh\nkill -SEGV $$')).toContain('SIGSEGV');
    const steps = '#!/usr/bin/perl\nprint STDERR "step $_ is done\\n" for 1 .. 10_000; die "no licence found\\n";';
    expect(await reasonOf(steps)).toMatch(/step 10000 is done no licence found$/);
  });

  it('says what is missing when it cannot be started', async () => {
    expect(await reasonOf('#!/usr/bin/no-such-interpreter\n')).toBe(
      'its machine cannot start the program (No such file or directory): the interpreter that its first line names, or the loader that it was linked for, has to be in /usr',
    );
  });

  it('cannot put more than one line into its reason, whoever it pretends to be', async () => {
    const pretends = '#!/bin/sh\nprintf "prlimit: failed to execute x: \\033[2J$1\\n" >&2; exit 127';
    const reason = await reasonOf(pretends, { args: ['x'.repeat(4000)] });
    expect([reason.length <= 2000, /\p{Cc}/u.test(reason)]).toEqual([true, false]);
  });

  it('is ended when it runs too long, and when it is stopped', async () => {
    expect(await reasonOf('#!/bin/sh\nwhile :; do :; done', { limits: { ...LIMITS, timeoutSeconds: 1 } })).toContain(
      'limits.timeoutSeconds',
    );
    const abort = new AbortController();
    const request = await requestFor('#!/bin/sh\necho begun; trap "" TERM INT HUP; while :; do :; done', { signal: abort.signal });
    const result = driver.run(request);
    await waitUntil('it runs', () => existsSync(request.outputPath) && readFileSync(request.outputPath).length > 0);
    abort.abort();
    expect(await result).toEqual({ ok: false, reason: 'stopped' });
  });

  it('writes no more than it may', async () => {
    const write = (bytes: number): string => `#!/usr/bin/perl\n$SIG{XFSZ} = "IGNORE"; print "x" x ${bytes};`;
    expect(await outputOf(write(1024 * 1024))).toHaveLength(1024 * 1024);
    expect(await reasonOf(write(1024 * 1024 + 1))).toBe('the output is larger than limits.outputMiB');
    expect(await reasonOf('#!/usr/bin/perl\nprint "x" x 3_000_000;')).toBe('the output is larger than limits.outputMiB');
  });

  it('gets no more memory than it may, in whatever way it asks for it', async () => {
    expect(await reasonOf('#!/usr/bin/perl\nmy $all = "x" x 100_000_000; print length $all;')).toContain('ut of memory');
    // mmap: shared and of no file, or growing downwards; memfd_create; shmget.
    const asks = [
      'syscall(9, 0, 100_000_000, 3, 0x21, -1, 0)',
      'syscall(9, 0, 100_000_000, 3, 0x122, -1, 0)',
      'syscall(319, $name, 0)',
      'syscall(29, 0, 4096, 01600)',
    ];
    const script = `#!/usr/bin/perl\nmy $name = "x"; print join(" ", map { $_ < 0 ? "none" : "some" } ${asks.join(', ')});`;
    if (process.arch === 'x64') expect(await outputOf(script)).toBe('none none none none');
  });

  it('is ended when it hides memory from its limit: what may be written to no more is not counted', async () => {
    // mmap, pread from the input, mprotect: 1 GiB in pieces of 16 MiB.
    const take = 'my $at = syscall(9, 0, 16 << 20, 3, 0x22, -1, 0); syscall(17, 0, $at, 16 << 20, 0); syscall(10, $at, 16 << 20, 1);';
    const hide = `#!/usr/bin/perl\nfor (1 .. 64) { ${take} } 1 while 1;`;
    const input = 'x'.repeat(16 * 1024 * 1024);
    if (process.arch === 'x64') expect(await reasonOf(hide, { input })).toBe('the program took more memory than limits.memoryMiB allows');
  });

  it('gives way to all others, also where Linux shares its processors among sessions first', async () => {
    const waits = '#!/bin/sh\nuntil [ "$nice" = 10 ]; do read -r _ _ nice </proc/self/autogroup; done; echo "$nice"';
    if (existsSync('/proc/self/autogroup')) expect(await outputOf(waits, { limits: { ...LIMITS, timeoutSeconds: 10 } })).toBe('10\n');
  });

  it('gets at nothing that is not its own', async () => {
    const secret = path.join(await temporaryFolder('secret'), 'key');
    writeFileSync(secret, 'secret');
    process.env['CORPGRID_TEST_SECRET'] = 'in the environment';
    const holes = [
      ['reads a file of the agent', `open(my $f, "<", "${secret}")`],
      ['reads /etc/passwd', 'open(my $f, "<", "/etc/passwd")'],
      ['writes into /usr', 'open(my $f, ">", "/usr/bin/corpgrid-test")'],
      ['writes into /tmp', 'open(my $f, ">", "/tmp/corpgrid-test") || open($f, ">", "/dev/shm/x") || open($f, ">", "/usr/local/x")'],
      ['changes itself', 'open(my $f, "+<", $0)'],
      ['changes the kernel', 'open(my $f, "+<", "/proc/sys/kernel/core_pattern")'],
      ['starts another program', 'defined(my $p = fork)'],
      ['reaches the network', 'socket(my $s, 2, 1, 0)'],
      ['reaches this machine', 'socket(my $s, 1, 1, 0)'],
      [
        'sees the environment of the agent',
        'do { local $/; my $all = ""; for (</proc/*/environ>) { open(my $f, "<", $_) && ($all .= <$f> // "") } $all =~ /CORPGRID/ }',
      ],
      ['leaves its group, in which it is held while its machine is paused', 'setpgrp(0, 0) || do { require POSIX; POSIX::setsid() > 0 }'],
      ['has itself woken while it is held', 'fcntl(STDIN, 10, 18)'],
      ['holds up whoever opens a file', 'open(my $f, "<", $0) && fcntl($f, 1024, 1)'],
      ['sees other processes', '(() = </proc/[0-9]*>) > 2'],
      ['mounts', 'my ($from, $to, $type) = ("none", "/proc", "tmpfs"); syscall(165, $from, $to, $type, 0, 0) == 0'],
    ];
    const script = `#!/usr/bin/perl\n${holes.map(([what, attempt]) => `print "${what}\\n" if eval { ${attempt} };`).join('\n')}\nprint "tried\\n";`;
    expect(await outputOf(script)).toBe('tried\n');
    delete process.env['CORPGRID_TEST_SECRET'];
  });
});
