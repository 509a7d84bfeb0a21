import { expect, it } from 'vitest';

import { staleOutputCheck } from '#contract/jobs/stale-outputs.ts';

it('takes an input that a wildcard matches for a stale target only beside a build file', () => {
  const checkWith = (path: string) =>
    staleOutputCheck({}, [
      { path: 'notes.txt', sha256: 'a' },
      { path, sha256: 'b' },
    ])(['*.txt'], []);
  expect(checkWith('Makefile')?.([])).toContain('"notes.txt" was not written');
  expect(checkWith('docs/Makefile')).toBeNull();
});
