import { mkdir, readFile, rm, writeFile } from 'node:fs/promises';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

import { MIB } from '#contract/primitives.ts';
import { countingRelay } from '#tests/support/counting-relay.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { seededBytes } from '#tests/support/seeded-bytes.ts';

import { type Benchmark, type Findings, median, rounded } from './benchmark.ts';
import { measure, measureCorpgrid } from './commands/measure.ts';
import { roundTrip } from './commands/sizes.ts';

type Part = Omit<Findings, 'absent'>;

const EDITS = 10;
const ROUNDS = 5;
/** The CLI trusts the times of a file only if they are older than this. */
const SETTLED_MS = 2_100;

async function withGrid<T>(use: (grid: Grid, cwd: string) => Promise<T>): Promise<T> {
  const grid = await startGrid();
  try {
    const cwd = path.join(grid.folder, 'user');
    await mkdir(cwd);
    return await use(grid, cwd);
  } finally {
    await grid.end();
  }
}

/** A new file goes to `cp` and comes back. The smaller one is first, because the peak memory of a process never falls. */
function largeFile(quick: boolean): Promise<Part> {
  return withGrid(async (grid, cwd) => {
    await grid.startAgent('bench');
    const sizeMiB = quick ? 288 : 4_608;
    const small = await roundTrip(grid, cwd, sizeMiB / 4.5);
    const large = await roundTrip(grid, cwd, sizeMiB);
    return {
      figures: { sizeMiB, seconds: large.seconds, copySeconds: large.copySeconds, peakMiB: large.peakMiB, smallPeakMiB: small.peakMiB },
      ratios: { timeToCopy: large.seconds / large.copySeconds, memoryToSmall: large.peakMiB / small.peakMiB },
      targets: { timeToCopy: { atMost: 5 }, memoryToSmall: { atMost: 1.25 } },
    };
  });
}

/** Random bytes. The edited version has a few other bytes at ten places, of which every second moves all that follows. */
function* version(sizeMiB: number, isEdited: boolean): Generator<Buffer> {
  const places = Array.from({ length: EDITS }, (_, n) => Math.floor(((n + 0.5) * sizeMiB) / EDITS));
  for (let n = 0; n < sizeMiB; n++) {
    const block = seededBytes(MIB, n);
    const edit = isEdited ? places.indexOf(n) : -1;
    if (edit < 0) yield block;
    else yield* [block.subarray(0, MIB / 2), Buffer.from('an edit'), block.subarray(MIB / 2 + (edit % 2) * 'an edit'.length)];
  }
}

/** The same job runs on a file and on its edited version. Each hop counts all bytes on the wire in its direction. */
function editedFile(quick: boolean): Promise<Part> {
  return withGrid(async (grid, cwd) => {
    using cli = await countingRelay(grid.url);
    using agent = await countingRelay(grid.url);
    await grid.startAgent('bench', { url: agent.url });
    const sizeMiB = quick ? 128 : 2_048;
    const args = ['run', '--no-workdir', '--input', 'data.bin', '--output', 'copy.bin', '--', 'cp', 'data.bin', 'copy.bin'];
    const hops = { clientToStore: cli.up, storeToAgent: agent.down, agentToStore: agent.up, storeToClient: cli.down };
    await writeFile(path.join(cwd, 'data.bin'), version(sizeMiB, false));
    await measureCorpgrid({ ...grid, url: cli.url }, args, { cwd });
    await measure('cp', ['data.bin', 'rsync.bin'], { cwd });
    await writeFile(path.join(cwd, 'data.bin'), version(sizeMiB, true));
    for (const hop of Object.values(hops)) hop.take();
    await measureCorpgrid({ ...grid, url: cli.url }, args, { cwd });
    await measure('cmp', ['data.bin', 'results/copy.bin'], { cwd });
    const { stdout } = await measure(
      'rsync',
      ['--no-whole-file', '--ignore-times', '--stats', '--no-human-readable', 'data.bin', 'rsync.bin'],
      { cwd },
    );
    const rsyncBytes = [...stdout.matchAll(/^Total bytes (?:sent|received): (\d+)/gm)].reduce((sum, [, bytes]) => sum + Number(bytes), 0);
    const percent = (bytes: number): number => (100 * bytes) / (sizeMiB * MIB);
    const shares = Object.entries(hops).map(([name, hop]) => [`${name}Percent`, percent(hop.take())] as const);
    return {
      figures: { editedMiB: sizeMiB, ...Object.fromEntries(shares), rsyncPercent: percent(rsyncBytes) },
      ratios: {},
      // An edit costs the same bytes in a file of any size.
      targets: Object.fromEntries(shares.map(([name]) => [name, { atMost: (2 * 2_048) / sizeMiB }])),
    };
  });
}

/** A whole `corpgrid run` that reads one of the files, and the same command without the folder, which is the cost of any job. */
function unchangedFiles(quick: boolean): Promise<Part> {
  return withGrid(async (grid, cwd) => {
    await grid.startAgent('bench');
    const files = quick ? 2_000 : 20_000;
    for (let n = 0; n < files; n++) {
      const folder = path.join(cwd, 'many', String(n % 100));
      if (n < 100) await mkdir(folder, { recursive: true });
      await writeFile(path.join(folder, `${n}.txt`), `file ${n}\n`.repeat(400));
    }
    await sleep(SETTLED_MS);
    const expected = await readFile(path.join(cwd, 'many/7/7.txt'), 'utf8');
    const seconds = { run: [] as number[], bare: [] as number[], rsync: [] as number[] };
    for (let round = 0; round <= ROUNDS; round++) {
      const run = await measureCorpgrid(grid, ['run', '--no-workdir', '--input', 'many', '--', 'cat', 'many/7/7.txt'], { cwd });
      if (run.stdout !== expected) throw new Error('the job has read other bytes');
      const bare = await measureCorpgrid(grid, ['run', '--no-workdir', '--', 'true'], { cwd });
      const rsync = await measure('rsync', ['-a', 'many/', 'synced/'], { cwd });
      if (round === 0) continue;
      seconds.run.push(run.seconds);
      seconds.bare.push(bare.seconds);
      seconds.rsync.push(rsync.seconds);
    }
    await rm(cwd, { recursive: true });
    const secondRunSeconds = median(seconds.run);
    const bareRunSeconds = median(seconds.bare);
    const rsyncSeconds = median(seconds.rsync);
    return {
      figures: { files, secondRunSeconds, bareRunSeconds, rsyncSeconds },
      ratios: { secondRunToRsync: secondRunSeconds / rsyncSeconds, addedTimeToRsync: (secondRunSeconds - bareRunSeconds) / rsyncSeconds },
      targets: { addedTimeToRsync: { atMost: 3 } },
    };
  });
}

export const data: Benchmark = {
  about: 'a file of 4.5 GiB in and out beside a hashed copy; the bytes sent after edits, and a second run on unchanged files, beside rsync',
  inParts: true,
  async run({ quick, note, share }) {
    const parts: Part[] = [];
    for (const part of share([largeFile, editedFile, unchangedFiles])) {
      note(part.name);
      parts.push(await part(quick));
    }
    const numbers = (name: 'figures' | 'ratios'): Record<string, number> =>
      Object.fromEntries(parts.flatMap((part) => Object.entries(part[name])).map(([key, value]) => [key, rounded(value)]));
    const targets = Object.fromEntries(parts.flatMap((part) => Object.entries(part.targets)));
    return { figures: numbers('figures'), ratios: numbers('ratios'), targets, absent: {} };
  },
};
