import { readFileSync } from 'node:fs';
import path from 'node:path';

import { expect, it } from 'vitest';

import { ROOT } from '#runtime/programs/locations.js';

import { mutate } from './mutation.ts';
import { MUTATIONS } from './mutations.ts';
import { runSeeds } from './run-seeds.ts';

it('every injected defect still applies to its source file', () => {
  for (const mutation of MUTATIONS) {
    const source = readFileSync(path.join(ROOT, mutation.file), 'utf8');
    expect(mutate(source, mutation)).not.toBe(source);
  }
});

it('the simulation detects an injected defect of the link', async () => {
  const mutation = MUTATIONS.find(({ world }) => world === 'link');
  const { told } = await runSeeds({ worlds: ['link'], threads: 1, mutation, stopAtFailure: true, from: 1, to: 400 });
  expect(told.length).toBeGreaterThan(0);
});
