import { existsSync } from 'node:fs';

import { afterEach, describe, expect, it } from 'vitest';

import type { RunningProcess, WorkerSeat } from '#agent/drivers/driver.ts';
import type { ExecChannel, ExecCommand } from '#contract/exec/exec.ts';
import { type ExecSession, execSession } from '#sdk/client/open-exec.ts';
import { commandDriver, processesWith, sandbox, uniqueSeconds } from '#tests/support/command-driver.ts';
import { hasFullSandbox } from '#tests/support/sandbox-grade.ts';
import type { Command } from '#tests/support/run-command.ts';
import { scriptedWorker } from '#tests/support/scripted-worker.ts';
import { seededBytes } from '#tests/support/seeded-bytes.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

const WAIT = 'until test -e go; do sleep 0.02; done';
const sh = (script: string): ExecCommand => ({ command: ['sh', '-c', script] });

async function outcomeOf(session: ExecSession): Promise<{ code: number; stdout: Buffer; stderr: Buffer }> {
  const parts = { stdout: [] as Uint8Array[], stderr: [] as Uint8Array[] };
  const code = await session.read((stream, bytes) => parts[stream].push(bytes));
  return { code, stdout: Buffer.concat(parts.stdout), stderr: Buffer.concat(parts.stderr) };
}

