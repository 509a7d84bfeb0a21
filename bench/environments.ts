import { execFileSync } from 'node:child_process';
import { mkdtemp, readFile, writeFile } from 'node:fs/promises';
import { get, type IncomingMessage } from 'node:http';
import path from 'node:path';

import type { BuiltEnvironment } from '#contract/environments/built-environment.ts';
import { packFolder } from '#runtime/environments/pack-folder.ts';
import { submitCommand, untilDone, uploadEnvironment } from '#tests/support/environment-jobs.ts';
import { PREFIX, writeTree } from '#tests/support/environments.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { serve, shellRegistry } from '#tests/support/image-registry.ts';
import { type Proxy, startProxy } from '#tests/support/proxy.ts';

import { type Benchmark, type BenchmarkOptions, type Findings, median, rounded } from './benchmark.ts';
import { PACKAGE_BYTES, packageFiles } from './environments/packages.ts';

const CONCURRENT_JOBS = 10;

/** Runs an empty command, and returns the time from its submission to the seal by the coordinator's clock. */
async function jobMs({ client }: Grid, fields: object = {}): Promise<number> {
  const { submittedAt, finishedAt } = await untilDone(client, await submitCommand(client, ['/bin/sh', '-c', ':'], fields));
  return (finishedAt ?? Number.NaN) - submittedAt;
}

async function publish({ client }: Grid, folder: string): Promise<BuiltEnvironment> {
  const output = `${folder}.archive`;
  const { id } = await packFolder({ ...PREFIX, folder, output });
  return uploadEnvironment(client, { id, bytes: await readFile(output) });
}

async function downloadAndUntarMs(url: URL, parent: string): Promise<number> {
  const cwd = await mkdtemp(path.join(parent, 'baseline-'));
  const startedAt = performance.now();
  const response = await new Promise<IncomingMessage>((resolve, reject) => get(url, resolve).on('error', reject));
  await writeFile(path.join(cwd, 'tree.tar'), response);
  execFileSync('tar', ['-xf', 'tree.tar'], { cwd });
  return performance.now() - startedAt;
}

/** Each round has a new agent. Every job has one shard, so it starts a new sandbox. */
async function startTimes(grid: Grid, folder: string, builtEnvironment: BuiltEnvironment, rounds: number) {
  const bytes = execFileSync('tar', ['-cf', '-', '.'], { cwd: folder, maxBuffer: Number.POSITIVE_INFINITY });
  await using source = await serve(new Map([['/', { type: 'application/x-tar', bytes }]]));
  const times = { baseline: [] as number[], first: [] as number[], plain: [] as number[], cached: [] as number[] };
  for (let round = 0; round < rounds; round++) {
    const agent = await grid.startAgent(`new-${round}`);
    // The first job also waits for the agent's connection.
    await jobMs(grid);
    // Neither side may pay for writing back the other's files.
    execFileSync('sync', ['--file-system', grid.folder]);
    times.baseline.push(await downloadAndUntarMs(source.url, grid.folder));
    execFileSync('sync', ['--file-system', grid.folder]);
    times.first.push(await jobMs(grid, { builtEnvironment }));
    for (let pair = 0; pair < 11; pair++) {
      times.plain.push(await jobMs(grid));
      times.cached.push(await jobMs(grid, { builtEnvironment }));
    }
    await agent.stop();
  }
  const plainJobMs = median(times.plain);
  const cachedJobMs = median(times.cached);
  const readyMs = median(times.first) - cachedJobMs;
  const downloadAndTarMs = median(times.baseline);
  return { plainJobMs, cachedAddsMs: cachedJobMs - plainJobMs, readyMs, downloadAndTarMs };
}

/** With a quorum of 2, each job runs on both machines. */
async function runTogether(grid: Grid, fields: object): Promise<void> {
  await Promise.all(Array.from({ length: CONCURRENT_JOBS }, () => jobMs(grid, { ...fields, quorum: 2 })));
}

/** The most that a machine received for concurrent jobs in the environment, including their commands, as a share of its archive. */
async function receivedShare(grid: Grid, proxies: readonly Proxy[], builtEnvironment: BuiltEnvironment): Promise<number> {
  const before = proxies.map(({ received }) => received);
  await runTogether(grid, { builtEnvironment });
  return Math.max(...proxies.map(({ received }, n) => received - (before[n] ?? 0))) / builtEnvironment.archive.size;
}

async function countBuilds(grid: Grid, image: string): Promise<number> {
  await runTogether(grid, { environment: { image } });
  return (await grid.client.jobs(1_000)).filter(({ name }) => name.startsWith('build ')).length;
}

async function run({ quick, note }: BenchmarkOptions): Promise<Findings> {
  const packages = quick ? 30 : 100;
  await using registry = await serve(shellRegistry());
  const grid = await startGrid();
  const proxies = [await startProxy(grid.url), await startProxy(grid.url)];
  try {
    const folder = path.join(grid.folder, 'tree');
    for (let n = 0; n < packages; n++) writeTree(folder, packageFiles(n, 1));
    const original = await publish(grid, folder);
    note('start times on new agents');
    const times = await startTimes(grid, folder, original, quick ? 1 : 3);

    note(`${CONCURRENT_JOBS} concurrent jobs on ${proxies.length} machines`);
    const environment = { CORPGRID_BUILD_REGISTRIES: registry.url.origin };
    for (const [n, { url }] of proxies.entries()) {
      const { device } = await grid.startAgent(`counted-${n}`, { slots: CONCURRENT_JOBS, url, environment });
      await grid.client.put(`/api/builders/${device}`, {});
    }
    const downloadsPerMachine = await receivedShare(grid, proxies, original);
    writeTree(folder, packageFiles(packages / 2, 2));
    const changedPackageShare = await receivedShare(grid, proxies, await publish(grid, folder));
    note(`${CONCURRENT_JOBS} concurrent jobs that ask for one image`);
    const builds = await countBuilds(grid, `${registry.url.host}/shell:latest`);

    const round = (values: Record<string, number>): Record<string, number> =>
      Object.fromEntries(Object.entries(values).map(([name, value]) => [name, rounded(value)]));
    return {
      figures: round({ environmentMB: (packages * PACKAGE_BYTES) / 1e6, archiveMB: original.archive.size / 1e6, ...times, builds }),
      ratios: round({ readyOfDownloadAndTar: times.readyMs / times.downloadAndTarMs, downloadsPerMachine, changedPackageShare }),
      targets: {
        cachedAddsMs: { atMost: 20 },
        readyOfDownloadAndTar: { atMost: 2 },
        builds: { atMost: 1 },
        // The excess is for the jobs' commands and the HTTP headers.
        downloadsPerMachine: { atMost: 1.01 },
        changedPackageShare: { atMost: 0.1 },
      },
      absent: {},
    };
  } finally {
    await grid.end();
    await Promise.all(proxies.map((proxy) => proxy.close()));
  }
}

export const environments: Benchmark = {
  about: 'what an environment adds to a job’s start, beside a download and `tar x`; builds and downloads for concurrent jobs',
  run,
};
