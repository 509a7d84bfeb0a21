import { expect, it } from 'vitest';

import { sha256Hex } from '#runtime/identity/digest.ts';
import { startTestGrid } from '#tests/faults/grid-under-test.ts';

it('the join line has the token and pins the script that the coordinator serves', async () => {
  const grid = await startTestGrid();
  const { token, join } = JSON.parse((await grid.corpgrid('tokens', 'create', '--json')).stdout) as { token: string; join: string };
  expect(join).toContain(token);
  const script = await fetch(`${grid.url}/join/join.sh`);
  expect(join).toContain(sha256Hex(new Uint8Array(await script.arrayBuffer())));
});
