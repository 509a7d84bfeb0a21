import { expect, it } from 'vitest';

import { labelledFields } from '#gateway/tables/text-records.ts';

it.each([
  ['step 2 accuracy=0.9', '0.9'],
  ['epoch 2/5 accuracy: 0.9 (best)', '0.9'],
  ['top 5 accuracy=0.9', '0.1'],
  ['train accuracy=0.9', '0.1'],
])('gives a label its last value after the line %j', (line, value) => {
  expect(labelledFields(['accuracy=0.1', line])).toEqual(new Map([['accuracy', value]]));
});
