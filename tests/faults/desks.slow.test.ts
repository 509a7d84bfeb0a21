import { execFile } from 'node:child_process';
import { mkdir, rename, writeFile } from 'node:fs/promises';
import path from 'node:path';
import { promisify } from 'node:util';

import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished } from 'vitest';

import type { AgentStatus } from '#agent/control/agent-status.ts';
import { askAgent } from '#agent/control/requests.ts';
import { readKernelFile } from '#runtime/os/processes.ts';
import { untilOver } from '#tests/support/fault-job.ts';
import { type AgentProcess, type Grid, startGrid } from '#tests/support/grid.ts';
import { laptop } from '#tests/support/laptop.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { pythonWith } from '../../scripts/python.ts';
import { endWithoutLeak, untilPresent } from './grid-under-test.ts';

/** Real agents on a desktop whose user, temperature and free memory come from files. */

/** The least duration of the long visit. */
const VISIT_MS = Number(process.env['VISIT_SECONDS'] ?? 0) * 1_000;
/** The Python call waits for the build of its environment. */
const READY_MS = 400_000;
const OTHER_DAY = ['Sun', 'Mon', 'Tue', 'Wed', 'Thu', 'Fri', 'Sat'][(new Date().getDay() + 3) % 7] ?? '';
/** Each program names itself when it is ready, and runs until the test sends it SIGUSR2. */
const NAME = 'desk-work';
const WAIT = `$SIG{USR2} = sub { exit }; $0 = "${NAME}"; sleep 1 while 1`;
const RESUME = '$file = "$ENV{CORPGRID_CHECKPOINT_DIR}/state"; if (open $in, "<", $file) { print <$in>; exit }';
const SAVE = 'open $out, ">", "$file.new"; print $out ++$saves; close $out; rename "$file.new", $file';
const SIGNALLED = ['--checkpoint', '1h', '--checkpoint-signal', 'SIGUSR1'];
const CALL = `import corpgrid
def work():
    import ctypes, signal, time
    ends = []
    signal.signal(signal.SIGUSR2, lambda *_: ends.append(1))
    ctypes.CDLL(None).prctl(15, b"${NAME}")
    while not ends:
        time.sleep(0.1)
    return 42
with corpgrid.Executor(1, memory="256M") as grid:
    print(grid.submit(work).result())`;

let grid: Grid;
let desk: AgentProcess;

const at = (name: string): string => path.join(grid.folder, 'machine', name);
async function put(name: string, text: string): Promise<void> {
  await mkdir(path.dirname(at(name)), { recursive: true });
  await writeFile(at('new'), text, { mode: 0o755 });
  await rename(at('new'), at(name));
}
const user = (is: 'present' | 'away') => put('session', `Seat=seat0\nClass=user\nActive=yes\nIdleHint=${is === 'away' ? 'yes' : 'no'}\n`);
const heat = (celsius: number) => put('sys/class/thermal/thermal_zone0/temp', `${celsius}000\n`);
const free = (mib: number) => put('free', String(mib * 1024 ** 2));

async function startDesk(): Promise<void> {
  const environment = { PATH: `${at('bin')}:${process.env['PATH']}`, NODE_OPTIONS: `--require ${at('free.cjs')}` };
  desk = await grid.startAgent('desk', { slots: 2, hasUser: true, systemRoot: at(''), environment });
  await untilPresent(grid, [desk.device]);
}

async function agent(...args: string[]): Promise<string> {
  const ended = await grid.corpgrid('agent', ...args, '--state', path.join(grid.folder, 'desk'));
  expect(ended).toMatchObject({ code: 0 });
  return ended.stdout;
}

const status = async () => (await askAgent(path.join(grid.folder, 'desk'), 'status')) as AgentStatus;
const read = (pid: number, file: string): string => readKernelFile(`/proc/${pid}/${file}`);
const stateOf = (pid: number): string => /\) (.)/.exec(read(pid, 'stat'))?.[1] ?? '';
const childrenOf = (pid: number): number[] => read(pid, `task/${pid}/children`).match(/\d+/g)?.map(Number) ?? [];
const below = (pid: number): number[] => childrenOf(pid).flatMap((child) => [child, ...below(child)]);

/** Waits for a program that is ready, other than `known`. */
async function program(known?: number, on = desk): Promise<number> {
  let found = 0;
  await waitUntil(
    'a program is ready',
    () => {
      for (const pid of below(on.pid)) if (pid !== known && read(pid, 'comm') === `${NAME}\n`) found = pid;
      return found > 0;
    },
    READY_MS,
  );
  return found;
}

// The state is `t` if the supervisor traces the process.
const frozen = (pid: number) => waitUntil('it is suspended', () => stateOf(pid).toUpperCase() === 'T', 60_000);
const thawed = (pid: number) => waitUntil('it continues', () => /[RS]/.test(stateOf(pid)));
const attempts = async (id: string) => (await grid.client.shard(id, 0)).attempts;
const released = (id: string, words: string) =>
  expect
    .poll(async () => (await attempts(id))[0], { timeout: 60_000, interval: 250 })
    .toMatchObject({ state: 'released', reason: expect.stringContaining(words) });

async function submit(script: string, ...flags: string[]): Promise<{ id: string; pid: number }> {
  const ended = await grid.corpgrid('run', '--no-workdir', '--no-wait', '--json', '--memory', '256M', ...flags, '--', 'perl', '-e', script);
  expect(ended).toMatchObject({ code: 0 });
  return { id: (JSON.parse(ended.stdout) as { id: string }).id, pid: await program() };
}

async function result(id: string): Promise<string> {
  expect((await untilOver(grid.client, id)).state).toBe('done');
  return (await grid.client.output(id, 0)).text();
}

