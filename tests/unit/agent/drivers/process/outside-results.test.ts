import { describe, expect, it } from 'vitest';

import type { PreparedProcess } from '#agent/drivers/driver.ts';
import { captureVariable, PROJECT_SCOPE } from '#contract/environments/capture.ts';
import { commandDriver } from '#tests/support/command-driver.ts';
import { hasFullSandbox } from '#tests/support/sandbox-grade.ts';
import { writeLayer } from '#tests/support/run-command.ts';

describe.skipIf(!hasFullSandbox)('what a command leaves', () => {
  const { folder, outputOf, reasonOf } = commandDriver();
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
    ['echo 42 >/tmp/answer.txt', 'wrote /tmp/answer.txt, but /tmp is discarded'],
    ['echo 42 > /tmp/result.csv; echo done', 'wrote /tmp/result.csv, but'],
    ['cd; mkdir out; echo 42 > out/1.txt', 'wrote /tmp/out/1.txt, but'],
    ['frame=/tmp/$((1 + 1)).png; echo 42 > $frame; echo Saved $frame', 'wrote /tmp/2.png, but'],
    ['echo 42 > /tmp/unread; touch -a -d @1 /tmp/unread; echo done', 'wrote /tmp/unread, but'],
  ])('is reported after `%s`', async (run, text) => {
    expect(await warningsOf(run)).toEqual([expect.stringContaining(text)]);
  });

  it.each([
    'cat in.txt big',
    'echo 42 > answer.txt; rm in.txt',
    'echo 1 > /tmp/step; cat /tmp/step',
    'echo 1 > /tmp/step; wc /tmp/step',
    'mkdir -p /tmp/w/.git; echo 1 | tee /tmp/w/.git/HEAD > /tmp/w/run.pid',
    'mkdir /tmp/log; echo 1 > /tmp/log/run.txt',
    'cd; mkdir .config hsperfdata_job; echo 1 | tee .config/a hsperfdata_job/2 run.log $(mktemp) > $(mktemp -d)/a.csv',
  ])('causes no warning after `%s`', async (run) => {
    expect(await warningsOf(run)).toEqual([]);
  });

  it('is no result if the machine lacks its locale', async () => {
    expect(await reasonOf({ run: 'true', process: { env: { LANG: 'xx_XX.UTF-8' }, warn() {} } })).toContain('lacks the locale xx_XX.UTF-8');
    expect(await warningsOf('true', { env: { LANG: 'xx_XX.UTF-8', LC_ALL: 'C.UTF-8' } })).toEqual([]);
  });

  it('is newer than its inputs if it compares times, although the clock is behind', async () => {
    const env = captureVariable({ ...PROJECT_SCOPE, needsClock: true });
    const at = (ms: number) => ({ layers: [{ ...writeLayer(folder, { a: '' }), timeOf: () => ms * 1000 }], env, warn() {} });
    expect(await outputOf({ run: 'touch b; find b -newer a', process: at(Date.now() + 500) })).toBe('b\n');
    expect(await reasonOf({ run: 'true', process: at(Date.now() + 3_600_000) })).toMatch(/^a is \d+ s newer than the clock/);
    expect(await warningsOf('true', { ...at(Date.now() + 3_600_000), env: {} })).toEqual([]);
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

  it('is reported without the values of secrets', async () => {
    const warnings = await warningsOf('echo 1 > /tmp/hunter2hunter2', { secrets: ['hunter2hunter2'] });
    expect(warnings).toEqual([expect.not.stringContaining('hunter2')]);
  });
});
