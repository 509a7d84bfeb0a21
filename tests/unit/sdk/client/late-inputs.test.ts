import { expect, it } from 'vitest';

import { lateInputsOf } from '#sdk/client/late-inputs.ts';
import { folderWith, packIn } from '#tests/support/packed-jobs.ts';
import { seededBytes } from '#tests/support/seeded-bytes.ts';
import { valueOf } from '#tests/support/thresholds/table.ts';

const HALF = valueOf('sdk/client/late-inputs.ts', 'MIN_LATE_BYTES') / 2;

async function packed(sizes: readonly number[], fields: object = {}) {
  const folder = await folderWith(Object.fromEntries(sizes.map((size, n) => [`in/${n}`, seededBytes(size, n)])));
  return packIn(folder, { run: ['wc', '{file}'], shards: { each: ['in/*'] }, ...fields });
}

it('uploads only several inputs of some size after the submission', async () => {
  expect(lateInputsOf([await packed([HALF, HALF])])).toHaveLength(2);
  expect(lateInputsOf([await packed([HALF, HALF - 1])])).toEqual([]);
  expect(lateInputsOf([await packed([4 * HALF])])).toEqual([]);
});

it('uploads large files and packs of small ones in the order of their shards', async () => {
  expect(lateInputsOf([await packed([HALF, 10, HALF + 1, 20])]).map(({ ref }) => ref.size)).toEqual([HALF, 30, HALF + 1]);
});

it.each([{ secrets: ['TOKEN'] }, { network: { allow: ['example.com'] } }, { deadlineSeconds: 60 }])(
  'uploads everything first for %j',
  async (fields) => {
    expect(lateInputsOf([await packed([HALF, HALF], fields)])).toEqual([]);
  },
);

it('starts the first of several jobs early only if the others fail with it', async () => {
  const first = await packed([HALF, HALF]);
  const second = await packed([1]);
  const countWith = (fields: object): number => lateInputsOf([first, { ...second, spec: { ...second.spec, ...fields } }]).length;
  expect([{ from: [first.id] }, {}, { needs: [first.id], when: 'always' }].map(countWith)).toEqual([2, 0, 0]);
});
