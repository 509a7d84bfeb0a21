import { mkdir } from 'node:fs/promises';
import path from 'node:path';

import { expect, it } from 'vitest';

import { inBackground } from '#agent/telemetry/cached-reading.ts';
import { isMetered } from '#agent/telemetry/metered.ts';
import type { Win32 } from '#runtime/os/windows/win32.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

it('a link is metered if NetworkManager knows or guesses so', async () => {
  const root = await temporaryFolder('metered');
  const read = (value: number) => isMetered('linux', root, async () => `u ${value}\n`);
  expect(await read(1)).toBe(false);
  await mkdir(path.join(root, 'run/NetworkManager'), { recursive: true });
  expect(await Promise.all([0, 1, 2, 3, 4].map(read))).toEqual([false, true, false, true, false]);
  expect(await isMetered('linux', root, () => Promise.reject(new Error('not running')))).toBe(false);
});

it('a Mac’s link is metered on a hotspot and in Low Data Mode', async () => {
  const read = (flags: string) => isMetered('darwin', '/', async (_, args) => (args.includes('en0') ? flags : '  interface: en0\n'));
  const links = ['eflags=80<TXSTART>', 'eflags=100080<TXSTART,EXPENSIVE>', 'en0: flags=8863<UP> mtu 1500 constrained'];
  expect(await Promise.all(links.map(read))).toEqual([false, true, true]);
});

it('a link of Windows is metered if it has a fixed or variable cost', async () => {
  const win32 = (ConnectivityCost: number) => ({ call: (_: string, hint: object) => Object.assign(hint, { ConnectivityCost }) && 0 });
  const read = (cost: number) => isMetered('win32', '/', undefined, () => win32(cost) as unknown as Win32);
  expect(await Promise.all([0, 1, 2, 3].map(read))).toEqual([false, false, true, true]);
});

it('a program that hangs delays no later reading, and is not started twice', async () => {
  let starts = 0;
  const read = inBackground(() => new Promise((resolve) => ++starts === 1 && resolve('first')));
  expect([await read(), await read(), await read(), starts]).toEqual(['first', 'first', 'first', 2]);
});
