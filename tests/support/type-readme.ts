import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { expect, onTestFinished } from 'vitest';

import { ROOT } from '#runtime/programs/locations.js';

import type { Shell } from './shell.ts';
import { missingLines, stepsOf } from './transcript.ts';

const READY = 'Ctrl-C stops it.';

export async function output(shell: Shell, command: string): Promise<string> {
  const ended = await shell.run(command);
  expect(ended.code, `$ ${command}\n${ended.output}`).toBe(0);
  return ended.output;
}

/** Starts the grid in the background of the shell, and stops it after the test. Returns what it has printed. */
export async function start(shell: Shell, command = 'npm start'): Promise<string> {
  onTestFinished(async () => void (await shell.run('kill -- -$grid; wait $grid; while kill -0 -- -$grid; do read -rt 0.2 <> <(:); done')));
  await output(shell, `: >~/up.log; set -m; ${command} >~/up.log 2>&1 & grid=$!; set +m`);
  const printed = await output(shell, `tail -n +1 --pid $grid -f ~/up.log | sed '/${READY}/q'`);
  expect(printed).toContain(READY);
  return printed;
}

/** Types the README into the plain machine at `root`, and returns the commands that it has typed. */
export async function typeReadme(root: string, shell: Shell, startLine?: string, withModel = true): Promise<string> {
  const clone = (await output(shell, 'pwd')).trim();
  const host = (await output(shell, 'uname -n')).trim();
  const typed: string[] = [];
  for (const step of stepsOf(readFileSync(path.join(ROOT, 'README.md'), 'utf8'))) {
    if ('file' in step) {
      writeFileSync(path.join(root, clone, step.file), step.text);
      continue;
    }
    if (!withModel && step.command.startsWith('corpgrid models')) break;
    if (step.command.startsWith('curl ') && !existsSync(path.join(root, 'usr/bin/curl'))) continue;
    const printed = step.command === 'npm start' ? await start(shell, startLine) : await output(shell, step.command);
    const shown = step.shown.map((line) => line.replaceAll('desk-1', host));
    expect.soft(missingLines(shown, printed), `$ ${step.command}\n${printed}`).toEqual([]);
    typed.push(step.command);
  }
  return typed.join('\n');
}
