import { mkdirSync, symlinkSync } from 'node:fs';
import path from 'node:path';
import { setImmediate as yieldToEventLoop } from 'node:timers/promises';

import { describe, expect, expectTypeOf, it } from 'vitest';

import { JobSpec } from '#contract/jobs/job-spec.ts';
import { readFileSet } from '#runtime/files/file-set.ts';
import type { Workers, WorkersOptions } from '#sdk/index.ts';
import { BatchSize } from '#sdk/workers/batch-size.ts';
import { mapCalls, type StartedCall } from '#sdk/workers/map-calls.ts';
import { packWorkers } from '#sdk/workers/pack-workers.ts';
import { readReply, rebuildThrown } from '#sdk/workers/read-reply.ts';
import { decode, encode } from '#sdk/workers/values.ts';
import { writeTree } from '#tests/support/environments.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

describe('the spec of a job with `worker`', () => {
  const spec = { version: 1, name: 'job', run: ['serve'], worker: {}, shards: { count: 1 } };

  it.each([
    ['quorum', { quorum: 2 }],
    ['trust', { trust: { maxError: 0.01 } }],
    ['cache', { cache: true }],
    ['checkpoint', { checkpoint: {} }],
    ['outputs', { outputs: ['a'] }],
    ['worker', { worker: true }],
  ])('is refused with a wrong %s', (field, fields) => {
    expect(JobSpec.parse(spec)).toMatchObject({ quorum: 1, maxFailures: 1, worker: { startSeconds: 600 } });
    expect(JobSpec.safeParse({ ...spec, ...fields }).error?.issues.map((issue) => issue.path)).toEqual([[field]]);
  });
});

describe('the job of a module', () => {
  async function project(files: Record<string, string>): Promise<string> {
    const folder = await temporaryFolder('module');
    writeTree(folder, { 'package.json': '{}', 'node_modules/left/package.json': '{"name":"left","version":"1.2.3"}', ...files });
    return folder;
  }
  async function pack(options: WorkersOptions) {
    const job = await packWorkers(options);
    const files = await readFileSet(job.objects[0]?.open() ?? expect.unreachable(), ({ entries }) => entries.map((entry) => entry.path));
    job.close();
    expect(job.warnings).toEqual([]);
    return { spec: JobSpec.parse(job.spec), files: files.filter((name) => !name.startsWith('.corpgrid-worker/')) };
  }

  it('has only the files that it imports, and the installed versions of its packages', async () => {
    const cwd = await project({
      'src/main.ts': `import a from './a.cjs'; import type { T } from 'types'; import fs from 'node:fs'; new URL('../data.csv', import.meta.url);`,
      'src/a.cjs': `require('./b'); import("left/pad"); require('./a.cjs'); // from 'nowhere'`,
      'src/b/index.js': '',
      'node_modules/types/package.json': '{"version":"1.0.0"}',
      'data.csv': '',
      'secret.env': '',
    });
    const { spec, files } = await pack({ module: 'src/main.ts', cwd });
    expect(files).toEqual(['data.csv', 'package.json', 'src/a.cjs', 'src/b/index.js', 'src/main.ts']);
    expect(spec.environment?.npm?.manifest).toEqual({ dependencies: { left: '1.2.3' } });
    const outside = await pack({ module: 'b/index.js', cwd: path.join(cwd, 'src') });
    expect([outside.files, outside.spec.environment?.conda]).toEqual([
      ['.corpgrid-module/package.json', '.corpgrid-module/src/b/index.js'],
      ['nodejs=26'],
    ]);
  });

  it('never names a package that came from a folder, a URL or a private registry', async () => {
    const cwd = await project({
      'package.json': '{"dependencies":{"left":"github:company/left"}}',
      'private.js': `import 'utils'`,
      'node_modules/utils/package.json': '{"version":"1.0.0"}',
      'node_modules/.package-lock.json': '{"packages":{"node_modules/utils":{"resolved":"https://npm.corp.example/utils-1.0.0.tgz"}}}',
      'git.js': `import 'left'`,
      'linked.js': `import '@company/own'`,
      'own/package.json': '{"version":"1.0.0"}',
    });
    mkdirSync(path.join(cwd, 'node_modules/@company'));
    symlinkSync('../../own', path.join(cwd, 'node_modules/@company/own'));
    for (const module of ['git.js', 'linked.js', 'private.js'])
      await expect(pack({ module, cwd })).rejects.toThrow(/not installed from the public npm registry/);
  });

  it.each([
    [{ module: 'missing.js' }, 'module'],
    [{ module: undefined }, 'module'],
    [{ maxThreads: 4 }, 'maxThreads'],
    [{ durable: 'no' }, 'durable'],
    [{ workerData: () => 1 }, 'workerData'],
    [{ limits: { memoryMiB: 0 } }, 'limits.memoryMiB'],
  ])('names the option at fault in %o', async (options, field) => {
    const given = { module: 'a.js', cwd: await project({ 'a.js': '' }), ...options } as WorkersOptions;
    await expect(packWorkers(given)).rejects.toMatchObject({ name: 'GridError', path: field });
  });
});

