import { describe, expect, it } from 'vitest';

import type { PreparedProcess } from '#agent/drivers/driver.ts';
import { commandDriver } from '#tests/support/command-driver.ts';
import { hasFullSandbox } from '#tests/support/sandbox-grade.ts';
import { writeLayer } from '#tests/support/run-command.ts';

describe.skipIf(!hasFullSandbox)('what a command leaves', () => {
  const { folder, outputOf } = commandDriver();
  const layers = [writeLayer(folder, { 'in.txt': 'a', 'src/lib.py': '' }), writeLayer(folder, { big: 'b' })];

  async function warningsOf(run: string, process: Partial<PreparedProcess> = {}): Promise<string[]> {
    const texts: string[] = [];
    await outputOf({
      run,
      process: { layers, env: { CORPGRID_SHARDS: '1' }, warn: ({ text }) => texts.push(text), record() {}, ...process },
    });
    return texts;
  }

  it.each([
    ['echo 42 > answer.txt', 'wrote answer.txt, which was not collected. To get it, add --output answer.txt'],
    ['sed -i s/a/b/ in.txt', '--output in.txt'],
    ['mkdir plots; touch plots/a plots/b', 'wrote plots/a, plots/b, which were not collected. To get them, add --output plots '],
    ['touch "a [1].txt"', String.raw`--output 'a \[1\].txt'`],
    ['touch 1.png 2.png 3.png 4.png 5.png 6.png', "and 1 more, which were not collected. To get them, add --output '*.png'"],
    ['rm in.txt', 'deleted its copy of in.txt'],
    ['echo 42 >/tmp/answer.txt', 'wrote /tmp/answer.txt, but /tmp is discarded'],
    ['echo 42 > /tmp/result.csv; echo done', 'wrote /tmp/result.csv, but'],
    ['cd; mkdir out; echo 42 > out/1.txt', 'wrote /tmp/out/1.txt, but'],
    ['frame=/tmp/$((1 + 1)).png; echo 42 > $frame; echo Saved $frame', 'wrote /tmp/2.png, but'],
    ['echo 42 > /tmp/unread; touch -a -d @1 /tmp/unread; echo done', 'wrote /tmp/unread, but'],
  ])('is reported after `%s`', async (run, text) => {
    expect(await warningsOf(run)).toEqual([expect.stringContaining(text)]);
  });

  it('is reported with its output patterns as data, and without secrets', async () => {
    const patterns: unknown[] = [];
    await outputOf({
      run: 'touch "a [1].txt" hunter2hunter2.txt',
      process: { layers, env: { CORPGRID_SHARDS: '1' }, secrets: ['hunter2hunter2'], warn: ({ outputs }) => patterns.push(outputs) },
    });
    expect(patterns).toEqual([[String.raw`a \[1\].txt`, expect.not.stringContaining('hunter2')]]);
  });

  it.each([
    'cat in.txt big',
    'mkdir src/__pycache__ .pytest_cache empty; touch src/__pycache__/lib.pyc .pytest_cache/v shop.db-shm',
    'echo 1 > /tmp/step; cat /tmp/step',
    'echo 1 > /tmp/step; wc /tmp/step',
    'cd; mkdir .config hsperfdata_job; echo 1 | tee .config/a hsperfdata_job/2 run.log $(mktemp) > $(mktemp -d)/a.csv',
  ])('causes no warning after `%s`', async (run) => {
    expect(await warningsOf(run)).toEqual([]);
  });

  const BUILD = 'mkdir b; touch -d @1 b/app.o b/Makefile; cp /bin/echo b/app';
  it.each([
    [`${BUILD}; b/app 42`, ['by-products']],
    ['touch app.o; cp /bin/echo app; ./app 42', ['by-products']],
    [`${BUILD}; b/app 42 | tee answer`, ['by-products', 'uncollected']],
    [`${BUILD}; b/app 42 | tee b/answer.json`, ['uncollected']],
    [`${BUILD}; b/app 42 > b/answer`, ['uncollected']],
    ['touch a.aux a.log; echo 42', ['by-products']],
    ['touch a.log; echo 42', ['uncollected']],
    ['mkdir .git; touch .git/index', []],
    [`${BUILD}; echo built`, ['uncollected']],
  ])('is a by-product only on the way to another result: `%s`', async (run, expected) => {
    const codes: string[] = [];
    await warningsOf(run, { warn: ({ code }) => codes.push(code) });
    expect(codes).toEqual(expected);
  });

  it('comes with a warning if the machine lacks its locale', async () => {
    expect(await warningsOf('true', { env: { LANG: 'xx_XX.UTF-8' } })).toEqual([expect.stringContaining('lacks the locale xx_XX.UTF-8')]);
    expect(await warningsOf('true', { env: { LANG: 'xx_XX.UTF-8', LC_ALL: 'C.UTF-8' } })).toEqual([]);
  });

  it('comes with a warning if an input is newer than the clock', async () => {
    const at = (ms: number) => ({ layers: [{ ...writeLayer(folder, { a: '' }), timeOf: () => ms * 1000 }] });
    expect(await warningsOf('true', at(Date.now()))).toEqual([]);
    expect(await warningsOf('true', at(Date.now() + 3_600_000))).toEqual([expect.stringMatching(/^a is \d+ s newer than the clock/)]);
  });

  it('is reported by a warm sandbox with many inputs', async () => {
    const many = [writeLayer(folder, Object.fromEntries(Array.from({ length: 500 }, (_, n) => [`in-${n}`, 'a'])))];
    expect(await warningsOf('true', { layers: many })).toEqual([]);
    expect(await warningsOf('echo b > in-7', { layers: many })).toEqual([expect.stringContaining('wrote in-7,')]);
    expect(await warningsOf('rm in-8', { layers: many })).toEqual([expect.stringContaining('deleted its copy of in-8;')]);
  });

  it('does not depend on the files that its links name outside the sandbox', async () => {
    const cached = [writeLayer(folder, { '.cache/file': '' })];
    const outside = [writeLayer(folder, { file: '' }).folder, writeLayer(folder, { other: '' }).folder];
    for (const run of ['ln -s OUTSIDE/file /tmp/link', 'rm -r .cache; ln -s OUTSIDE .cache']) {
      const warnings: string[][] = [];
      for (const place of outside) warnings.push(await warningsOf(run.replace('OUTSIDE', place), { layers: cached }));
      expect(warnings[0]).toEqual(warnings[1]);
    }
  });

  it('leaves out what is declared, and the values of secrets', async () => {
    const process = { outputs: ['out', '*.gz'], secrets: ['hunter2hunter2'] };
    expect(await warningsOf('mkdir out; touch out/a; gzip in.txt', process)).toEqual([]);
    expect(await warningsOf('touch hunter2hunter2', process)).toEqual([expect.not.stringContaining('hunter2')]);
  });
});
