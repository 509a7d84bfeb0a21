import path from 'node:path';

import { expect, it, onTestFinished } from 'vitest';

import { untilPresent } from '#tests/faults/grid-under-test.ts';
import { startGrid } from '#tests/support/grid.ts';
import { pytestInTest } from '#tests/support/pytest-in-test.ts';

import { PYTHON_CLIENT } from '../../../scripts/python.ts';

it('Snakemake’s tests for executors pass, and workflows give the files of a local run', async () => {
  const grid = await startGrid();
  onTestFinished(() => grid.end());
  const { device } = await grid.startAgent('desktop', { slots: 2 });
  await untilPresent(grid, [device]);
  await grid.client.put(`/api/builders/${device}`, {});
  const env = { CORPGRID_URL: grid.url, CORPGRID_KEY: grid.adminKey, PYTHONPATH: path.join(PYTHON_CLIENT, 'src') };
  const { output, ...counts } = await pytestInTest(['tests/slow/test_snakemake.py'], env, 'snakemake');
  expect(counts, output).toEqual({ passed: 12, failed: 0, skipped: 0 });
}, 1_800_000);
