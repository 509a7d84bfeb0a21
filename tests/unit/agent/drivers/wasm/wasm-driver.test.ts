import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { copyFileSync, existsSync, mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { fileURLToPath } from 'node:url';

import { afterEach, describe, expect, it, onTestFinished } from 'vitest';

import type { DriverHost, PreparedAttempt } from '#agent/drivers/driver.ts';
import { createWasmDriver } from '#agent/drivers/wasm/wasm-driver.ts';
import { findSandbox } from '#agent/sandbox/find-sandbox.ts';
import { bareProcess, type Sandbox } from '#agent/sandbox/sandbox.ts';
import { realHost } from '#runtime/host.ts';
import { buildModule, call, FOREVER, i32, store, WASI, writeOut } from '#tests/support/module-builder.ts';
import { childrenOf, isAlive, pidOf, stateOf } from '#tests/support/process-list.ts';
import { exampleModule } from '#tests/support/run-module.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

const { args_sizes_get, fd_write, proc_exit } = WASI;
/** A bare process, and the best sandbox of this machine. */
const best = (await findSandbox()).sandbox;
const SANDBOXES: readonly (readonly [string, Sandbox])[] = [
  ['a bare process', bareProcess],
  ...(best === bareProcess ? [] : ([[`a sandbox that is ${best.grade}`, best]] as const)),
];
const LIMITS = { memoryMiB: 16, timeoutSeconds: 60, outputMiB: 1 };

/** Writes more than the child buffers, so that the output file shows when the module is running, and then loops for ever. */
const SPINNER = buildModule({ imports: [fd_write], memory: [1, 0, 2], start: [...writeOut(0, { from: 0, length: 100_000 }), ...FOREVER] });

async function requestFor(
  module: Uint8Array,
  { input = '', ...more }: Partial<PreparedAttempt> & { input?: string } = {},
): Promise<PreparedAttempt> {
  const folder = await temporaryFolder('driver');
  const [modulePath, inputPath, outputPath] = ['module', 'input', 'output'].map((name) => path.join(folder, name)) as [
    string,
    string,
    string,
  ];
  writeFileSync(modulePath, module);
  writeFileSync(inputPath, input);
  return { modulePath, inputPath, outputPath, args: [], limits: LIMITS, signal: new AbortController().signal, ...more };
}

const running = (file: string) => (): boolean => existsSync(file) && statSync(file).size > 0;

afterEach(async () => {
  // Node drops the handle of a process one turn after its exit.
  await waitUntil('no process is left', () => !process.getActiveResourcesInfo().includes('ProcessWrap'), 1000);
});

describe.each(SANDBOXES)('in %s', (_name, sandbox) => {
  const driver = createWasmDriver({ host: realHost(), sandbox });

  async function reasonOf(request: PreparedAttempt, by = driver): Promise<string> {
    const result = await by.run(request);
    expect(existsSync(request.outputPath)).toBe(false);
    return result.ok ? 'it succeeded' : result.reason;
  }

  describe('an attempt', () => {
    it('turns its input into its output', async () => {
      const request = await requestFor(exampleModule('word-count'), { args: ['count'], input: 'The grid, the GRID: the end.' });
      const result = await driver.run(request);
      expect(result).toEqual({
        ok: true,
        size: 19,
        seconds: expect.any(Number) as number,
        exitCode: 0,
        peakMemoryBytes: expect.any(Number) as number,
      });
      expect(readFileSync(request.outputPath, 'utf8')).toBe('end\t1\ngrid\t2\nthe\t3\n');
    });

    it('gives the same bytes twice, side by side', async () => {
      const input = Array.from({ length: 20_000 }, (_, i) => `w${String.fromCharCode(97 + (i % 26), 97 + ((i * 7) % 25))}`).join(' ');
      const requests = await Promise.all([1, 2].map(() => requestFor(exampleModule('word-count'), { args: ['count'], input })));
      const results = await Promise.all(requests.map((request) => driver.run(request)));
      expect(results.map(({ ok }) => ok)).toEqual([true, true]);
      const [first, second] = requests.map(({ outputPath }) => readFileSync(outputPath));
      expect(first?.equals(second ?? Buffer.alloc(0))).toBe(true);
    });

    it('may write nothing', async () => {
      const request = await requestFor(buildModule());
      expect(await driver.run(request)).toMatchObject({ ok: true, size: 0 });
      expect(statSync(request.outputPath).size).toBe(0);
    });

    it('takes paths and arguments with any characters', async () => {
      const folder = path.join(await temporaryFolder('driver'), 'it\'s, a "path" – *');
      const request = await requestFor(exampleModule('word-count'), { args: ['count\n"'] });
      mkdirSync(folder);
      renameSync(request.modulePath, path.join(folder, 'module'));
      expect(await reasonOf({ ...request, modulePath: path.join(folder, 'module'), outputPath: path.join(folder, 'out') })).toMatch(
        /usage: word-count/,
      );
    });

    // A sandbox has a /dev of its own.
    it.runIf(existsSync('/dev/shm'))('may have its files in memory, where /dev is', async () => {
      const folder = mkdtempSync('/dev/shm/corpgrid-driver-');
      onTestFinished(() => rmSync(folder, { recursive: true }));
      const request = await requestFor(exampleModule('word-count'), { args: ['count'], input: 'a b a' });
      const [modulePath, outputPath] = [path.join(folder, 'module'), path.join(folder, 'output')];
      copyFileSync(request.modulePath, modulePath);
      expect(await driver.run({ ...request, modulePath, outputPath })).toMatchObject({ ok: true, size: 8 });
    });

    it('takes arguments that arrive in several chunks', async () => {
      // Each character has three bytes, so some chunk ends inside one.
      const long = '€'.repeat(30_000);
      const start = [...call(1, i32(0), i32(4)), 0x1a, ...writeOut(0, { from: 4, length: 4 })];
      const module = buildModule({ imports: [fd_write, args_sizes_get], start });
      const sizeWith = async (args: string[]): Promise<number> => {
        const request = await requestFor(module, { args });
        expect(await driver.run(request)).toMatchObject({ ok: true, size: 4 });
        return readFileSync(request.outputPath).readUInt32LE();
      };
      expect((await sizeWith([long, long])) - (await sizeWith(['', '']))).toBe(2 * 90_000);
    });
  });

  describe('a failed attempt', () => {
    it('is one that exits with a non-zero code, whatever it wrote, and the reason quotes its stderr', async () => {
      const words = [...store(0, i32(0x6b6f6f6c)), ...writeOut(0, { descriptor: 2, from: 0, length: 4 })];
      const start = [...words, ...writeOut(0, { from: 0, length: 4 }), ...call(1, i32(3))];
      const request = await requestFor(buildModule({ imports: [fd_write, proc_exit], start }));
      expect(await reasonOf(request)).toBe('the module ended with exit code 3; its stderr ends: look');
    });

    it('is one that traps', async () => {
      expect(await reasonOf(await requestFor(buildModule({ start: [0x00] })))).toMatch(
        /^the module trapped: unreachable in wasm-function\[0\]/,
      );
    });

    it('is one that runs out of stack', async () => {
      expect(await reasonOf(await requestFor(buildModule({ start: call(0) })))).toBe('the module ran out of stack');
    });

    it('is one that writes too much', async () => {
      const start = [0x03, 0x40, ...writeOut(0, { from: 0, length: 60_000 }), 0x0c, 0, 0x0b];
      expect(await reasonOf(await requestFor(buildModule({ imports: [fd_write], start })))).toBe(
        'the program exceeded its output limit of 1 MiB: raise it with --max-output or limits.outputMiB',
      );
    });

    it('is one whose module is refused, with the reason', async () => {
      expect(await reasonOf(await requestFor(Buffer.from('#!/bin/sh')))).toBe(
        'the module is refused: this is not a core WebAssembly module (version 1)',
      );
      const imports = [{ name: 'abort', module: 'env', parameters: [], results: [] }];
      expect(await reasonOf(await requestFor(buildModule({ imports })))).toMatch(/imports env\.abort/);
    });

    it('is one whose files are not there', async () => {
      const request = await requestFor(buildModule());
      expect(await reasonOf({ ...request, modulePath: `${request.modulePath}-gone` })).toMatch(/ENOENT|No such file/);
      expect(await reasonOf({ ...request, inputPath: `${request.inputPath}-gone` })).toMatch(/ENOENT|No such file/);
    });

    it('is one that the system cannot start, and is reported like any other', async () => {
      const request = await requestFor(buildModule());
      expect(await reasonOf({ ...request, inputPath: `/${'x'.repeat(3_000_000)}` })).toMatch(
        /^the attempt cannot run here: .*E2BIG|ENAMETOOLONG/,
      );
    });

    it.runIf(process.platform !== 'win32')('is a fault of the machine when it is killed from outside', async () => {
      const request = await requestFor(SPINNER);
      const others = childrenOf(process.pid);
      const result = driver.run(request);
      await waitUntil('the module runs', running(request.outputPath));
      for (const child of childrenOf(process.pid)) if (!others.includes(child)) process.kill(child, 'SIGKILL');
      expect(await result).toMatchObject({ ok: false, reason: expect.stringContaining('SIGKILL'), machineFailed: true });
    });

    it('is one whose output file was there before', async () => {
      const request = await requestFor(buildModule());
      writeFileSync(request.outputPath, 'older');
      expect(await reasonOf(request)).toMatch(/EEXIST/);
    });
  });

  describe('limits', () => {
    it('stop the memory from growing', async () => {
      // Grows by a page until it may not, then writes the number of pages.
      const grow = [0x03, 0x40, ...i32(1), 0x40, 0, ...i32(-1), 0x47, 0x0d, 0, 0x0b];
      const start = [...grow, ...i32(0), 0x3f, 0, 0x36, 2, 0, ...writeOut(0, { from: 0, length: 4 })];
      const request = await requestFor(buildModule({ imports: [fd_write], start }));
      expect(await driver.run(request)).toMatchObject({ ok: true, size: 4 });
      expect(readFileSync(request.outputPath).readUInt32LE()).toBe(LIMITS.memoryMiB * 16);
    });

    it('end an endless loop when its time is up', async () => {
      const slices = new Set<() => void>();
      let now = 0;
      const host: DriverHost = {
        clock: { now: () => now, wall: () => Date.now() },
        scheduler: {
          ...realHost().scheduler,
          after: (ms, run) => {
            // The time limit passes in slices of ten seconds.
            if (ms !== 10_000) return realHost().scheduler.after(ms, run);
            slices.add(run);
            return { cancel: () => void slices.delete(run) };
          },
        },
      };
      const request = await requestFor(SPINNER);
      const reason = reasonOf(request, createWasmDriver({ host, sandbox }));
      await waitUntil('the module runs', running(request.outputPath));
      while (now < 60_000) {
        now += 10_000;
        for (const ring of Array.from(slices)) if (slices.delete(ring)) ring();
      }
      expect(await reason).toBe('the program exceeded its time limit of 60 s: raise it with --time or limits.timeoutSeconds');
      expect(slices.size).toBe(0);
    });
  });

  describe('stopping', () => {
    it('ends a busy attempt at once', async () => {
      const abort = new AbortController();
      const request = await requestFor(SPINNER, { signal: abort.signal });
      const reason = reasonOf(request);
      await waitUntil('the module runs', running(request.outputPath));
      abort.abort();
      expect(await reason).toBe('stopped');
    });

    it('starts nothing if the attempt was already aborted', async () => {
      const request = await requestFor(buildModule(), { signal: AbortSignal.abort() });
      expect(await reasonOf(request)).toBe('stopped');
    });

    // The test finds child processes with `ps`, which Windows lacks.
    it.runIf(process.platform !== 'win32').each(['runs', 'holds'])(
      'the agent, even by kill -9, ends the attempt that it %s',
      async (how) => {
        const { modulePath, inputPath, outputPath } = await requestFor(SPINNER);
        const script = fileURLToPath(new URL('../../../../support/hold-driver.ts', import.meta.url));
        const agent = spawn(process.execPath, [script, modulePath, inputPath, outputPath, sandbox.grade], { stdio: 'ignore' });
        const gone = once(agent, 'exit');
        await waitUntil('the module runs', running(outputPath));
        const children = childrenOf(pidOf(agent));
        expect(children.length).toBe(1);
        if (how === 'holds') agent.kill('SIGUSR2');
        await waitUntil('the process is suspended', () => children.some((id) => stateOf(id).startsWith('T')) === (how === 'holds'));
        agent.kill('SIGKILL');
        await gone;
        await waitUntil('the child is gone', () => !children.some(isAlive), 5000);
      },
    );
  });
});

// If bubblewrap is killed within its first milliseconds, its inner process survives with our pipes open.
it.runIf(process.platform !== 'win32')('ends all that a sandbox has started, which may outlive it', async () => {
  const abort = new AbortController();
  const request = await requestFor(buildModule(), { signal: abort.signal });
  const script = 'sleep 1000 & echo begun > "$1"; wait';
  const spawnTwo: Sandbox['spawn'] = (program) =>
    bareProcess.spawn({ ...program, file: '/bin/sh', args: ['-c', script, 'sh', request.outputPath] });
  const result = createWasmDriver({ host: realHost(), sandbox: { ...bareProcess, spawn: spawnTwo } }).run(request);
  await waitUntil('both run', running(request.outputPath));
  abort.abort();
  expect(await result).toMatchObject({ ok: false, reason: 'stopped' });
});
