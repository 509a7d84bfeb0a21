import { writeFile } from 'node:fs/promises';
import path from 'node:path';

import { expect, it, onTestFinished } from 'vitest';

import type { Maintenance } from '#contract/api/upkeep/maintenance.ts';
import { maintenanceLines } from '#contract/api/words/maintenance-words.ts';
import { openDiskHistory } from '#coordinator/disk-history.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const HOUR_MS = 3_600_000;
const GIB = 1024 ** 3;
const OLDER_STATE = { at: 0, disk: { freeBytes: 1, totalBytes: 1, isShort: false }, backup: null, certificateEndsAt: null };

const lineOf = (subject: string, state: Partial<Maintenance>) =>
  maintenanceLines({ ...OLDER_STATE, ...state }).find((line) => line.subject === subject);

/** A disk of 1,000 GiB and ten million inodes. */
async function sampledDisk(freeGiB: number, freeInodes = 9e6) {
  const folder = await temporaryFolder('disk-history');
  const host = virtualHost(1);
  const free = { bytes: freeGiB * GIB, inodes: freeInodes };
  const measure = async () => ({ free: free.bytes, total: 1_000 * GIB, inodes: { free: free.inodes, total: 1e7 } });
  let history = await openDiskHistory(folder, host, measure);
  onTestFinished(() => history.stop());
  return {
    folder,
    free,
    async grow(hours: number, daily: { gib?: number; inodes?: number }): Promise<void> {
      for (let hour = 0; hour < hours; hour += 1) {
        free.bytes -= ((daily.gib ?? 0) * GIB) / 24;
        free.inodes -= (daily.inodes ?? 0) / 24;
        await host.advance(HOUR_MS);
        await history.read();
      }
    },
    async restart(): Promise<void> {
      await history.stop();
      history = await openDiskHistory(folder, host, measure);
    },
    line: async () => lineOf('Coordinator disk', { disk: await history.read(), at: host.clock.wall() }),
  };
}

it('warns once the disk will be full within two weeks, also after a restart', async () => {
  const disk = await sampledDisk(166);
  await disk.grow(48, { gib: 10 });
  expect(await disk.line()).not.toHaveProperty('fix');
  await disk.grow(24, { gib: 10 });
  await disk.restart();
  expect(await disk.line()).toMatchObject({ text: expect.stringContaining('full within 14 days'), fix: expect.any(String) });
});

it('names inodes when they run out first', async () => {
  const disk = await sampledDisk(900, 1_200_000);
  await disk.grow(24, { inodes: 240_000 });
  expect(await disk.line()).toMatchObject({
    text: expect.stringMatching(/free; 960,000 of 10,000,000 inodes .* none within 4 days/),
    fix: expect.any(String),
  });
});

it('sees no trend in the first day, and forgets a single large upload after a week', async () => {
  const disk = await sampledDisk(300);
  await disk.grow(2, { gib: 3_000 });
  expect(await disk.line()).not.toHaveProperty('fix');
  await disk.grow(7 * 24, {});
  expect(await disk.line()).not.toHaveProperty('fix');
});

it('a large deletion does not hide steady growth', async () => {
  const disk = await sampledDisk(60);
  await disk.grow(4 * 24, { gib: 10 });
  disk.free.bytes += 70 * GIB;
  await disk.grow(24, { gib: 10 });
  expect((await disk.line())?.text).toContain('full within 8 days');
});

it('starts again after its file was damaged', async () => {
  const disk = await sampledDisk(100);
  await writeFile(path.join(disk.folder, 'disk-history.json'), '[{');
  await disk.restart();
  await disk.grow(24, { gib: 50 });
  expect((await disk.line())?.text).toContain('full within a day');
});

it('reports a failed sweep, and nothing about sweeps without a database', () => {
  expect(lineOf('Last sweep', {})).toBeUndefined();
  expect(lineOf('Last sweep', { at: 2 * HOUR_MS, sweep: { lastAt: 0, problem: null } })).toEqual({
    subject: 'Last sweep',
    text: '2h ago',
  });
  expect(lineOf('Last sweep', { sweep: { lastAt: null, problem: 'timeout' } })).toMatchObject({
    text: 'none yet; the last try failed: timeout',
    fix: expect.stringContaining('objects sweep'),
  });
});
