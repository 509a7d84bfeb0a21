import { spawn } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { availableParallelism, tmpdir } from 'node:os';
import path from 'node:path';

import { afterAll, describe, expect, it, onTestFinished } from 'vitest';

import type { RunningProcess, WorkerSeat } from '#agent/drivers/driver.ts';
import { openLibSystem } from '#agent/sandbox/seatbelt/libsystem.ts';
import { createSeatbelt } from '#agent/sandbox/seatbelt/seatbelt.ts';
import { testMemoryLimit, testTree } from '#agent/sandbox/self-test.ts';
import { runTrialModule } from '#bin/doctor/trial-jobs.ts';
import { realHost } from '#runtime/host.ts';
import { commandDriver, processesWith, uniqueSeconds } from '#tests/support/command-driver.ts';
import { compileLibSystem, writeSandboxExec } from '#tests/support/platforms/seatbelt-doubles.ts';
import { writeLayer } from '#tests/support/run-command.ts';
import { scriptedWorker } from '#tests/support/scripted-worker.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

/** The macOS sandbox on Linux, with doubles of sandbox-exec and libSystem. This tests everything but the effect of the profile. */

const doubles = mkdtempSync(path.join(tmpdir(), 'corpgrid-seatbelt-'));
afterAll(() => rmSync(doubles, { recursive: true }));
const [sandboxExec, library] = [writeSandboxExec(doubles), compileLibSystem(doubles)];
const system = openLibSystem(library);
const sandbox = createSeatbelt({ sandboxExec, library, system });
const sleepers = (seconds: string): number[] => processesWith(`sleep\0${seconds}`);

describe('a command under Seatbelt', () => {
  const { folder, run, outputOf, reasonOf } = commandDriver({ sandbox });

  it('gets its input, its files, and arguments and variables with any character', async () => {
    const text = `a'b "c" $(exit 1) \\ \n€`;
    const layers = [writeLayer(folder, { 'bin/own.sh': '#!/bin/sh\ncat - data', empty: null }), writeLayer(folder, { data: '!' })];
    const argv = ['/bin/sh', '-c', 'bin/own.sh; printf "%s|%s" "$1" "$TEXT"; test "$PWD/../tmp" -ef "$TMPDIR"', 'sh', text];
    expect(await outputOf({ run: argv, input: 'in', process: { layers, env: { TEXT: text } } })).toBe(`in!${text}|${text}`);
  });

  it('may use all cores, at low priority', async () => {
    // The priority is lowered just after the start.
    const script = 'until [ "$(nice)" -ge 10 ]; do :; done; env -u OMP_NUM_THREADS -u OMP_THREAD_LIMIT nproc';
    expect(Number(await outputOf({ run: script }))).toBeGreaterThanOrEqual(availableParallelism());
  });

  it('finds its environment and its own modules in their real folders', async () => {
    const { folder: root } = writeLayer(folder, { 'bin/tool.sh': '#!/bin/sh\necho "$CONDA_PREFIX"; test "$PYTHONPATH" -ef .' });
    const variables = { PATH: '/corpgrid/env/bin', CONDA_PREFIX: '/corpgrid/env' };
    const environment = { folder: root, layout: 'prefix', platform: 'darwin-arm64', variables } as const;
    expect(await outputOf({ run: ['tool.sh'], process: { environment, env: { PYTHONPATH: '/work' } } })).toBe(`${root}\n`);
  });

  it('serves several shards as a persistent worker, with their files and logs', async () => {
    const seat: WorkerSeat = { worker: null };
    onTestFinished(() => seat.worker?.close());
    const layers = [writeLayer(folder, { own: 'file' }, { isOwn: true })];
    const worker = { run: scriptedWorker(), process: { layers, worker: { index: 0, values: {}, startSeconds: 50, seat } } };
    expect(await run({ ...worker, input: '$header =~ /"own":"(.*?)"/; `cat $1`' })).toMatchObject({ output: 'file' });
    expect(await run({ ...worker, input: 'print "log"; $served' })).toMatchObject({ output: '2', stdout: 'log' });
    expect(await reasonOf({ ...worker, input: 'mark(4); exit 3' })).toMatch(/^worker failed at item 4: .*exit code 3/);
  });

  it('delivers a large output completely, and its files to the collector', async () => {
    expect(await outputOf({ run: 'head -c 1000000 /dev/zero' })).toHaveLength(1_000_000);
    let result = '';
    const collect = async ({ workdir }: { workdir: string }): Promise<string> =>
      (result = readFileSync(path.join(workdir, 'result'), 'utf8'));
    await run({ run: 'printf 42 >result', process: { collect } });
    expect(result).toBe('42');
  });

  it('fails through its own fault with an exit code, a missing program or an exceeded limit', async () => {
    const seconds = uniqueSeconds();
    expect(await reasonOf({ run: 'echo sandbox-exec: no >&2; exit 3' })).toMatch(/exit code 3.*sandbox-exec: no/);
    expect(await reasonOf({ run: ['no-such-program'] })).toMatch(/a command was not found/);
    const memory = ['perl', '-e', '$size = 100e6; $text = "x" x $size; sleep 50'];
    expect(await reasonOf({ run: memory, limits: { memoryMiB: 32 } })).toMatch(/memory/);
    expect(await reasonOf({ run: `for n in 1 2 3 4 5 6; do setsid sleep ${seconds} & done; wait`, limits: { processes: 4 } })).toMatch(
      /4 processes/,
    );
    expect(
      await reasonOf({
        run: `exec 4>big; rm big; head -c 900000 /dev/zero >&4; head -c 900000 /dev/zero >other; sleep ${seconds}`,
        limits: { scratchMiB: 1 },
      }),
    ).toMatch(/scratch/);
    expect(sleepers(seconds)).toEqual([]);
  });

  it('loses the processes that it leaves behind, also those in another session', async () => {
    const seconds = uniqueSeconds();
    const { result, stderr } = await run({ run: `setsid sleep ${seconds} &` });
    expect([result.ok, stderr, sleepers(seconds)]).toEqual([true, expect.stringContaining('stopped 1 background process'), []]);
  });

  it('is suspended, continued and stopped', async () => {
    const seconds = uniqueSeconds();
    const [abort, started] = [new AbortController(), Promise.withResolvers<RunningProcess>()];
    const finished = run({ run: `setsid sleep ${seconds} & wait`, signal: abort.signal, started: started.resolve });
    const running = await started.promise;
    const isStopped = (): boolean[] => sleepers(seconds).map((pid) => system.status(pid).isStopped);
    await expect.poll(isStopped).toEqual([false]);
    running.pause();
    await expect.poll(isStopped).toEqual([true]);
    running.resume();
    await expect.poll(isStopped).toEqual([false]);
    abort.abort();
    expect([(await finished).result, isStopped()]).toMatchObject([{ ok: false, reason: 'stopped' }, []]);
  });

  it('gets the checkpoint signal only in the process that handles it', async () => {
    const [abort, checkpointFolder] = [new AbortController(), path.join(folder, 'checkpoints')];
    mkdirSync(checkpointFolder);
    let saved = '';
    const made = (file: string): void => {
      saved = readFileSync(file, 'utf8');
      abort.abort();
    };
    const script =
      '$SIG{USR1} = sub { open my $file, ">", "$ENV{CORPGRID_CHECKPOINT_DIR}/state"; print $file "saved state" }; sleep 1 for 1 .. 50';
    const checkpoints = {
      everyMs: 100,
      signal: 'SIGUSR1',
      folder: checkpointFolder,
      module: '0'.repeat(64),
      inputDigest: '0'.repeat(64),
      made,
    } as const;
    const { result } = await run({ run: `perl -e '${script}'; echo the shell survived`, checkpoints, signal: abort.signal });
    expect([result, saved]).toMatchObject([{ reason: 'stopped' }, expect.stringContaining('saved state')]);
  });
});

