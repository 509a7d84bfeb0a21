import { execFileSync, spawn } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, rmSync } from 'node:fs';
import { get } from 'node:http';
import path from 'node:path';

import { describe, expect, it, onTestFinished } from 'vitest';

import type { RunningProcess } from '#agent/drivers/driver.ts';
import { EnvironmentCache } from '#agent/environments/environment-cache.ts';
import { createProxy, proxyVariables } from '#agent/network/proxy.ts';
import { openLoopbackProxy } from '#agent/sandbox/loopback-proxy.ts';
import { SINCE } from '#agent/sandbox/own/landlock.ts';
import { testOwnTree } from '#agent/sandbox/self-test.ts';
import { CHUNK_BYTES } from '#runtime/environments/read-file.ts';
import { readKernelFile } from '#runtime/os/processes.ts';
import { commandDriver, processesWith, uniqueSeconds } from '#tests/support/command-driver.ts';
import { packFiles } from '#tests/support/environments.ts';
import { LANDLOCK_ABI, ownSandbox, PERL } from '#tests/support/own-sandbox.ts';
import { writeLayer } from '#tests/support/run-command.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';
import { killOrphans } from '#agent/sandbox/own/command.ts';

const NO_HOSTS = { upstream: undefined, scopeFor: () => null, explain: () => 'no such source' };
const sleepers = (seconds: string): number[] => processesWith(`sleep\0${seconds}`);
/** Two processes, of which one has left its session and its parent. */
const scatter = (seconds: string): string => `(setsid sleep ${seconds} &); sleep ${seconds}`;

