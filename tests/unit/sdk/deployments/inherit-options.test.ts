import { expect, it } from 'vitest';

import type { GridClient } from '#sdk/client/grid-client.ts';
import { inherit } from '#sdk/deployments/inherit-options.ts';

it.each([
  [{ env: { A: '1', B: '2' } }, { secrets: ['A'] }, { env: { B: '2' }, secrets: ['A'] }],
  [{ secrets: ['A', 'B'] }, { env: { A: '1' } }, { env: { A: '1' }, secrets: ['B'] }],
  [{ resources: { cores: 2, gpu: { count: 1 } } }, { resources: { gpu: undefined } }, { resources: { cores: 2 } }],
])('replaces a part of %j by %j', async (earlier, given, expected) => {
  const client = { inheritedOptions: async () => ({ version: 1, options: earlier, isOwn: true }) } as unknown as GridClient;
  const named = { name: 'shop', module: 'shop.js' };
  expect((await inherit(client, named, { ...named, ...given })).options).toEqual({ ...named, ...expected });
});