describe('a sandbox-exec that fails', () => {
  const broken = mkdtempSync(path.join(doubles, 'broken-'));
  const script = '#!/bin/sh\necho "sandbox-exec: sandbox_apply: Operation not permitted" >&2; exit 71';
  const { run } = commandDriver({ sandbox: createSeatbelt({ sandboxExec: writeSandboxExec(broken, script), library, system }) });

  it('is a fault of the machine', async () => {
    expect((await run({ run: 'true' })).result).toMatchObject({ machineFailed: true, reason: expect.stringContaining('sandbox_apply') });
  });
});

it('the self-test finds that the watchdog works, and that the doubles confine nothing', async () => {
  expect(await testMemoryLimit(sandbox)).toEqual([]);
  const violations = await testTree(sandbox);
  expect(violations).toEqual(expect.arrayContaining(['reads files that it was not given', 'reaches the network']));
  expect(violations).not.toContain('leaves processes behind');
});

it('a WASM job runs under Seatbelt', async () => {
  const trialFolder = await temporaryFolder('seatbelt');
  expect(await runTrialModule({ host: realHost(), sandbox, gpus: null, trialFolder })).toMatchObject({ state: 'ok' });
});

it('all sandboxed processes die with the agent', async () => {
  const seconds = uniqueSeconds();
  const script = path.join(import.meta.dirname, '../../support/platforms/seatbelt-agent-process.ts');
  const agent = spawn(process.execPath, [script, sandboxExec, library, await temporaryFolder('seatbelt'), seconds], { stdio: 'inherit' });
  onTestFinished(() => void agent.kill('SIGKILL'));
  await waitUntil('all three run', () => sleepers(`1${seconds}`).length === 3);
  agent.kill('SIGKILL');
  await expect.poll(() => sleepers(`1${seconds}`), { timeout: 30_000 }).toEqual([]);
});
