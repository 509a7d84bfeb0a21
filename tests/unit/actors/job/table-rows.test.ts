import { expect, it } from 'vitest';

import { TableRows } from '#actors/job/attempts/table-rows.ts';
import { ShardTable } from '#contract/jobs/shard-table.ts';
import { memoryObjects } from '#tests/support/memory-objects.ts';

function rowsOf(text: string, count: number, more: Record<string, unknown> = {}) {
  const objects = memoryObjects();
  const object = objects.keep(Buffer.from(text));
  return { objects, object, rows: new TableRows(objects, ShardTable.parse({ object, count, columns: ['a'], ...more })) };
}

it('reads any row of a table of many pages', async () => {
  const row = (n: number) => ({ values: [`${'ü'.repeat(n % 90)}${n}`], line: n + 2 });
  const { rows } = rowsOf(Array.from({ length: 8_000 }, (_, n) => `${JSON.stringify(row(n))}\n`).join(''), 8_000);
  await rows.check();
  for (let n = 7_999; n >= 0; n -= 37) expect(await rows.row(n)).toEqual(row(n));
  expect(await rows.row(0)).toEqual(row(0));
});

const GOOD = '{"values":["x"]}\n';
const DATA = { pack: 0, offset: 5, size: 6, sha256: '0'.repeat(64) };

it.each([
  ['it has 1 rows, not the stated 2', GOOD],
  ['more than the stated 2 rows', GOOD.repeat(3)],
  ['does not end with a newline', GOOD + GOOD.trim()],
  ['row 1: it is not JSON', `${GOOD}x\n`],
  ['row 1: it has 2 values for 1 columns', `${GOOD}{"values":["x","y"]}\n`],
  ['row 0: path: the path contains ".."', `{"values":["x"],"path":"../x"}\n${GOOD}`],
  ['U+0000', `{"values":["\\u0000"]}\n${GOOD}`],
  ['ends after its pack', `${JSON.stringify({ values: ['x'], data: DATA })}\n${GOOD}`],
  ['row 0: it is longer than', 'x'.repeat(300_000)],
])('refuses a table: %s', async (message, text) => {
  const { rows } = rowsOf(text, 2, { packs: [{ sha256: '1'.repeat(64), size: 10 }] });
  await expect(rows.check()).rejects.toMatchObject({ code: 'BAD_SPEC', message: expect.stringContaining(message) });
});

it('reports a table that is gone', async () => {
  const { rows, objects, object } = rowsOf(GOOD, 1);
  await objects.delete(object.sha256);
  await expect(rows.row(0)).rejects.toMatchObject({ code: 'OBJECT_MISSING' });
});
