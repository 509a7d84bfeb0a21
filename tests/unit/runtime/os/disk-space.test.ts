import type { StatsFs } from 'node:fs';

import { expect, it } from 'vitest';

import { blockBytes } from '#runtime/os/disk-space.ts';

it('does not count the blocks of virtiofs in its transfer size', () => {
  expect(blockBytes({ bsize: 2 ** 20, frsize: 4_096 } as StatsFs)).toBe(4_096);
  expect(blockBytes({ bsize: 512 } as StatsFs), 'a Node without frsize').toBe(512);
});
