import { mkdir } from 'node:fs/promises';
import path from 'node:path';

import { startGrid } from '#tests/support/grid.ts';

import { type Benchmark, type BenchmarkOptions, type Findings, merged, type Part } from './benchmark.ts';
import { measureCorpgrid } from './commands/measure.ts';
import { mixedTimes, type Scene, shortCommands, SLOTS, trivialModules, watching } from './commands/short-shards.ts';
import { roundTrip, submitFiles, submitRows } from './commands/sizes.ts';

/** The program prints the time. The first lines may wait for the start of `logs`, and are not counted. */
async function logDelay({ grid, cwd }: Scene): Promise<Part> {
  const script = 'for n in $(seq 20); do date +%s%3N >&2; sleep 0.23; done';
  await measureCorpgrid(grid, ['run', '--no-workdir', '--no-wait', '--name', 'clock', '--', 'sh', '-c', script], { cwd });
  const delays: number[] = [];
  let firstSeenAt: number | undefined;
  await measureCorpgrid(grid, ['logs', 'clock', '--stderr', '--follow'], {
    cwd,
    onStdout(text) {
      const since = (firstSeenAt ??= Date.now());
      delays.push(
        ...text
          .split('\n')
          .map(Number)
          .flatMap((at) => (at >= since ? Date.now() - at : [])),
      );
    },
  });
  if (delays.length < 5) throw new Error(`only ${delays.length} lines arrived while the program ran`);
  return { figures: { longestLogDelayMs: Math.max(...delays) }, targets: { longestLogDelayMs: { atMost: 1_000 } } };
}

async function largeSubmissions({ grid, cwd, quick }: Scene): Promise<Part> {
  const count = quick ? 10_000 : 100_000;
  const fewRows = await submitRows(grid, cwd, count / 10);
  const rows = await submitRows(grid, cwd, count);
  const fewFiles = await submitFiles(grid, cwd, count / 10);
  const files = await submitFiles(grid, cwd, count);
  return {
    figures: {
      rowsSeconds: rows.seconds,
      rowsPeakMB: rows.peakMiB * 1.048576,
      filesSeconds: files.seconds,
      filesPeakMB: files.peakMiB * 1.048576,
    },
    ratios: { tenTimesRows: rows.seconds / fewRows.seconds, tenTimesFiles: files.seconds / fewFiles.seconds },
    targets: {
      rowsSeconds: { atMost: 60 },
      filesSeconds: { atMost: 60 },
      rowsPeakMB: { atMost: 300 },
      filesPeakMB: { atMost: 300 },
      tenTimesRows: { atMost: 12 },
      tenTimesFiles: { atMost: 12 },
    },
  };
}

async function largeFiles({ grid, cwd, quick }: Scene): Promise<Part> {
  const sizeMiB = quick ? 200 : 1_024;
  const small = await roundTrip(grid, cwd, Math.round(sizeMiB / 10));
  const large = await roundTrip(grid, cwd, sizeMiB);
  return {
    figures: { largeFileSeconds: large.seconds, hashedCopySeconds: large.copySeconds, largeFilePeakMiB: large.peakMiB },
    ratios: {
      largeFileToCopy: large.seconds / large.copySeconds,
      tenTimesBytes: large.seconds / small.seconds,
      tenTimesBytesMemory: large.peakMiB / small.peakMiB,
    },
    targets: { largeFileToCopy: { atMost: 5 }, tenTimesBytes: { atMost: 12 }, tenTimesBytesMemory: { atMost: 1.25 } },
  };
}

const PARTS = [largeFiles, shortCommands, watching, trivialModules, mixedTimes, logDelay, largeSubmissions];

async function run({ quick, note, share }: BenchmarkOptions): Promise<Findings> {
  const grid = await startGrid();
  try {
    await grid.startAgent('bench', { slots: SLOTS });
    const cwd = path.join(grid.folder, 'user');
    await mkdir(cwd);
    const parts: Part[] = [];
    for (const part of share(PARTS)) {
      note(`${part.name} on ${SLOTS} slots`);
      parts.push(await part({ grid, cwd, quick }));
    }
    return merged(parts);
  } finally {
    await grid.end();
  }
}

export const commands: Benchmark = {
  about: 'commands from the start of the CLI to downloaded results, beside GNU parallel, HyperQueue and xargs; large submissions and files',
  inParts: true,
  run,
};
