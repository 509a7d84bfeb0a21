import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { describe, expect, it, onTestFinished } from 'vitest';

import type { PreparedAttempt, DriverResult, RunningProcess } from '#agent/drivers/driver.ts';
import { IDLE_MS } from '#agent/drivers/wasm/runner-pool.ts';
import { createWasmDriver, MAX_PIPED_INPUT_BYTES } from '#agent/drivers/wasm/wasm-driver.ts';
import { findSandbox } from '#agent/sandbox/find-sandbox.ts';
import { bareProcess, type Sandbox } from '#agent/sandbox/sandbox.ts';
import { MIB } from '#contract/primitives.ts';
import { realHost } from '#runtime/host.ts';
import { buildModule, type Bytes, call, FOREVER, i32, i64, store, WASI, writeOut } from '#tests/support/module-builder.ts';
import { isAlive, pidOf, stateOf } from '#tests/support/process-list.ts';
import { exampleModule, runModule } from '#tests/support/run-module.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

const { sandbox: best } = await findSandbox();
const LIMITS = { memoryMiB: 16, timeoutSeconds: 60, outputMiB: 1 };
const DROP = 0x1a;
const UNREACHABLE = 0x00;
const load = (address: number): Bytes => [...i32(address), 0x28, 2, 0];
const grow = (pages: number): Bytes => [...i32(pages), 0x40, 0, DROP];
const fill = (bytes: number): Bytes => [...i32(0), ...i32(120), ...i32(bytes), 0xfc, 11, 0];
const printAbcd = (descriptor: number): Bytes => [...store(0, i32(0x64636261)), ...writeOut(0, { descriptor, from: 0, length: 4 })];

/** Prints "abcd" to both streams. Then it ends without arguments, traps with one, and computes for ever with two. */
const BY_ARGUMENTS = buildModule({
  imports: [WASI.fd_write, WASI.args_sizes_get],
  start: [
    ...[printAbcd(1), printAbcd(2), call(1, i32(8), i32(12)), [DROP]].flat(),
    ...[load(8), i32(2), [0x46, 0x04, 0x40, UNREACHABLE, 0x0b]].flat(),
    ...[load(8), i32(3), [0x46, 0x04, 0x40], FOREVER, [0x0b]].flat(),
  ],
});
const TRAP = ['a'];
const SPIN = ['a', 'b'];

interface Attempt {
  readonly result: Promise<DriverResult>;
  readonly logs: { stdout: string; stderr: string };
  output(): Buffer;
}

interface Scene {
  /** The ids of the runner processes, in the order of their start. */
  readonly pids: readonly number[];
  start(more?: Partial<PreparedAttempt>, input?: string): Attempt;
  /** Advances the clock, and fires the pending timers of this duration. The driver's timers never fire by themselves. */
  expire(ms: number): void;
  close(): Promise<void>;
}

async function scene(module: Uint8Array, sandbox: Sandbox = best): Promise<Scene> {
  const folder = await temporaryFolder('warm');
  const modulePath = path.join(folder, 'module');
  writeFileSync(modulePath, module);
  const pids: number[] = [];
  const timers = new Set<{ ms: number; run: () => void }>();
  const after = (ms: number, run: () => void): { cancel(): void } => {
    const timer = { ms, run };
    timers.add(timer);
    return { cancel: () => void timers.delete(timer) };
  };
  const spawn: Sandbox['spawn'] = (program) => {
    const child = sandbox.spawn(program);
    pids.push(pidOf(child));
    return child;
  };
  let now = 0;
  const host = { clock: { ...realHost().clock, now: () => now }, scheduler: { ...realHost().scheduler, after } };
  const driver = createWasmDriver({ host, sandbox: { ...sandbox, spawn } });
  onTestFinished(() => driver.close());
  let count = 0;
  return {
    pids,
    start(more = {}, input = '') {
      const [inputPath, outputPath] = [path.join(folder, `input${count}`), path.join(folder, `output${count++}`)];
      writeFileSync(inputPath, input);
      const logs = { stdout: '', stderr: '' };
      const log: PreparedAttempt['log'] = (stream, bytes) => void (logs[stream] += Buffer.from(bytes).toString());
      const { signal } = new AbortController();
      const result = driver.run({ job: 'one', modulePath, inputPath, outputPath, args: [], limits: LIMITS, signal, log, ...more });
      return { result, logs, output: () => readFileSync(outputPath) };
    },
    expire(ms) {
      now += ms;
      for (const timer of [...timers].filter((each) => each.ms === ms)) if (timers.delete(timer)) timer.run();
    },
    close: () => driver.close(),
  };
}