describe.runIf(hasFullSandbox)('a command in the sandbox of a running one', () => {
  const { run, sandboxes } = commandDriver();
  const seat: WorkerSeat = { worker: null };
  afterEach(() => seat.worker?.close());

  async function start(command: Command = {}) {
    const started = Promise.withResolvers<RunningProcess>();
    const finished = run({ run: WAIT, started: started.resolve, ...command });
    const running = await started.promise;
    const channel = (entered: ExecCommand): ExecChannel => running.sandbox?.()?.enter?.(entered) ?? expect.unreachable('not running');
    const enter = (entered: ExecCommand): ExecSession => execSession(channel(entered));
    const text = async (script: string): Promise<string> => (await outcomeOf(enter(sh(script)))).stdout.toString();
    return { channel, enter, text, running, finished, finish: () => text('touch go').then(() => finished) };
  }

  it('has the namespaces, user, filter, limits, variables and descriptors of the program', async () => {
    const describeSelf = `readlink /proc/self/ns/*; grep -E '^(Uid|Gid|Groups|Cap|NoNewPrivs|Seccomp:|Umask|Sig(Blk|Ign))' /proc/self/status
      cat /proc/self/limits /proc/self/cgroup /proc/self/oom_score_adj; nice; pwd; env | sort; ls /proc/self/fd /dev/pts; ls /proc/1/fd 2>&1; true`;
    const shard = await start({ run: `${WAIT}; ${describeSelf}`, process: { env: { RATE: '0.1' } } });
    const entered = await shard.text(describeSelf);
    expect(entered).toMatch(/Seccomp:\s+2[^]*RATE=0\.1/);
    expect((await shard.finish()).output).toBe(entered);
  });

  it('passes binary input and both outputs exactly, and returns the exit code', async () => {
    const shard = await start();
    const bytes = seededBytes(700_001);
    const session = shard.enter(sh('tee /tmp/copy; cat /tmp/copy >&2; exit 7'));
    const [{ code, stdout, stderr }] = await Promise.all([outcomeOf(session), session.write(bytes), session.write(null)]);
    expect([code, stdout.equals(bytes), stderr.equals(bytes)]).toEqual([7, true, true]);
    expect((await outcomeOf(shard.enter(sh('kill -TERM $$')))).code).toBe(143);
    const missing = await outcomeOf(shard.enter({ command: ['no-such-program'] }));
    expect([missing.code, missing.stderr.toString()]).toEqual([127, 'corpgrid: cannot run no-such-program: No such file or directory\n']);
    expect(await shard.finish()).toMatchObject({ result: { ok: true }, output: '', stderr: '' });
  });

  it('waits for its reader, and blocks nothing while it neither reads nor is read', async () => {
    const shard = await start();
    const session = shard.enter(sh('head -c 1000000 /dev/zero; touch /tmp/written; cat > /dev/null'));
    let isTaken = false;
    const writing = session.write(new Uint8Array(500_000)).then(() => (isTaken = true));
    expect([await shard.text('ls /tmp'), isTaken]).toEqual(['', false]);
    const [{ stdout }] = await Promise.all([outcomeOf(session), writing, session.write(null)]);
    expect([stdout.length, await shard.text('ls /tmp')]).toEqual([1_000_000, 'written\n']);
    await shard.finish();
  });

  it('answers a repeated step again without repeating it, and refuses a gap', async () => {
    const shard = await start();
    const channel = shard.channel({ command: ['cat'] });
    for (const _ of [1, 2]) await channel({ action: 'write', number: 0, base64: btoa('once') });
    for (const _ of [1, 2])
      expect(await channel({ action: 'read', number: 0 })).toEqual({ output: { stream: 'stdout', base64: btoa('once') } });
    expect(await channel({ action: 'write', number: 2, base64: null })).toEqual({ refusal: 'out-of-order' });
    await channel({ action: 'write', number: 1, base64: null });
    expect(await channel({ action: 'read', number: 1 })).toEqual({ exitCode: 0 });
    await shard.finish();
  });

  it('takes no further write while one is pending, which the supervisor would have to buffer', async () => {
    const shard = await start();
    const channel = shard.channel({ command: ['sleep', '100'] });
    const base64 = Buffer.alloc(65_536).toString('base64');
    await channel({ action: 'write', number: 0, base64 });
    const pending = channel({ action: 'write', number: 1, base64 });
    expect(await channel({ action: 'write', number: 2, base64 })).toEqual({ refusal: 'out-of-order' });
    await channel({ action: 'close' });
    expect(await pending).toEqual({});
    await shard.finish();
  });

  it('gets a terminal of the sandbox, which follows a resize and turns Ctrl-C into a signal', async () => {
    const shard = await start();
    const script = 'trap "stty size" WINCH; trap "exit 9" INT; tty; stty size; while :; do sleep 0.02; done';
    const session = shard.enter({ ...sh(script), terminal: { columns: 91, rows: 17 } });
    let screen = '';
    const exited = session.read((_, bytes) => (screen += Buffer.from(bytes).toString()));
    await waitUntil('it has the size', () => screen === '/dev/pts/0\r\n17 91\r\n');
    await session.resize({ columns: 120, rows: 40 });
    await waitUntil('it has the new size', () => screen.endsWith('40 120\r\n'));
    await session.write(Uint8Array.of(3));
    expect(await exited).toBe(9);
    await shard.finish();
  });

  it('ends with its session or with the shard, and is no leftover of the program', async () => {
    const shard = await start();
    const seconds = uniqueSeconds();
    const closed = shard.enter({ command: ['sleep', seconds] });
    await waitUntil('it runs', () => processesWith(seconds).length === 1);
    await closed.close();
    await waitUntil('it has ended', () => processesWith(seconds).length === 0);
    const cutOff = expect(outcomeOf(shard.enter({ command: ['sleep', seconds] }))).rejects.toThrow('ended before its command');
    expect(await shard.finish()).toMatchObject({ result: { ok: true }, stderr: '' });
    await cutOff;
    expect([processesWith(seconds), shard.running.sandbox?.()]).toEqual([[], null]);
  });

  it('leaves its sandbox, and its worker, to no later shard', async () => {
    await (await start()).finish();
    expect(sandboxes()).toEqual([]);
    const inWorker = { run: scriptedWorker(), process: { worker: { index: 0, values: {}, startSeconds: 50, seat } } };
    expect((await run({ ...inWorker, input: '$served' })).output).toBe('1');
    const shard = await start({ ...inWorker, input: 'select undef, undef, undef, 0.02 until -e "go"; $served' });
    // The worker may end before the command has.
    await shard
      .enter(sh('touch go'))
      .read(() => undefined)
      .catch(() => undefined);
    await waitUntil('the worker has ended', () => sandboxes().length === 0);
    expect((await run({ ...inWorker, input: '$served' })).output).toBe('1');
  });

  // Vim needs a timer to draw its screen. A cgroup's freezer holds against any signal.
  describe.runIf(sandbox.grade === 'limited' && existsSync('/proc/self/timers'))('without a cgroup', () => {
    const timer = (signal: number): string =>
      `syscall(${process.arch === 'x64' ? 222 : 107}, 1, $event = pack('x8 i i x48', ${signal}, 0), $id = '1234') == 0 or die "$!\\n"`;

    it('gives an ordinary program no timer that could end a suspension', async () => {
      expect((await run({ run: ['perl', '-e', timer(18)] })).stderr).toBe('Function not implemented\n');
    });

    it('may have timers, but one that could end a suspension ends the shard', async () => {
      const shard = await start();
      async function withTimer(signal: number) {
        const session = shard.enter({ command: ['perl', '-e', `${timer(signal)}; syswrite STDOUT, 1; <STDIN>`] });
        const ready = Promise.withResolvers();
        const code = session.read(ready.resolve);
        await ready.promise;
        return { session, code };
      }
      const harmless = await withTimer(14);
      shard.running.pause();
      shard.running.resume();
      await harmless.session.write(null);
      expect(await harmless.code).toBe(0);
      const waking = await withTimer(18);
      shard.running.pause();
      expect([await waking.code, (await shard.finished).result.ok]).toEqual([137, false]);
    });
  });

  it.each([
    ['an exit code', 'exit 3', {}],
    ['its time limit', 'sleep 100', { timeoutSeconds: 1 }],
    ['a missing output', 'true', {}],
  ])('has the files of a local run that has failed by %s', async (_, end, limits) => {
    const seen: unknown[] = [];
    const { result } = await run({
      run: `echo left > file; echo too > /tmp/file; ${end}`,
      limits,
      process: {
        env: { RATE: '0.1' },
        collect: () => Promise.resolve('an output is missing'),
        async shell(left, hasFailed) {
          if (!hasFailed) return;
          const session = left.enter && execSession(left.enter(sh('cat file /tmp/file; echo $RATE')));
          seen.push(hasFailed, session && (await outcomeOf(session)).stdout.toString());
        },
      },
    });
    expect([result.ok, seen]).toEqual([false, [true, 'left\ntoo\n0.1\n']]);
  });
});