describe('what a worker sends', () => {
  it('becomes only data, whatever an error names', () => {
    const properties = [
      ['__proto__', { polluted: true }],
      ['constructor', 1],
      ['code', 'E'],
    ];
    const error = rebuildThrown(decode(encode({ name: 'Function', message: 'exit()\u001B[2J', stack: 'remote', properties })));
    expect(Object.getPrototypeOf(error)).toBe(Error.prototype);
    expect(Object.entries(error as Error)).toEqual([['code', 'E']]);
    expect(error).toMatchObject({ name: 'Function', message: 'exit()[2J', stack: 'remote' });
  });

  it('is refused unless it has one outcome for each call', () => {
    const reply = (outcomes: unknown): Uint8Array => encode({ outcomes, hasPrinted: false });
    const outcome = [true, encode(1), 0.5];
    expect(readReply(reply([outcome]), 1)?.outcomes).toHaveLength(1);
    const wrong = [
      new Uint8Array([1, 2]),
      reply([]),
      reply([outcome, outcome]),
      reply(Object.assign([], { length: 2 ** 32 - 1 })),
      reply([[1]]),
    ];
    expect(wrong.map((bytes) => readReply(bytes, 1))).toEqual(wrong.map(() => null));
  });

  it('has typed arrays with buffers of their own', () => {
    const [floats, bytes] = decode(encode([new Float32Array([1, 2]), Buffer.from('ab')])) as [Float32Array, Buffer];
    expect([[...new Float32Array(floats.buffer)], bytes.toString()]).toEqual([[1, 2], 'ab']);
  });
});

it.each([
  [0, 0.001, 10, 1],
  [40, 0.001, 10, 10],
  [5_000, 0.001, 10, 1_000],
  [5_000, 20, 10, 5],
  [5_000, 0.001, 2 ** 20, 4],
])('after %i calls of %f ms and %i bytes a batch has %i calls', (count, ms, bytes, calls) => {
  const size = new BatchSize();
  for (let n = 0; n < count; n++) size.measured(ms, bytes);
  expect(size.calls).toBe(calls);
});

describe('a map', () => {
  function scene(values: Iterable<unknown> | AsyncIterable<unknown>, signal?: AbortSignal) {
    const calls: StartedCall['call'][] = [];
    function start(): StartedCall {
      const { promise, resolve, reject } = Promise.withResolvers();
      const call = { name: '', argument: new Uint8Array(), resolve, reject };
      calls.push(call);
      return { call, result: promise };
    }
    return { calls, results: mapCalls(values, { start, readAhead: () => 3, signal }) };
  }

  it('takes a bounded number of values ahead, yields in order, and releases its source at a break', async () => {
    let isReleased = false;
    function* endless(): Generator<number> {
      try {
        for (;;) yield 0;
      } finally {
        isReleased = true;
      }
    }
    const { calls, results } = scene(endless());
    const first = results.next();
    await yieldToEventLoop();
    expect(calls).toHaveLength(3);
    for (const n of [1, 0]) calls[n]?.resolve(n);
    expect([(await first).value, (await results.next()).value]).toEqual([0, 1]);
    await results.return(undefined);
    await yieldToEventLoop();
    expect([isReleased, calls.length <= 5, calls[2]?.isAbandoned]).toEqual([true, true, true]);
  });

  it('yields a result while its source is silent, and ends at its signal', async () => {
    const stop = new AbortController();
    async function* silent(): AsyncGenerator<number> {
      yield 0;
      await new Promise(() => {});
    }
    const { calls, results } = scene(silent(), stop.signal);
    const first = results.next();
    await yieldToEventLoop();
    calls[0]?.resolve('a');
    expect((await first).value).toBe('a');
    const second = results.next();
    stop.abort(new Error('enough'));
    await expect(second).rejects.toThrow('enough');
  });
});

it('the types of calls are those of the module', () => {
  type Typed = Workers<{ default: (n: number) => Promise<string>; size: (text: string) => number; constant: 1 }>;
  const call = (workers: Typed) => [workers.run(1), workers.run('', { name: 'size' }), workers.map([1])] as const;
  expectTypeOf(call).returns.toEqualTypeOf<readonly [Promise<string>, Promise<number>, AsyncGenerator<string, void>]>();
  // @ts-expect-error the default export takes a number
  expectTypeOf((workers: Typed) => workers.run('')).toBeFunction();
});
