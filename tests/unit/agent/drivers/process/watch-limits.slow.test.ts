import { execFile, execFileSync } from 'node:child_process';
import path from 'node:path';
import { promisify } from 'node:util';

import { beforeAll, describe, expect, it } from 'vitest';

import { sandbox } from '#tests/support/command-driver.ts';
import { expectedEnd, LIMIT_CASES } from '#tests/support/limit-cases.ts';
import type { Finished } from '#tests/support/run-command.ts';

const MAIN = path.resolve(import.meta.dirname, '../../../../support/limit-cases-process.ts');

describe.runIf(sandbox.takesPrograms)('the limits of a command, for an agent that is an ordinary user without a cgroup', () => {
  let report: { holes: string[]; cases: Record<string, Finished>; left: string[] };

  beforeAll(async () => {
    const bubblewrap = execFileSync('/bin/sh', ['-c', 'command -v bwrap'], { encoding: 'utf8' }).trim();
    // The process exits only if no sandbox is left.
    const { stdout } = await promisify(execFile)(process.execPath, ['--no-warnings', MAIN, bubblewrap], { cwd: '/' });
    report = JSON.parse(stdout) as typeof report;
  }, 180_000);

  it.each(LIMIT_CASES)('decide on %s', (name, _command, reason) => {
    expect(report.cases[name]).toMatchObject(expectedEnd(reason));
  });

  it('let a background process finish, and report a daemon that was stopped', () => {
    expect(report.cases['a daemon that is left behind']).toMatchObject({
      output: 'late\n',
      stderr: expect.stringMatching(/^corpgrid: stopped 1 background process that the program left behind/),
    });
  });

  it('pass the self-test and leave no file', () => {
    expect([report.holes, report.left]).toEqual([[], []]);
  });
});
