import { expect, it } from 'vitest';

import { pathFix, respelled } from '#bin/advice/foreign-paths.ts';
import { runCorpgrid } from '#tests/support/run-corpgrid.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

it.each<[NodeJS.Platform, string, string]>([
  ['linux', String.raw`data\in.txt`, 'data/in.txt'],
  ['linux', String.raw`.\in\*.txt`, './in/*.txt'],
  ['linux', String.raw`C:\Users\Ann\My Data`, '/mnt/c/Users/Ann/My Data'],
  ['linux', String.raw`\\wsl.localhost\Ubuntu\home\ann\a`, '/home/ann/a'],
  ['linux', String.raw`%USERPROFILE%\data`, '/home/ann/data'],
  ['darwin', '~/data', '/home/ann/data'],
  ['linux', String.raw`take\[1\].mov`, String.raw`take\[1\].mov`],
  ['win32', '/mnt/c/data', 'C:/data'],
  ['win32', '/d/data', 'D:/data'],
  ['win32', String.raw`data\in.txt`, String.raw`data\in.txt`],
])('on %s, %s is %s', (platform, given, meant) => {
  expect(respelled(given, { platform, home: '/home/ann' })).toBe(meant);
});

it.skipIf(process.platform === 'win32')('advises only on a path that the error names', () => {
  const typed = ['run', String.raw`--input=my data\a`, '--', 'printf', String.raw`a\n`];
  expect(pathFix(String.raw`my data\a does not exist`, typed)).toBe("on this machine, write 'my data/a'");
  expect(pathFix(String.raw`Q:\none\a does not exist`, typed)).toMatch(/^that is a Windows path/);
  expect(pathFix('other does not exist', typed)).toBeUndefined();
});

it.skipIf(process.platform === 'win32').for(['--input', '--each'])('the advice survives when the error is renamed to %s', async (flag) => {
  const { stderr } = await runCorpgrid(['run', '--local', flag, String.raw`data\a.txt`, '--', 'true'], {}, await temporaryFolder('paths'));
  expect(stderr).toContain('fix: on this machine, write data/a.txt');
});
