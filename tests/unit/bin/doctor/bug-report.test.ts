import { hostname } from 'node:os';

import { expect, it } from 'vitest';

import { anonymize, openReport } from '#bin/doctor/bug-report.ts';

it.each([
  ['/scratch/ann/lib cannot be read', '/scratch/<name>/lib cannot be read'],
  ['/home/someone/x', '/home/<name>/x'],
  [String.raw`C:\Users\Jo Doe\x`, String.raw`C:\Users\<name>\x`],
  ['http://jo:p@ss@proxy.example/ refused hf_12345678', 'http://proxy.example/ refused <HF_TOKEN>'],
  [`on ${hostname()}`, 'on <name>'],
])('a report has no keys and no names (%#)', (text, expected) => {
  expect(anonymize(text, { SUDO_USER: 'ann', HF_TOKEN: 'hf_12345678' })).toBe(expected);
});

it('a report that cannot be written names the alternative', async () => {
  await expect(openReport(import.meta.dirname)).rejects.toMatchObject({ fix: expect.stringContaining('--report -') });
});
