import { expect, it } from 'vitest';

import { pytestInTest } from '#tests/support/pytest-in-test.ts';

it('the tests of the Python client that start many local workers pass', async () => {
  const { output, passed, ...others } = await pytestInTest(['-m', 'slow'], {});
  expect(others, output).toEqual({ failed: 0, skipped: 0 });
  expect(passed).toBeGreaterThan(200);
}, 3_600_000);
