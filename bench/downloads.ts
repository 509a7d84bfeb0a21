import { randomBytes } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import path from 'node:path';

import type { JobSummary } from '#contract/api/live.ts';
import type { BuiltEnvironment } from '#contract/environments/built-environment.ts';
import { packFolder } from '#runtime/environments/pack-folder.ts';
import { submitCommand, untilDone, uploadEnvironment } from '#tests/support/environment-jobs.ts';
import { PREFIX, writeTree } from '#tests/support/environments.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';

import { type Benchmark, type BenchmarkOptions, type Findings, rounded } from './benchmark.ts';
import { startThrottledProxy } from './downloads/throttled-proxy.ts';
import { downloadWithPeers } from './downloads/with-peers.ts';

const LINK_BYTES_PER_SECOND = 20e6;
const FILE_BYTES = 4e6;

async function publishRandom({ client, folder: parent }: Grid, name: string, files: number): Promise<BuiltEnvironment> {
  const folder = path.join(parent, name);
  const output = path.join(parent, `${name}.archive`);
  for (let n = 0; n < files; n++) writeTree(folder, { [`lib/${n}`]: randomBytes(FILE_BYTES) });
  const { id } = await packFolder({ ...PREFIX, folder, output });
  return uploadEnvironment(client, { id, bytes: await readFile(output) });
}

/** Submits an empty command for each site at once. */
function submitAt({ client }: Grid, sites: readonly string[], fields: object = {}): Promise<JobSummary[]> {
  return Promise.all(sites.map((site) => submitCommand(client, ['/bin/sh', '-c', ':'], { ...fields, constraints: { sites: [site] } })));
}

async function secondsUntilAll(grid: Grid, sites: readonly string[], fields: object = {}): Promise<number> {
  const startedAt = Date.now();
  const jobs = await Promise.all((await submitAt(grid, sites, fields)).map((job) => untilDone(grid.client, job)));
  return (Math.max(...jobs.map(({ finishedAt }) => finishedAt ?? Number.NaN)) - startedAt) / 1000;
}

/** Cancels the other commands when the first has ended. */
async function secondsUntilFirst(grid: Grid, sites: readonly string[], fields: object): Promise<number> {
  const startedAt = Date.now();
  const jobs = await submitAt(grid, sites, fields);
  const first = await Promise.any(jobs.map((job) => untilDone(grid.client, job)));
  await Promise.allSettled(jobs.map(({ id }) => grid.client.post(`/api/jobs/${id}/cancel`, {})));
  return ((first.finishedAt ?? Number.NaN) - startedAt) / 1000;
}

/**
 * The first machine is timed with a large environment: each agent needs about half a second of CPU time before it downloads, and here all
 * agents share the cores. The whole fleet is timed with a small one, because that takes its download time once for each agent.
 */
async function downloadFromStore({ quick, note }: BenchmarkOptions): Promise<Findings> {
  const [agents, largeFiles, smallFiles] = quick ? [5, 60, 15] : [20, 250, 25];
  const sites = Array.from({ length: agents }, (_, n) => `site-${n}`);
  const grid = await startGrid();
  await using proxy = await startThrottledProxy(grid.url, LINK_BYTES_PER_SECOND);
  try {
    for (const site of ['lone', ...sites]) await grid.startAgent(site, { url: proxy.url, slots: 2, more: ['--site', site] });
    await secondsUntilAll(grid, ['lone', ...sites]);
    const large = await publishRandom(grid, 'large', largeFiles);
    const small = await publishRandom(grid, 'small', smallFiles);
    note('one machine');
    const loneSeconds = await secondsUntilAll(grid, ['lone'], { builtEnvironment: large });
    note(`the first of ${agents} machines`);
    const firstSeconds = await secondsUntilFirst(grid, sites, { builtEnvironment: large });
    note(`all ${agents} machines`);
    const allSeconds = await secondsUntilAll(grid, sites, { builtEnvironment: small });
    const linkSeconds = (agents * small.archive.size) / LINK_BYTES_PER_SECOND;
    const sizes = { largeMB: large.archive.size / 1e6, smallMB: small.archive.size / 1e6 };
    const figures = { agents, ...sizes, loneSeconds, firstSeconds, allSeconds, linkSeconds };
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

async function run(options: BenchmarkOptions): Promise<Findings> {
  const all = { figures: {}, ratios: {}, targets: {}, absent: {} };
  for (const part of options.share([downloadFromStore, downloadWithPeers])) {
    const findings = await part(options);
    for (const key of ['figures', 'ratios', 'targets'] as const) Object.assign(all[key], findings[key]);
  }
  return all;
}

export const downloads: Benchmark = {
  about: 'many machines that download one object, beside a lone download: part 1/2 over one throttled link, part 2/2 from their peers',
  inParts: true,
  run,
};
