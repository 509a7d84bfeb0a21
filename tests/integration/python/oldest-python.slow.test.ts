import { expect, it } from 'vitest';

import { pytestInTest } from '#tests/support/pytest-in-test.ts';

it('the tests of the Python client that need no grid pass on Python 3.10', async () => {
  const { output, passed, ...others } = await pytestInTest(['-m', ''], {}, 'oldest');
  // Two tests need the syntax of Python 3.14 and 3.15.
  expect(others, output).toEqual({ failed: 0, skipped: 2 });
  expect(passed).toBeGreaterThan(500);
}, 900_000);
