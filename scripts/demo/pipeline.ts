import { execFileSync } from 'node:child_process';
import { readFile } from 'node:fs/promises';
import path from 'node:path';

import type { Grid } from '#tests/support/grid.ts';

import { notRunnable, type SweepReport } from './sweep.ts';

const EXAMPLE = path.join(import.meta.dirname, '..', '..', 'examples', 'pipeline');

/** Runs examples/pipeline, and compares its totals with those of one pass over the whole file. */
export async function runPipeline(grid: Grid): Promise<SweepReport> {
  const skipped = await notRunnable(grid, '/usr/bin/awk');
  if (skipped !== null) return skipped;
  const out = path.join(grid.folder, 'pipeline');
  const run = await grid.corpgrid('submit', path.join(EXAMPLE, 'pipeline.yaml'), '--out', out);
  if (run.code !== 0) return { check: 'failed', detail: run.stderr + run.stdout };
  const verified = await grid.corpgrid('verify', out, '--grid-key', grid.gridKey);
  if (verified.code !== 0) return { check: 'failed', detail: verified.stdout };
  const direct = execFileSync('/bin/sh', ['-c', 'awk -f sum.awk sales.csv | sort'], { cwd: EXAMPLE, encoding: 'utf8' });
  if (direct !== (await readFile(path.join(out, 'totals.csv'), 'utf8')))
    return { check: 'failed', detail: 'totals.csv differs from a direct run' };
  return { check: 'passed', detail: 'the totals equal those of a direct run, and the receipts of all three steps verify' };
}
