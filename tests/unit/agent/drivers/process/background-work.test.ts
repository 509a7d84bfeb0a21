import { appendFileSync } from 'node:fs';

import { describe, expect, it } from 'vitest';

import { type BackgroundState, createBackgroundWait } from '#agent/drivers/process/background-work.ts';
import { findSandbox } from '#agent/sandbox/find-sandbox.ts';
import type { Activity, OpenFile } from '#agent/sandbox/process-tree.ts';
import { commandDriver, processesWith, sandbox as usual, uniqueSeconds } from '#tests/support/command-driver.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

/** Watches processes whose activity and output are functions of the time. Resolves to the verdict and its second. */
async function verdictOn(
  activity: (now: number) => Partial<Activity>,
  printed = (_now: number) => 0,
  workdir = '/missing',
  open: readonly OpenFile[] = [],
): Promise<[BackgroundState, number]> {
  let now = 0;
  function after(ms: number, run: () => void): { cancel(): void } {
    const timer = setImmediate(() => {
      now += ms / 1000;
      run();
    });
    return { cancel: () => clearImmediate(timer) };
  }
  const wait = createBackgroundWait(
    { after },
    {},
    {
      tree: {
        activity: async () => ({ isRunning: false, waits: [], ...activity(now) }),
        files: () => ({ workdir, tmp: '' }),
        openFiles: async () => open,
        environment: { PWD: '/work' },
      },
      time: { seconds: () => now },
      suspension: { isPaused: () => false },
      output: { printedBytes: () => printed(now) },
    },
  );
  await wait.outlived(0);
  await wait.stop();
  return [wait.state(), Math.floor(now)];
}

describe('the wait for processes that outlive the main one', () => {
  const waiting = (seconds: number, isSleep: boolean) => () => ({ waits: [{ pid: 2, seconds, isSleep }] });

  it.each([
    ['a server with a long timer', waiting(30, false), ['idle', 0]],
    ['a sleep beyond the minute', waiting(100, true), ['idle', 0]],
    ['a loop that sleeps for ever', (now: number) => ({ ...waiting(1, true)(), cpuSeconds: now / 200 }), ['idle', 60]],
    ['a computation with pauses', (now: number) => ({ ...waiting(0.15, true)(), cpuSeconds: now / 10 }), ['busy', 60]],
    ['a computation after a long sleep', (now: number) => (now < 59 ? waiting(59, true)() : { isRunning: true }), ['busy', 60]],
    ['a loop that sleeps for 25 s', (now: number) => (now < 25 ? waiting(1, true)() : {}), ['idle', 25]],
    ['a server that polls', waiting(0.5, false), ['idle', 1]],
    ['a sleep within the minute', (now: number) => (now < 40 ? waiting(40, true)() : {}), ['idle', 40]],
    ['waits that the system does not show', () => ({ waits: undefined }), ['idle', 6]],
    ['a computation that ends', (now: number) => ({ cpuSeconds: Math.min(now, 10) }), ['idle', 10]],
    ['a computation that gets no core', () => ({ isRunning: true }), ['busy', 60]],
  ])('ends for %s', async (_name, activity, expected) => {
    expect(await verdictOn(activity)).toEqual(expected);
  });

  it('finds a writer that sleeps between its lines', async () => {
    expect(await verdictOn(waiting(10, true), (now) => Math.floor(now / 10))).toEqual(['busy', 60]);
  });

  it.each([
    ['a sleeping process with an output open', waiting(1, true), {}, 'busy'],
    ['a computing process with an output open', () => ({ isRunning: true, running: [2] }), {}, 'busy'],
    ['an unknown process that computes', (now: number) => ({ cpuSeconds: now }), {}, 'busy'],
    ['a file that is only read', waiting(1, true), { isWritable: false }, 'idle'],
    ['a temporary file', waiting(1, true), { path: '/tmp/f' }, 'idle'],
    ['the log of an idle helper beside a loop that sleeps', waiting(1, true), { pid: 3 }, 'idle'],
    ['the log of an idle helper', waiting(0.5, false), {}, 'idle'],
  ])('judges %s', async (_name, activity, file, expected) => {
    const open = [{ pid: 2, path: '/work/f', isWritable: true, deletedBytes: 0, ...file }];
    expect((await verdictOn(activity, undefined, undefined, open))[0]).toBe(expected);
  });

  it('finds a writer of a hidden file', async () => {
    const workdir = await temporaryFolder('hidden');
    const write = (): Partial<Activity> => (appendFileSync(`${workdir}/.state`, 'x'), {});
    expect(await verdictOn(write, undefined, workdir)).toEqual(['busy', 60]);
  });
});

const { sandbox: own } = await findSandbox({ own: 'always' });

describe.runIf(process.platform === 'linux').each([
  ['the usual sandbox', usual],
  ['the grade own', own],
])('a background process in %s', (_name, sandbox) => {
  const { run } = commandDriver({ sandbox });

  it.concurrent.each([
    ['two sleeps', 'sleep 0.3; sleep 1.2; echo second'],
    ['a timer', `perl -e 'select undef, undef, undef, 1.5; print "second\\n"'`],
    ['a computation', `perl -e '$end = time + 2; 1 while time < $end'; echo second`],
  ])('is not cut off during %s', async (_what, script) => {
    expect(await run({ run: `(${script}) & echo first` })).toMatchObject({ result: { ok: true }, output: 'first\nsecond\n', stderr: '' });
  });

  it.concurrent('is stopped without a warning if it is idle, although it holds stdout', async () => {
    const seconds = uniqueSeconds();
    const warnings: unknown[] = [];
    const ran = await run({ run: `sleep ${seconds} & echo done`, process: { warn: (warning) => void warnings.push(warning) } });
    expect(ran).toMatchObject({ result: { ok: true }, output: 'done\n', stderr: expect.stringContaining('stopped 1 background process') });
    expect([warnings, processesWith(`sleep\0${seconds}`)]).toEqual([[], []]);
  });

  it.concurrent('is stopped if it only follows a file', async () => {
    const ran = await run({ run: 'touch f; tail ---disable-inotify -s 0.1 -f f > log & echo done' });
    expect(ran).toMatchObject({ result: { ok: true }, stderr: expect.stringContaining('stopped 1 background process') });
  });

  it.concurrent('does not delay a failure', async () => {
    const { result } = await run({ run: 'while :; do echo line; sleep 0.1; done & exit 3' });
    expect(result).toMatchObject({ ok: false, exitCode: 3 });
  });
});
