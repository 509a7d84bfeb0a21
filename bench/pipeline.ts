import { mkdir, readFile, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { startGrid } from '#tests/support/grid.ts';

import { type Benchmark, rounded } from './benchmark.ts';
import { measureCorpgrid, peakMiB } from './commands/measure.ts';

function pipelineFile(files: number): string {
  const jobs = {
    split: { run: `mkdir parts && seq ${files} | split -l 1 -a 5 -d - parts/`, outputs: ['parts/*'] },
    copy: { from: ['split'], shards: { each: 'parts/*' }, run: ['cp', '{file}', '{name}.out'], outputs: ['*.out'] },
    merge: { from: ['copy'], run: "cat *.out | awk '{ s += $1 } END { print s }' > total", outputs: ['total'] },
  };
  return JSON.stringify({ version: 1, jobs });
}

/** Each size gets a new grid, because the peak memory of a process never falls. */
async function measurePipeline(files: number) {
  const grid = await startGrid();
  try {
    const agent = await grid.startAgent('bench', { slots: 2 });
    const cwd = path.join(grid.folder, 'work');
    await mkdir(cwd);
    await writeFile(path.join(cwd, 'pipeline.json'), pipelineFile(files));
    const run = await measureCorpgrid(grid, ['submit', 'pipeline.json', '--out', 'results'], { cwd });
    const total = Number(await readFile(path.join(cwd, 'results', 'total'), 'utf8'));
    if (total !== (files * (files + 1)) / 2) throw new Error(`the merge of ${files} files gave ${total}`);
    const [merge, copy] = await grid.client.jobs();
    return {
      Seconds: run.seconds,
      MergeSeconds: ((merge?.finishedAt ?? 0) - (copy?.finishedAt ?? 0)) / 1_000,
      CoordinatorMiB: peakMiB(grid.coordinator.pid),
      AgentMiB: peakMiB(agent.pid),
      CliMiB: run.peakMiB,
    };
  } finally {
    await grid.end();
  }
}

/** From the start of `corpgrid submit --out` to its end, which includes the download of the receipts of all steps. */
export const pipeline: Benchmark = {
  about: 'a split, one shard for each of 1,000 and of 10,000 files, and their merge: time and peak memory',
  async run({ quick, note }) {
    const files = quick ? 100 : 1_000;
    note(`${files} files`);
    const few = await measurePipeline(files);
    note(`${10 * files} files`);
    const many = await measurePipeline(10 * files);
    const names = Object.keys(few) as (keyof typeof few)[];
    const entries = <T>(of: (name: keyof typeof few) => [string, T]): Record<string, T> => Object.fromEntries(names.map(of));
    return {
      figures: {
        files,
        ...entries((name) => [`few${name}`, rounded(few[name])]),
        ...entries((name) => [`many${name}`, rounded(many[name])]),
      },
      ratios: entries((name) => [`tenTimes${name}`, rounded(many[name] / few[name])]),
      targets: entries((name) => [`tenTimes${name}`, { atMost: 12 }]),
      absent: {},
    };
  },
};
