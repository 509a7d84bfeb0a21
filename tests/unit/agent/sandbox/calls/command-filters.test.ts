import { expect, it } from 'vitest';

import { ownFilter, treeFilters } from '#agent/sandbox/calls/command-filters.ts';
import type { TreeOptions } from '#agent/sandbox/process-tree.ts';
import { realHost } from '#runtime/host.ts';

it.for([true, false])('a watched command waits for its supervisor in a rename or a link only as a worker (%s)', (hasChannel) => {
  const { scheduler } = realHost();
  const options: TreeOptions = { scheduler, parentFolder: '/', memoryBytes: 1, tasks: 1, entries: [], isWatched: true, hasChannel };
  const filters = [treeFilters('x64', options, { listens: true, hasCgroup: true }), ownFilter('x64', [], options, { work: '/work' })];
  for (const { listening } of filters)
    expect(['renameat', 'symlinkat'].map((call) => listening.includes(call))).toEqual([hasChannel, hasChannel]);
});
