import type { StatsFs } from 'node:fs';

import { expect, it } from 'vitest';

import { blockBytes, diskFullError, isFullForDatabase, isShort, lacksInodes } from '#runtime/os/disk-space.ts';

it('does not count the blocks of virtiofs in its transfer size', () => {
  expect(blockBytes({ bsize: 2 ** 20, frsize: 4_096 } as StatsFs)).toBe(4_096);
  expect(blockBytes({ bsize: 512 } as StatsFs), 'a Node without frsize').toBe(512);
});

const withInodes = (free: number, total = 1e6) => ({ free: 2 ** 39, total: 2 ** 40, inodes: { free, total } });

it.each([
  [100_000, false, false, false],
  [99_999, true, false, false],
  [20_000, true, false, false],
  [19_999, true, true, false],
  [10_000, true, true, false],
  [9_999, true, true, true],
])('with %i of a million inodes free: short %s, refuses work %s, holds back shards %s', (free, ...expected) => {
  expect([isShort, lacksInodes, isFullForDatabase].map((check) => check(withInodes(free)))).toEqual(expected);
});

it('names inodes only if the disk has space', () => {
  expect(diskFullError('/data', withInodes(3)).message).toContain('only 3 inodes');
  expect(diskFullError('/data', { ...withInodes(3), free: 2 ** 20 }).message).toContain('only 1 MiB');
});
