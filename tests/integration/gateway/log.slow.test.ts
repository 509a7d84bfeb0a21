import { existsSync } from 'node:fs';
import { readFile, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { expect, it, onTestFinished } from 'vitest';

import { signHead } from '#contract/receipts/manifest-log.ts';
import { sha256 } from '#runtime/identity/digest.ts';
import { generateKeyPair } from '#runtime/identity/keys.ts';
import { endWithoutLeak } from '#tests/faults/grid-under-test.ts';
import { startGrid } from '#tests/support/grid.ts';

it('an emptied log is reported as truncated, not as bad input', async () => {
  const grid = await startGrid();
  onTestFinished(() => endWithoutLeak(grid));
  const [kept, keys] = [path.join(grid.folder, 'head.json'), path.join(grid.folder, 'keys.json')];
  expect(await grid.corpgrid('log')).toMatchObject({ code: 2, stderr: expect.stringContaining('the transparency log is empty') as string });

  const head = JSON.stringify(signHead({ size: 2, root: sha256(Buffer.from('two jobs')) }, { key: generateKeyPair(), at: 1 }));
  await writeFile(kept, head);
  expect(await grid.corpgrid('log', '--kept', kept)).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(/the log has 0 manifests, not 2\n.*its log was truncated/) as string,
  });
  // With --keys the check must not be skipped silently.
  expect(await grid.corpgrid('log', '--kept', kept, '--keys', keys)).toMatchObject({
    code: 2,
    stderr: expect.stringContaining('--keys: ') as string,
  });
  expect([await readFile(kept, 'utf8'), existsSync(keys)]).toEqual([head, false]);
  expect((await grid.corpgrid('log', '--keys', keys)).code).toBe(0);
});
