import { execFileSync } from 'node:child_process';
import { statSync } from 'node:fs';

import { expect, it } from 'vitest';

import { writePrograms } from '#agent/sandbox/seatbelt/own-programs.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

it('gives mktemp a template in TMPDIR, unless the command has its own', async () => {
  const TMPDIR = await temporaryFolder('with space');
  const program = `${await writePrograms(TMPDIR)}/mktemp`;
  const made = (...args: string[]) => execFileSync(program, args, { env: { TMPDIR }, cwd: TMPDIR, encoding: 'utf8' }).trim();
  expect(made().slice(0, -10)).toBe(`${TMPDIR}/tmp.`);
  const folder = made('-d', '-t', 'name');
  expect([folder.slice(0, -10), statSync(folder).isDirectory()]).toEqual([`${TMPDIR}/name.`, true]);
  expect(made('own.XXXX')).toMatch(/^own\.\w{4}$/);
});
