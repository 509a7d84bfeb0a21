import { randomUUID } from 'node:crypto';

import { describe, expect, it } from 'vitest';

import { type OuterInput, outerInputsVariable } from '#contract/data/outer-inputs.ts';
import { anySandbox, commandDriver } from '#tests/support/command-driver.ts';
import { writeLayer } from '#tests/support/run-command.ts';

describe.runIf(anySandbox.takesPrograms)('an input above the working directory', () => {
  const { folder, run } = commandDriver({ sandbox: anySandbox });
  const layers = [
    writeLayer(folder, { 'data/own': '' }),
    { ...writeLayer(folder, { 'data/x.csv': '1,2\n', link: '-> data' }, { timeOf: () => 5e6 }), isInput: true },
  ];
  const runWith = (script: string, ...inputs: OuterInput[]) =>
    run({ job: randomUUID(), run: script, process: { layers, env: outerInputsVariable(inputs) } });

  it('is a real folder at its relative path, with its times and without the files of a namesake', async () => {
    const script = 'find ../data -type f; stat -c %Y ../data/x.csv; cat ../a/x.csv data/x.csv';
    const { output, stderr } = await runWith(script, [0, 'data', '../data'], [0, 'data/x.csv', '../a/x.csv']);
    expect([output, stderr]).toEqual(['../data/x.csv\n5\n1,2\n1,2\n', '']);
  });

  it('cannot be changed for later jobs', async () => {
    await runWith('echo 3 > ../data/x.csv', [0, 'data', '../data']);
    expect((await runWith('cat ../data/x.csv', [0, 'data', '../data'])).output).toBe('1,2\n');
  });

  it('is named if its path is taken', async () => {
    const { stderr } = await runWith('true', [0, 'data', '../a'], [0, 'data', '../../a/b']);
    expect(stderr).toContain('cannot put an input at ../../a/b, so the command finds it only as data');
  });

  it.each<OuterInput>([
    [0, '..', '../a'],
    [0, 'link', '../a'],
    [1, 'data', '../a'],
    [0, 'data', '../tmp/a'],
    [0, 'data', '../b/../a'],
  ])('is not created from bundle %i, %s at %s', async (...input) => {
    expect((await runWith('test ! -e ../a -a ! -e ../tmp/a', input)).result.ok).toBe(true);
  });
});
