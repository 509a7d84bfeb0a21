import { randomBytes } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import path from 'node:path';

import type { BuiltEnvironment } from '#contract/environments/built-environment.ts';
import { packFolder } from '#runtime/environments/pack-folder.ts';
import { submitCommand, untilDone, uploadEnvironment } from '#tests/support/environment-jobs.ts';
import { PREFIX, writeTree } from '#tests/support/environments.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';

import { type Benchmark, type BenchmarkOptions, type Findings, rounded } from './benchmark.ts';
import { startThrottledProxy } from './downloads/throttled-proxy.ts';

const LINK_BYTES_PER_SECOND = 20e6;
const FILE_BYTES = 4e6;

async function publishRandom({ client, folder: parent }: Grid, name: string, files: number): Promise<BuiltEnvironment> {
  const [folder, output] = [path.join(parent, name), path.join(parent, `${name}.archive`)];
  for (let n = 0; n < files; n++) writeTree(folder, { [`lib/${n}`]: randomBytes(FILE_BYTES) });
  const { id } = await packFolder({ ...PREFIX, folder, output });
  return uploadEnvironment(client, { id, bytes: await readFile(output) });
}

/** Runs an empty command at each site at once, and returns the seconds until each has ended. */
function runAt({ client }: Grid, sites: readonly string[], fields: object = {}): Promise<number[]> {
  const startedAt = Date.now();
  return Promise.all(
    sites.map(async (site) => {
      const id = await submitCommand(client, ['/bin/sh', '-c', ':'], { ...fields, constraints: { sites: [site] } });
      return (((await untilDone(client, id)).finishedAt ?? Number.NaN) - startedAt) / 1000;
    }),
  );
}

async function run({ quick, note }: BenchmarkOptions): Promise<Findings> {
  const [agents, files] = quick ? [5, 15] : [20, 40];
  const sites = Array.from({ length: agents }, (_, n) => `site-${n}`);
  const grid = await startGrid();
  await using proxy = await startThrottledProxy(grid.url, LINK_BYTES_PER_SECOND);
  try {
    for (const site of sites) await grid.startAgent(site, { url: proxy.url, slots: 2, more: ['--site', site] });
    await runAt(grid, sites);
    note('one machine');
    const [loneSeconds = 0] = await runAt(grid, sites.slice(0, 1), { builtEnvironment: await publishRandom(grid, 'lone', files) });
    note(`${agents} machines`);
    const builtEnvironment = await publishRandom(grid, 'shared', files);
    const seconds = await runAt(grid, sites, { builtEnvironment });
    const [firstSeconds, allSeconds] = [Math.min(...seconds), Math.max(...seconds)];
    const linkSeconds = (agents * builtEnvironment.archive.size) / LINK_BYTES_PER_SECOND;
    const figures = { agents, archiveMB: builtEnvironment.archive.size / 1e6, loneSeconds, firstSeconds, allSeconds, linkSeconds };
    return {
      figures: Object.fromEntries(Object.entries(figures).map(([name, value]) => [name, rounded(value)])),
      ratios: { firstOfLone: rounded(firstSeconds / loneSeconds), allOfLink: rounded(allSeconds / linkSeconds) },
      targets: { firstOfLone: { atMost: 1.2 }, allOfLink: { atMost: 1.15 } },
      absent: {},
    };
  } finally {
    await grid.end();
  }
}

export const downloads: Benchmark = {
  about: 'many machines that download one environment over a throttled link, beside a lone download and the link’s limit',
  run,
};
