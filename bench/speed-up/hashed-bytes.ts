import { mkdtempDisposableSync, readFileSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';

import { merged, type Part } from '../benchmark.ts';
import { openGrid, runFileJob, warmUp, type Workload, writeInputs } from './file-job.ts';

const PROCESSES = ['client', 'coordinator', 'agent'] as const;
type Process = (typeof PROCESSES)[number];

/** The allowance is for listings, receipts and chunk lists. */
const passes = (count: number): { atMost: number } => ({ atMost: count + 0.1 });

/** How often each process hashes a shard's file, whose input and output have one size. `allowed` are the passes that each workload needs. */
export async function hashedBytes(workloads: Record<string, Workload & { readonly allowed: Record<Process, number> }>): Promise<Part> {
  using folder = mkdtempDisposableSync(path.join(tmpdir(), 'corpgrid-hashes-'));
  const fileOf = (name: Process): string => path.join(folder.path, name);
  const counting = (name: Process): Record<string, string> => ({
    NODE_OPTIONS: `--import ${path.join(import.meta.dirname, 'count-hashes.main.ts')}`,
    HASHED_BYTES_FILE: fileOf(name),
  });
  await using grid = await openGrid({ environment: counting('coordinator') });
  await grid.startAgent('bench', { slots: 2, environment: counting('agent') });
  await warmUp(grid);
  const parts: Part[] = [];
  for (const [workload, { count, bytes, allowed }] of Object.entries(workloads)) {
    for (const name of PROCESSES) writeFileSync(fileOf(name), '');
    await runFileJob(grid, writeInputs(grid.folder, { count, bytes }), 0, counting('client'));
    for (const name of PROCESSES) {
      const hashed = readFileSync(fileOf(name), 'utf8')
        .split('\n')
        .reduce((sum, line) => sum + Number(line), 0);
      const key = `${workload}.${name}`;
      parts.push({ ratios: { [key]: hashed / (count * bytes) }, targets: { [key]: passes(allowed[name]) } });
    }
  }
  return merged(parts);
}
