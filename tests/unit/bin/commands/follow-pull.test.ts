import { expect, it } from 'vitest';

import { pullLine } from '#bin/commands/models/pull/follow-pull.ts';
import type { PullReport } from '#contract/inference/models.ts';

const PULL: PullReport = {
  id: 'p',
  source: 'hf:acme/tiny',
  name: 'tiny',
  state: 'downloading',
  received: 0,
  size: null,
  reason: null,
  fix: null,
};
const GIB = 1024 ** 3;

it.each<[string, Partial<PullReport>]>([
  ['looking up the files of tiny', {}],
  ['downloading: 1 GiB of 4 GiB (25 %), tiny.gguf', { received: GIB, size: 4 * GIB, file: 'tiny.gguf' }],
  ['downloading: 16 MiB of 256 MiB (6 %)', { received: GIB / 64, size: GIB / 4 }],
  ['quantizing to Q8_0', { state: 'checking', step: 'quantizing to Q8_0' }],
  ['checking the model and storing it on the grid', { state: 'checking' }],
  ['tiny is stored on the grid', { state: 'done', received: GIB, size: GIB }],
  ['the pull has failed', { state: 'failed', received: GIB, size: GIB }],
])('a pull says: %s', (line, report) => {
  expect(pullLine({ ...PULL, ...report }, 'downloading')).toBe(line);
});
