import { spawnSync } from 'node:child_process';
import { chmodSync, closeSync, openSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { describe, expect, it, onTestFinished } from 'vitest';

import { findSandbox, type FoundSandbox } from '#agent/sandbox/find-sandbox.ts';
import { bareProcess } from '#agent/sandbox/sandbox.ts';
import { holesOf } from '#agent/sandbox/self-test.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const hasBubblewrap = spawnSync('bwrap', ['--version']).status === 0;

/** With that shell script in the place of bubblewrap. */
async function foundWith(script: string): Promise<FoundSandbox> {
  const folder = await temporaryFolder('bwrap');
  const file = path.join(folder, 'bwrap');
  writeFileSync(file, `#!/bin/sh\n${script}\n`);
  chmodSync(file, 0o755);
  return findSandbox({ path: folder });
}

describe.runIf(process.platform === 'linux')('the sandbox of a machine', () => {
  it.runIf(hasBubblewrap)('is bubblewrap, when nothing gets out of it', async () => {
    const { sandbox, problem } = await findSandbox();
    expect([sandbox.grade, sandbox.takesPrograms, problem]).toEqual(['limited', true, undefined]);
  });

  it.runIf(hasBubblewrap)('keeps what its agent was started with from what runs in it: a file that was open there', async () => {
    const room = path.resolve(import.meta.dirname, '../../../../agent/sandbox/find-sandbox.ts');
    const look = `import(${JSON.stringify(room)}).then(async (m) => console.log(JSON.stringify(await m.findSandbox())))`;
    const file = openSync('/etc/passwd', 'r');
    onTestFinished(() => closeSync(file));
    // Node itself hands on no descriptor that is lower than this one.
    const stdio = ['ignore', 'pipe', 'inherit', ...Array.from({ length: 20 }, () => 'ignore' as const), file] as const;
    const { stdout } = spawnSync(process.execPath, ['-e', look], { encoding: 'utf8', stdio: [...stdio] });
    expect(JSON.parse(stdout)).toEqual({ sandbox: { grade: 'limited', takesPrograms: true } });
  });

  it('is none when something gets out', async () => {
    const { sandbox, problem } = await foundWith('while [ "$1" != -- ]; do shift; done; shift; exec "$@" 3<&-');
    expect(sandbox.grade).toBe('weak');
    for (const hole of ['reads files that it was not given', 'starts other programs', 'sees other processes', 'reaches the network'])
      expect(problem?.reason).toContain(hole);
  });

  it.runIf(hasBubblewrap)('takes no native programs when a process tree can reach the network', async () => {
    // Only process trees get their options through a pipe.
    const script = `if [ "\${10}" = --args ]; then a=$1 b=$2; shift 2; exec bwrap "$a" "$b" --share-net "$@"; fi; exec bwrap "$@"`;
    const { sandbox, problem } = await foundWith(script);
    expect([sandbox.grade, sandbox.takesPrograms, problem?.reason]).toEqual([
      'limited',
      false,
      'a program in bubblewrap here reaches the network',
    ]);
  });

  it('is none when nothing runs in it, and whoever runs the machine is told what to do', async () => {
    const { sandbox, problem } = await foundWith('echo "bwrap: setting up uid map: Permission denied" >&2; exit 1');
    expect(sandbox.grade).toBe('weak');
    expect(problem?.reason).toContain('uid map: Permission denied');
    expect(problem?.fix).toContain('bwrap-userns-restrict');
  });

  it.runIf(hasBubblewrap)('is a bubblewrap that was brought, where the machine has none of its own', async () => {
    const bring = (): string => spawnSync('/bin/sh', ['-c', 'command -v bwrap'], { encoding: 'utf8' }).stdout.trim();
    expect((await findSandbox({ path: await temporaryFolder('nothing'), bring })).sandbox.grade).toBe('limited');
  });

  it('is none without bubblewrap', async () => {
    const found = await findSandbox({ path: await temporaryFolder('nothing') });
    expect([found.sandbox.grade, found.problem?.reason]).toEqual(['weak', 'bubblewrap is not installed']);
  });
});

it('a sandbox whose program cannot be started is an error, and no more', async () => {
  const broken = { ...bareProcess, spawn: () => bareProcess.spawn({ file: '/nowhere', args: [], cwd: '/', reads: [], writes: [] }) };
  await expect(holesOf(broken)).rejects.toThrow(/ENOENT/);
});

it('a system without one that we know is told as it is', async () => {
  const { sandbox, problem } = await findSandbox({ platform: 'win32' });
  expect([sandbox.grade, problem?.reason]).toEqual(['weak', expect.stringContaining('win32')]);
});