describe('a warm runner', () => {
  it('gives each shard a fresh memory, clock and random stream', async () => {
    const module = buildModule({
      imports: [WASI.fd_write, WASI.clock_time_get, WASI.random_get],
      start: [
        ...store(0, [...load(0), ...i32(1), 0x6a]),
        ...[call(1, i32(0), i64(0), i32(8)), [DROP], call(2, i32(16), i32(8)), [DROP]].flat(),
        ...writeOut(0, { from: 0, length: 24 }),
      ],
    });
    const grid = await scene(module);
    for (const args of [['1'], ['2'], ['1']]) {
      const attempt = grid.start({ args });
      expect(await attempt.result).toMatchObject({ ok: true, size: 24, exitCode: 0, peakMemoryBytes: 65_536 });
      expect(attempt.output()).toEqual(runModule(module, args).output);
    }
    expect(grid.pids).toHaveLength(1);
  });

  it('passes no input on to the next shard, and leaves a large input to a runner of its own', async () => {
    const grid = await scene(exampleModule('word-count'));
    const words = MAX_PIPED_INPUT_BYTES / 2;
    for (const [input, expected, runners] of [
      ['a b a', 'a\t2\nb\t1\n', 1],
      ['', '', 1],
      ['c '.repeat(words), `c\t${words}\n`, 1],
      ['d '.repeat(words + 1), `d\t${words + 1}\n`, 2],
      ['e', 'e\t1\n', 2],
    ] as const) {
      const attempt = grid.start({ args: ['count'], limits: { ...LIMITS, memoryMiB: 256 } }, input);
      expect(await attempt.result).toMatchObject({ ok: true });
      expect([attempt.output().toString(), grid.pids.length]).toEqual([expected, runners]);
    }
    expect(grid.pids.map(isAlive)).toEqual([true, false]);
  });

  it('serves no other job, no other memory limit and no attempt without a job', async () => {
    const grid = await scene(BY_ARGUMENTS);
    for (const more of [{}, { job: 'two' }, { limits: { ...LIMITS, memoryMiB: 8 } }, { job: undefined }, {}, { job: 'two' }]) {
      expect(await grid.start(more).result).toMatchObject({ ok: true });
    }
    expect(grid.pids.map(isAlive)).toEqual([true, true, true, false]);
    await grid.close();
    expect(grid.pids.filter(isAlive)).toEqual([]);
  });

  it('is not reused after a failure, and exits when it has been idle', async () => {
    const grid = await scene(BY_ARGUMENTS);
    await grid.start().result;
    const failed = grid.start({ args: TRAP });
    expect(await failed.result).toMatchObject({ ok: false, reason: expect.stringMatching(/trapped.*its stderr ends: abcd$/) as string });
    expect(failed.logs).toEqual({ stdout: 'abcd', stderr: 'abcd' });
    expect(grid.pids.map(isAlive)).toEqual([false]);
    expect(await grid.start().result).toMatchObject({ ok: true });
    grid.expire(IDLE_MS);
    await waitUntil('the idle runner has exited', () => !grid.pids.some(isAlive));
    expect(grid.pids).toHaveLength(2);
  });

  it('obeys the handles of its current attempt only, and logs while the module computes', async () => {
    const grid = await scene(BY_ARGUMENTS);
    const handles: RunningProcess[] = [];
    const started = (running: RunningProcess): void => void handles.push(running);
    const earlier = new AbortController();
    await grid.start({ started, signal: earlier.signal }).result;
    handles[0]?.pause();
    earlier.abort();

    const current = new AbortController();
    const spinning = grid.start({ started, args: SPIN, signal: current.signal });
    await waitUntil('both streams are logged', () => spinning.logs.stdout === 'abcd' && spinning.logs.stderr === 'abcd');
    const isSuspended = (): boolean => stateOf(grid.pids[0] ?? 0).startsWith('T');
    handles[1]?.pause();
    await waitUntil('the runner is suspended', isSuspended);
    handles[1]?.resume();
    await waitUntil('the runner has resumed', () => !isSuspended());
    current.abort();
    expect(await spinning.result).toMatchObject({ ok: false, reason: 'stopped' });
    expect(grid.pids.map(isAlive)).toEqual([false]);
  });

  it('enforces the time limit for each attempt', async () => {
    const grid = await scene(BY_ARGUMENTS);
    await grid.start().result;
    const spinning = grid.start({ args: SPIN });
    await waitUntil('the module runs', () => spinning.logs.stderr !== '');
    for (let slice = 0; slice < 6; slice++) grid.expire(10_000);
    const reason = expect.stringMatching(/60 s.*limits\.timeoutSeconds/) as string;
    expect(await spinning.result).toEqual({ ok: false, reason, seconds: expect.any(Number) as number });
    expect(grid.pids.map(isAlive)).toEqual([false]);
  });

  it.runIf(existsSync('/proc/self/status'))('has released the memory of an instance when its attempt ends', async () => {
    const grid = await scene(buildModule({ start: [...grow(128 * 16), ...fill(128 * MIB)] }), bareProcess);
    for (let shard = 0; shard < 3; shard++) {
      const result = await grid.start({ limits: { ...LIMITS, memoryMiB: 256 } }).result;
      expect(result).toMatchObject({ ok: true, peakMemoryBytes: 128 * MIB + 65_536 });
      const [, residentKiB] = /VmRSS:\s*(\d+)/.exec(readFileSync(`/proc/${grid.pids[0]}/status`, 'utf8')) ?? [];
      expect(Number(residentKiB) * 1024).toBeLessThan(128 * MIB);
    }
    expect(grid.pids).toHaveLength(1);
  });
});