describe.runIf(process.platform === 'linux')('a desktop whose user comes and goes', () => {
  beforeAll(async () => {
    grid = await startGrid();
    await laptop(at(''));
    await put('run/systemd/sessions/1', '');
    await put('bin/loginctl', `#!/bin/sh\nexec cat ${at('session')}\n`);
    await put(
      'free.cjs',
      `require('os').freemem = () => Number(require('fs').readFileSync('${at('free')}')); require('module').syncBuiltinESMExports();`,
    );
    await free(8192);
    await user('away');
    await startDesk();
    await grid.client.put(`/api/builders/${desk.device}`, {});
  });
  beforeEach(() => user('away'));
  afterAll(() => endWithoutLeak(grid));

  it(
    'keeps a command and a Python call through a visit, heat and the end of its hours',
    async () => {
      const login = { CORPGRID_URL: grid.url, CORPGRID_KEY: grid.adminKey, CORPGRID_CREDENTIALS: 'none' };
      const env = { ...process.env, ...login, PYTHONPATH: path.resolve('sdk/python/src') };
      await put('project/call.py', CALL);
      const call = promisify(execFile)(pythonWith('dev'), ['call.py'], { cwd: at('project'), env });
      onTestFinished(() => void call.child.kill());
      const worker = await Promise.race([program(), call.then(() => expect.unreachable())]);
      const { id } = await submit(WAIT, '--time', '150s');
      const pids = [worker, await program(worker)];
      const all = (become: typeof frozen) => Promise.all(pids.map(become));

      await user('present');
      await all(frozen);
      const leavesAt = Date.now() + VISIT_MS;
      await waitUntil('the visit is over', () => Date.now() >= leavesAt, VISIT_MS + 60_000);
      expect(await agent('status')).toMatch(/suspended for \d[\d.ms ]+, keeps .*iB of memory/);
      await user('away');
      await all(thawed);
      await heat(96);
      await all(frozen);
      await heat(60);
      await all(thawed);
      await agent('set', '--hours', OTHER_DAY);
      await all(frozen);
      await agent('set', '--hours', 'none');
      await all(thawed);

      for (const each of pids) process.kill(each, 'SIGUSR2');
      await result(id);
      expect([await attempts(id), (await call).stdout]).toMatchObject([[{ state: 'voted' }], '42\n']);
    },
    READY_MS + VISIT_MS + 180_000,
  );

  it('saves a checkpoint when its agent is stopped', async () => {
    const { id } = await submit(`${RESUME}; ${SAVE}; ${WAIT}`, '--checkpoint', '10m');
    expect(await desk.stop()).toBe(0);
    await startDesk();
    await released(id, 'its agent was stopped; it left a checkpoint');
    expect(await result(id)).toBe('1');
  });

  it('lets a slow handler save at each visit, however long the interval is, and at a pause', async () => {
    const { id, pid } = await submit(`${RESUME}; $SIG{USR1} = sub { sleep 2; ${SAVE} }; ${WAIT}`, ...SIGNALLED);
    for (let visit = 0; visit < 3; visit++) {
      await user('present');
      await frozen(pid);
      await user('away');
      // Saving freezes the program too, and thaws it for a moment.
      await waitUntil('the visit is over', async () => (await status()).state === 'working');
    }
    await agent('pause');
    await released(id, 'paused by its owner; it left a checkpoint');
    await agent('resume');
    expect(await result(id)).toBe('4');
  });

  it('runs a handler at the lowest priority, and warns if it does not finish', async () => {
    const { id, pid } = await submit(`$SIG{USR1} = sub {}; ${WAIT}`, ...SIGNALLED);
    // The file is missing if the kernel has no autogroups.
    const nice = (value: number) => expect.poll(() => read(pid, 'autogroup'), { timeout: 20_000 }).toMatch(new RegExp(`^$|nice ${value}`));
    await user('present');
    await nice(19);
    await frozen(pid);
    await user('away');
    await thawed(pid);
    await nice(10);
    process.kill(pid, 'SIGUSR2');
    await result(id);
    expect((await grid.corpgrid('jobs', id)).stdout).toContain('the handler of SIGUSR1 did not finish a checkpoint within 30 s');
  });

  it('repeats a program once whose own timeout passed during a visit, and then names the suspension', async () => {
    const script = `$0 = "${NAME}"; do { $last = time; select undef, undef, undef, 0.1 } while time - $last < 4; die "timed out\\n"`;
    const { id, pid } = await submit(script);
    for (const next of [async () => pid, () => program(pid)]) {
      const running = await next();
      await user('present');
      await frozen(running);
      await user('away');
    }
    expect(await untilOver(grid.client, id)).toMatchObject({
      state: 'failed',
      failure: { message: expect.stringContaining('suspended for') },
    });
    expect(await attempts(id)).toMatchObject([{ state: 'released' }, { state: 'failed' }]);
  });

  it('gives up a suspended shard when its user needs the memory', async () => {
    const { id, pid } = await submit(WAIT);
    await user('present');
    await frozen(pid);
    await free(80);
    await released(id, 'needed the memory');
    await free(8192);
    await grid.corpgrid('cancel', id);
    expect(below(desk.pid)).not.toContain(pid);
  });

  it('leaves a suspended shard to a copy on an idle server', async () => {
    const { id, pid } = await submit(WAIT);
    await user('present');
    await frozen(pid);
    const copy = await program(undefined, await grid.startAgent('server'));
    // The original may have ended by now, because the grid releases it once the copy is far ahead.
    expect((await attempts(id)).map((attempt) => attempt.copy)).toEqual([undefined, true]);
    process.kill(copy, 'SIGUSR2');
    await result(id);
    await waitUntil('the original has ended', () => !below(desk.pid).includes(pid));
  });
});
