import { spawnSync } from 'node:child_process';
import { chmodSync, closeSync, copyFileSync, openSync, readFileSync, writeFileSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { getPriority } from 'node:os';
import path from 'node:path';

import { describe, expect, it, onTestFinished, vi } from 'vitest';

import { userNamespaceFix } from '#agent/sandbox/bubblewrap/user-namespaces.ts';
import { findSandbox, type FoundSandbox } from '#agent/sandbox/find-sandbox.ts';
import { obstacleOf } from '#agent/sandbox/sandbox-problem.ts';
import { bareProcess } from '#agent/sandbox/sandbox.ts';
import { testLinuxProcess, testProcess } from '#agent/sandbox/self-test.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';
import { hasFullSandbox } from '#tests/support/sandbox-grade.ts';

/** It may be in CorpGrid's cache, and an agent starts it without a PATH. */
const BUBBLEWRAP = spawnSync('/bin/sh', ['-c', 'command -v bwrap'], { encoding: 'utf8' }).stdout?.trim() ?? '';
const hasBubblewrap = BUBBLEWRAP !== '' && hasFullSandbox;

/** With this shell script in the place of bubblewrap. */
async function foundWith(script: string): Promise<FoundSandbox> {
  return findSandbox({ path: await folderWith(script) });
}

async function folderWith(script: string): Promise<string> {
  const folder = await temporaryFolder('bwrap');
  const file = path.join(folder, 'bwrap');
  writeFileSync(file, `#!/bin/sh\n${script.replaceAll('exec bwrap', `exec '${BUBBLEWRAP}'`)}\n`);
  chmodSync(file, 0o755);
  return folder;
}

/** With a bubblewrap whose first `count` probes hang until their time limit. `niceness`: that of each process probe. */
async function foundAfterTimeouts(count: number) {
  const folder = await temporaryFolder('hangs');
  const fifo = path.join(folder, 'fifo');
  const log = path.join(folder, 'log');
  spawnSync('mkfifo', [`${fifo}1`, `${fifo}2`]);
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'], shouldAdvanceTime: true });
  onTestFinished(() => void vi.useRealTimers());
  const found = foundWith(`case "$*" in *process-probe*)
      nice >> ${log}; n=$(wc -l < ${log})
      if [ $n -le ${count} ]; then echo > ${fifo}$n; exec tail -f /dev/null; fi
    esac
    exec bwrap "$@"`);
  for (let probe = 1; probe <= count; probe++) {
    await readFile(`${fifo}${probe}`);
    vi.advanceTimersByTime(probe === 1 ? 20_000 : 60_000);
  }
  return { ...(await found), niceness: readFileSync(log, 'utf8').trim().split('\n').map(Number) };
}

describe.runIf(process.platform === 'linux')('the sandbox of a machine', () => {
  it.runIf(hasBubblewrap)('is bubblewrap if it passes the self-test', async () => {
    const { sandbox, problem } = await findSandbox();
    expect([sandbox.grade, sandbox.takesPrograms, problem]).toEqual(['limited', true, undefined]);
    // The probe of macOS and Windows also finds nothing in a sandbox that works.
    expect(await testProcess(sandbox)).toEqual([]);
  });

  it.runIf(hasBubblewrap)('does not pass on a descriptor that the agent inherited', async () => {
    const module = path.resolve(import.meta.dirname, '../../../../agent/sandbox/find-sandbox.ts');
    const script = `import(${JSON.stringify(module)}).then(async (m) => console.log(JSON.stringify(await m.findSandbox())))`;
    const file = openSync('/etc/passwd', 'r');
    onTestFinished(() => closeSync(file));
    // Node itself closes the lower descriptors.
    const stdio = ['ignore', 'pipe', 'inherit', ...Array.from({ length: 20 }, () => 'ignore' as const), file] as const;
    const { stdout } = spawnSync(process.execPath, ['-e', script], { encoding: 'utf8', stdio: [...stdio] });
    const { sandbox, problem } = JSON.parse(stdout);
    // Images depend on the version of bubblewrap.
    expect([sandbox, problem]).toEqual([
      { grade: 'limited', takesPrograms: true, overlays: expect.any(Object), layouts: (await findSandbox()).sandbox.layouts },
      undefined,
    ]);
  });

  it.runIf(hasBubblewrap)('keeps its grade if the probe times out only at low priority', async () => {
    const { sandbox, problem, niceness } = await foundAfterTimeouts(1);
    expect([sandbox.grade, sandbox.takesPrograms, problem]).toEqual(['limited', true, undefined]);
    expect(niceness).toEqual([Math.min(getPriority() + 10, 19), getPriority()]);
  });

  it('names the time limit, and not user namespaces, if the probe times out again', async () => {
    const { sandbox, problem } = await foundAfterTimeouts(2);
    expect(sandbox.grade).toBe('weak');
    expect(problem).toEqual({ reason: 'in bubblewrap, the self-test did not finish in 60 s', fix: expect.stringContaining('less busy') });
  });

  it('is weak if the probe escapes', async () => {
    const { sandbox, problem } = await foundWith('while [ "$1" != -- ]; do shift; done; shift; exec "$@" 3<&-');
    expect(sandbox.grade).toBe('weak');
    for (const violation of ['reads files that it was not given', 'starts other programs', 'sees other processes', 'reaches the network'])
      expect(problem?.reason).toContain(violation);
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

  it('is weak, with a fix, if nothing runs in bubblewrap', async () => {
    const { sandbox, problem } = await foundWith('echo "bwrap: setting up uid map: Permission denied" >&2; exit 1');
    expect(sandbox.grade).toBe('weak');
    expect(problem?.reason).toContain('uid map: Permission denied');
    expect(problem?.fix).toBe(userNamespaceFix().fix);
  });

  it.each([false, true])('has a fix for AppArmor that names no program but the distribution’s (with its profile: %s)', (hasProfile) => {
    const { obstacle, fix } = userNamespaceFix((name) => (name.includes('apparmor') ? '1' : '100'), hasProfile, []);
    expect(obstacle).toBe('forbidden');
    expect(fix).toMatch(
      /`sudo apt-get update; sudo apt-get install -y bubblewrap.* && sudo apparmor_parser -r \/etc\/apparmor.d\/bwrap-userns-restrict`$/,
    );
    expect(fix.includes('apparmor-profiles')).toBe(!hasProfile);
    expect(fix.match(/(?<= )\/\S+/g)?.filter((file) => !/^\/(etc|usr\/share)\/apparmor/.test(file))).toEqual([]);
  });

  it('has a fix that sets the kernel’s switches for user namespaces', () => {
    const { fix } = userNamespaceFix((name) => (name === 'kernel.unprivileged_userns_clone' ? '0' : ''), false, []);
    expect(fix).toContain("`printf '%s\\n' kernel.unprivileged_userns_clone=1 | sudo tee /etc/sysctl.d/90-corpgrid.conf && sudo sysctl -p");
  });

  it.runIf(hasBubblewrap)('runs commands with an installed Perl if the system has none', async () => {
    const [perlFolder, cache] = [await temporaryFolder('nothing'), await temporaryFolder('a cache')];
    const without = await findSandbox({ perlFolder });
    expect([without.sandbox.takesPrograms, without.problem?.obstacle]).toEqual([false, 'perl']);
    copyFileSync('/usr/bin/perl', path.join(cache, 'perl'));
    const { sandbox, problem } = await findSandbox({ perlFolder, installForSandbox: (name) => path.join(cache, name) });
    expect([sandbox.takesPrograms, problem]).toEqual([true, undefined]);
  });

  it.runIf(hasBubblewrap)('is the next bubblewrap on the PATH if nothing runs in the first', async () => {
    const { sandbox, problem } = await findSandbox({ path: `${await folderWith('exit 1')}:${process.env['PATH']}` });
    expect([sandbox.takesPrograms, problem]).toEqual([true, undefined]);
  });

  it.runIf(hasBubblewrap)('is an installed bubblewrap if that of the machine runs no commands', async () => {
    const confined = await folderWith('case " $* " in *" --args "*) exit 1;; esac; exec bwrap "$@"');
    const installed = path.join(await folderWith('exec bwrap "$@"'), 'bwrap');
    expect((await findSandbox({ path: confined, installForSandbox: () => installed })).sandbox.takesPrograms).toBe(true);
  });

  it.runIf(hasBubblewrap)('runs commands with only the options of bubblewrap 0.6.1, which Ubuntu 22.04 has', async () => {
    const folder = await temporaryFolder('bwrap');
    writeFileSync(
      path.join(folder, 'bwrap'),
      readFileSync(new URL('bubblewrap-0.6.1.pl', import.meta.url), 'utf8').replace('/usr/bin/bwrap', BUBBLEWRAP),
      { mode: 0o755 },
    );
    const { sandbox, problem, imageProblem } = await findSandbox({ path: folder });
    expect([sandbox.takesPrograms, problem, imageProblem, sandbox.layouts]).toEqual([true, undefined, undefined, ['prefix', 'root']]);
  });

  it.runIf(hasBubblewrap)('is an installed bubblewrap if the machine has none', async () => {
    const installForSandbox = (): string => BUBBLEWRAP;
    expect((await findSandbox({ path: await temporaryFolder('nothing'), installForSandbox })).sandbox.grade).toBe('limited');
  });

  it('is weak without bubblewrap', async () => {
    const found = await findSandbox({ path: await temporaryFolder('nothing') });
    expect([found.sandbox.grade, found.problem?.reason, obstacleOf(found)]).toEqual(['weak', 'bubblewrap is not installed', 'bubblewrap']);
  });
});

it('the self-test rejects if its program cannot be started', async () => {
  const broken = { ...bareProcess, spawn: () => bareProcess.spawn({ file: '/nowhere', args: [], cwd: '/', reads: [], writes: [] }) };
  await expect(testLinuxProcess(broken)).rejects.toThrow(/ENOENT/);
});

it('an unsupported system has the grade weak', async () => {
  const { sandbox, problem } = await findSandbox({ platform: 'freebsd' });
  expect([sandbox.grade, problem?.reason]).toEqual(['weak', expect.stringContaining('freebsd')]);
});
