import { expect, it } from 'vitest';

import { weightsOf } from '#agent/inference/upstream/ollama-models.ts';

const modelfile = (folder: string, hash: string, ...lines: string[]): string =>
  [`# FROM ${folder}:latest`, '', `FROM ${folder}sha256-${hash.repeat(64)}`, 'TEMPLATE {{ .Prompt }}', ...lines, ''].join('\n');
const [STOP, SEED] = ['PARAMETER stop x', 'PARAMETER seed 1'];
const weights = weightsOf(modelfile('/home/a/blobs/', 'a', STOP, SEED), '1');

it('one model that two machines have imported has the same weights on both', () => {
  expect(weightsOf(modelfile('C:\\Users\\b\\blobs\\', 'a', SEED, STOP), '2')).toBe(weights);
});

it.each([
  ['b', STOP, SEED],
  ['a', STOP],
  ['a', STOP, SEED, 'SYSTEM Be brief.'],
  ['a', STOP, SEED, `ADAPTER /blobs/sha256-${'c'.repeat(64)}`],
])('other files or settings are other weights: %j', (hash, ...lines) => {
  expect(weightsOf(modelfile('/home/a/blobs/', hash, ...lines), '1')).not.toBe(weights);
});

it('a model without a local file has its digest', () => {
  expect(weightsOf('FROM cloud-model', '1')).toBe('1');
});