describe.runIf(process.platform === 'linux')('the grade own', () => {
  const { folder, run, outputOf, reasonOf } = commandDriver({ sandbox: ownSandbox() });

  it.for([0, ...Object.values(SINCE)])('passes its self-test with Landlock ABI %i', async (abi, { skip }) => {
    skip(abi > LANDLOCK_ABI);
    expect(await testOwnTree(ownSandbox(abi), PERL, abi)).toEqual([]);
  });

  it('has a self-test that notices a Landlock without effect', async () => {
    expect(await testOwnTree(ownSandbox(0), PERL, SINCE.socketFiles)).toEqual(
      expect.arrayContaining([
        'reads files that it was not given',
        'lists folders that it was not given',
        'writes where it was not allowed to',
        'signals the agent',
        'reaches the sockets of other programs',
      ]),
    );
  });

  it('has streams that open by name, and unpacks the archives of other users', async () => {
    const script = 'cat /dev/stdin >a; tar c --owner 1234 a | tar x -C "$TMPDIR" && cat ~/a >/dev/stdout';
    expect(await outputOf({ run: script, input: 'text' })).toBe('text');
  });

  it.runIf(LANDLOCK_ABI > 0)('names the cause when a script writes to /tmp, also if the script goes on', async () => {
    const write = `echo >/tmp/corpgrid-test-${uniqueSeconds()}`;
    expect(await reasonOf({ run: write })).toContain('write to $TMPDIR');
    expect(await reasonOf({ run: `${write}; true` })).toContain('write to $TMPDIR');
    expect((await run({ run: 'cat /etc/shadow; true' })).result.ok).toBe(true);
  });

  it.runIf(existsSync('/usr/bin/git'))('runs git without the settings of the machine', async () => {
    expect(await outputOf({ run: 'git config --list && git init -q && touch a && git status --short' })).toBe('?? a\n');
  });

  it('names the cause when a program needs /work or TCP', async () => {
    expect(await reasonOf({ run: 'cat /work/no-such-input' })).toContain('use relative paths');
    expect(await reasonOf({ run: ['perl', '-e', 'socket S, 2, 1, 0 or die $!'] })).toContain('no TCP');
  });

  it.each([
    ['a shared folder', { sharedFolders: [{ name: 'data', path: folder }] }],
    ['a network', { network: NO_HOSTS }],
  ])('refuses %s', async (what, process) => {
    const reason = expect.stringContaining(`${what} needs the full sandbox`);
    expect((await run({ run: 'true', process })).result).toMatchObject({ machineFailed: true, reason });
  });

  it('counts the memory and the processes of orphans', async () => {
    const memory = `(setsid perl -e '$size = 100e6; $text = "x" x $size; sleep 50' &); sleep 50`;
    expect(await reasonOf({ run: memory, limits: { memoryMiB: 32 } })).toMatch(/memory/);
    const many = 'for n in 1 2 3 4 5 6; do (setsid sleep 50 &); done; sleep 50';
    expect(await reasonOf({ run: many, limits: { processes: 4 } })).toMatch(/4 processes/);
  });

  it('suspends, continues and stops every process', async () => {
    const [seconds, abort, started] = [uniqueSeconds(), new AbortController(), Promise.withResolvers<RunningProcess>()];
    const finished = run({ run: scatter(seconds), signal: abort.signal, started: started.resolve });
    const running = await started.promise;
    const areStopped = (): boolean[] => sleepers(seconds).map((pid) => readKernelFile(`/proc/${pid}/status`).includes('(stopped)'));
    await expect.poll(areStopped).toEqual([false, false]);
    running.pause();
    await expect.poll(areStopped).toEqual([true, true]);
    running.resume();
    await expect.poll(areStopped).toEqual([false, false]);
    abort.abort();
    expect([(await finished).result, areStopped()]).toMatchObject([{ reason: 'stopped' }, []]);
  });

  it('leaves no process when its supervisor is killed', async () => {
    const [seconds, supervisor] = [uniqueSeconds(), Promise.withResolvers<number>()];
    const finished = run({
      run: `echo $PPID; ${scatter(seconds)}`,
      log: (_, bytes) => supervisor.resolve(Number(Buffer.from(bytes).toString())),
    });
    await expect.poll(() => sleepers(seconds)).toHaveLength(2);
    process.kill(await supervisor.promise, 'SIGKILL');
    expect([(await finished).result, sleepers(seconds)]).toMatchObject([{ machineFailed: true }, []]);
  });

  it('does not take the processes of a running command for orphans', async () => {
    const [seconds, abort] = [uniqueSeconds(), new AbortController()];
    const finished = run({ run: scatter(seconds), signal: abort.signal });
    await expect.poll(() => sleepers(seconds)).toHaveLength(2);
    await killOrphans();
    expect(sleepers(seconds)).toHaveLength(2);
    abort.abort();
    await finished;
  });

  describe('in a git repository', () => {
    const parent = path.join(folder, 'clone');
    execFileSync('git', ['init', '-q', parent]);
    const drivers = [0, LANDLOCK_ABI].map((abi) => commandDriver({ sandbox: ownSandbox(abi) }, parent));

    it('lets git make its own repository, and hides the one around it', async () => {
      const script = 'git rev-parse 2>/dev/null || echo none; git init -q && git rev-parse --git-dir';
      for (const driver of drivers) expect(await driver.outputOf({ run: script })).toBe('none\n.git\n');
    });
  });

  it('leaves no process and no stand-in when the agent is killed', async () => {
    const seconds = uniqueSeconds();
    const script = `const [parentFolder, line] = process.argv.slice(1);
      process.stdout.write((await (await import('#agent/environments/stand-in.ts')).createStandIn()).folder);
      const tree = await (await import('#tests/support/own-sandbox.ts')).ownSandbox().openTree({ parentFolder, tasks: 9, entries: [] });
      await tree.run({ argv: ['sh', '-c', line], env: tree.environment, entries: [], stdinPath: '/dev/null', maxFileBytes: 1, started() {} });`;
    const agent = spawn(process.execPath, ['--input-type=module', '-e', script, await temporaryFolder('agent'), scatter(seconds)]);
    onTestFinished(() => void agent.kill());
    const standIn = String(await new Promise((resolve) => agent.stdout.once('data', resolve)));
    const left = (): unknown[] => [sleepers(seconds).length, existsSync(standIn)];
    await expect.poll(left).toEqual([2, true]);
    agent.kill('SIGKILL');
    await expect.poll(left).toEqual([0, false]);
  });

  it('runs an environment for /corpgrid/env, also after its link in /tmp was deleted, and keeps the stored files', async () => {
    const cache = new EnvironmentCache({ folder: path.join(folder, 'cache'), maxBytes: 2 ** 30, now: Date.now, relocates: true });
    const archive = await packFiles(folder, {
      'bin/shell': readFileSync('/bin/sh'),
      'bin/sh': '-> /corpgrid/env/bin/shell',
      'bin/tool': '#!/corpgrid/env/bin/sh\ncat "$(tail -c 18 /corpgrid/env/binary)"',
      binary: Buffer.concat([Buffer.alloc(CHUNK_BYTES - 5), Buffer.from('/corpgrid/env/data')]),
      data: 'found',
    });
    const layers = [writeLayer(folder, { '.corpgrid-python/bin/mine': '#!/corpgrid/env/bin/sh\ntool' })];
    const use = (): Promise<string> =>
      cache.with({ tenant: 'a', id: archive.id, archive }, async (environment) => {
        expect(await outputOf({ run: ['.corpgrid-python/bin/mine'], process: { environment, layers } })).toBe('found');
        return environment.folder;
      });
    rmSync(await use());
    const sent = archive.sent;
    const link = await use();
    expect(archive.sent - sent).toBeLessThan(sent);
    for (const entry of await cache.entries()) await entry.evict();
    expect(existsSync(path.dirname(link))).toBe(false);
  });

  describe('in a long state folder', () => {
    const parent = path.join(folder, 'long'.repeat(25));
    mkdirSync(parent);
    const driver = commandDriver({ sandbox: ownSandbox() }, parent);

    it.runIf(existsSync('/usr/bin/python3'))('runs Python’s multiprocessing, with its semaphores and sockets', async () => {
      const script = 'import multiprocessing as m; print(m.Manager().list(m.get_context("forkserver").Pool(2).map(abs, [-1, -2])))';
      expect(await driver.outputOf({ run: ['python3', '-c', script] })).toBe('[1, 2]\n');
    });
  });
});

it('the proxy of a build without namespaces serves only requests with its password', async () => {
  const proxy = await openLoopbackProxy(createProxy({ ...NO_HOSTS, note: () => undefined }), proxyVariables([]));
  onTestFinished(() => proxy.close());
  const { username, password, origin } = new URL(proxy.env['https_proxy'] ?? '');
  const statusWith = (secret: string): Promise<number | undefined> =>
    new Promise((resolve) => {
      const headers = { 'proxy-authorization': `Basic ${btoa(`${username}:${secret}`)}` };
      get(origin, { headers, agent: false }, (response) => resolve(response.resume().statusCode));
    });
  expect([await statusWith('wrong'), await statusWith(password)]).toEqual([407, 403]);
});