describe('the output of an attempt', () => {
  it('is complete and in order when the module writes much, in small pieces', async () => {
    const count = 2_000_000;
    const next = store(0, [...load(0), ...i32(1), 0x6a]);
    const start = [0x03, 0x40, ...writeOut(0, { from: 0, length: 4 }), ...next, ...load(0), ...i32(count), 0x47, 0x0d, 0, 0x0b];
    const attempt = (await scene(buildModule({ imports: [WASI.fd_write], start }))).start({ limits: { ...LIMITS, outputMiB: 8 } });
    expect(await attempt.result).toMatchObject({ ok: true });
    expect(attempt.output().equals(Buffer.from(Uint32Array.from({ length: count }, (_, n) => n).buffer))).toBe(true);
  });

  it('is part of a checkpoint that is made in the sandbox', async () => {
    const grid = await scene(exampleModule('long-walk'));
    const files: string[] = [];
    const checkpoints = { everyMs: 0, module: '1'.repeat(64), inputDigest: '2'.repeat(64), made: (file: string) => void files.push(file) };
    const args = ['5', '1000', '7'];
    const whole = grid.start({ args, checkpoints: { ...checkpoints, folder: await temporaryFolder('kept') } });
    expect(await whole.result).toMatchObject({ ok: true });
    const resumed = grid.start({ args, checkpoints: { ...checkpoints, folder: await temporaryFolder('kept'), from: files[2] ?? '' } });
    expect(await resumed.result).toMatchObject({ ok: true });
    expect([resumed.output(), files.length, grid.pids.map(isAlive)]).toEqual([whole.output(), 5, [false, false]]);
  });
});

describe('the report of an attempt', () => {
  it('has the head and the tail of a flood on stderr', async () => {
    const flood = Array.from({ length: 30 }, () => writeOut(0, { descriptor: 2, from: 65_536, length: 8 * MIB })).flat();
    const start = [...grow(8 * 16), ...fill(8 * MIB), ...printAbcd(2), ...flood, ...printAbcd(2)];
    const { result, logs } = (await scene(buildModule({ imports: [WASI.fd_write], start }))).start();
    expect(await result).toMatchObject({ ok: true });
    expect([logs.stderr.slice(0, 5), logs.stderr.slice(-4)]).toEqual(['abcdx', 'abcd']);
    const notes = [...logs.stderr.matchAll(/\n\[(\d+) bytes omitted\]\n/g)];
    expect(notes).not.toEqual([]);
    expect(notes.reduce((total, [note, bytes]) => total + Number(bytes) - note.length, logs.stderr.length)).toBe(240 * MIB + 8);
  });

  it('names the memory limit when a module fails near it', async () => {
    const grid = await scene(buildModule({ imports: [WASI.proc_exit], start: [...grow(15 * 16), ...call(0, i32(7))] }));
    expect(await grid.start().result).toEqual({
      ok: false,
      reason:
        'the module ended with exit code 7; it may have run out of memory, with 16 MiB in use and a limit of 16 MiB: raise limits.memoryMiB',
      exitCode: 7,
      peakMemoryBytes: 15 * MIB + 65_536,
      seconds: expect.any(Number) as number,
    });
  });

  it('does not blame the machine for a module that imitates a killed process and the sandbox', async () => {
    const bytes = Buffer.from('bwrap: x');
    const words = [...store(0, i32(bytes.readInt32LE(0))), ...store(4, i32(bytes.readInt32LE(4)))];
    const start = [...words, ...writeOut(0, { descriptor: 2, from: 0, length: 8 }), ...call(1, i32(137))];
    const result = await (await scene(buildModule({ imports: [WASI.fd_write, WASI.proc_exit], start }))).start().result;
    expect(result).toMatchObject({ ok: false, exitCode: 137, reason: expect.stringContaining('bwrap: x') as string });
    expect(result).not.toHaveProperty('machineFailed');
  });
});
