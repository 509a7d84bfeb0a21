import path from 'node:path';

import { type Benchmark, type BenchmarkOptions, type Findings, median, merged, type Part } from '../benchmark.ts';
import { measureCorpgrid } from '../commands/measure.ts';
import { type Contender, CORES, startOnGrid, startPeer } from '../functions/contender.ts';
import { FLEET_JOB, LINK_JOB } from '../support/charted-jobs.ts';
import { compareCosts, measureJob, NEAR_BARE, onManySlots, onTwoSlots, withGarage, withTls } from './costs.ts';
import { daskGraphs } from './dask-graphs.ts';
import { CLIPS, DOCUMENTS, openGrid, PHOTOS, VIDEOS, warmUp, type Workload, writeInputs } from './file-job.ts';
import { hashedBytes } from './hashed-bytes.ts';
import { PEER_SLOTS } from './peers.ts';
import { photosOnLink, textOnLink } from './slow-link.ts';

const FLEET_AGENTS = 4;

async function busySlots(workload: Workload): Promise<Part> {
  const { slots, shardSeconds } = FLEET_JOB;
  await using grid = await openGrid();
  const program = path.join(import.meta.dirname, 'simulated-agent.main.ts');
  for (let n = 0; n < FLEET_AGENTS; n++) await grid.startAgent(`simulated-${n}`, { slots: slots / FLEET_AGENTS, program });
  await warmUp(grid);
  const { figures } = await measureJob(grid, writeInputs(grid.folder, workload), shardSeconds);
  const busyShare = (workload.count * shardSeconds) / (slots * figures.seconds);
  return { figures, ratios: { busyShare }, targets: { busyShare: { atLeast: 0.85 } } };
}

/** Standard outputs on either side of INLINE_LIMIT. */
async function outputSizes(shards: number): Promise<Part> {
  await using grid = await openGrid();
  await grid.startAgent('bench', { slots: 2 });
  async function secondsFor(bytes: number, count = shards): Promise<number> {
    const args = ['run', '--no-workdir', '--no-environment', '--array', `1-${count}`, '--', 'printf', `%${bytes - 1}d\\n`, '{index}'];
    const { seconds, stdout } = await measureCorpgrid(grid, args, { cwd: grid.folder });
    if (stdout !== Array.from({ length: count }, (_, n) => `${n + 1}\n`.padStart(bytes)).join(''))
      throw new Error(`the outputs of ${bytes} bytes are wrong`);
    return seconds;
  }
  for (const bytes of [3_001, 5_001]) await secondsFor(bytes, shards / 4);
  const figures = { smallSeconds: await secondsFor(3_000), largeSeconds: await secondsFor(5_000) };
  return { figures, ratios: { largeToSmall: figures.largeSeconds / figures.smallSeconds }, targets: { largeToSmall: { atMost: 1.2 } } };
}

async function pythonArrays(divisor: number): Promise<Part> {
  async function timesOf(contender: Contender): Promise<{ large: number; small: number }> {
    const large: number[] = [];
    const small: number[] = [];
    for (let round = 0; round < 3; round++) {
      large.push(await contender.step('largeArrays', 30 / divisor));
      small.push(await contender.step('smallArrays', 1_000 / divisor));
    }
    return { large: median(large), small: median(small) };
  }
  async function onGrid(): ReturnType<typeof timesOf> {
    await using grid = await openGrid();
    const agent = await grid.startAgent('bench', { slots: CORES, dedicated: true });
    await grid.client.put(`/api/builders/${agent.device}`, {});
    await using executor = startOnGrid(grid);
    await executor.step('workers', CORES);
    return await timesOf(executor);
  }
  const ours = await onGrid();
  await using peer = startPeer('dask');
  const dask = await timesOf(peer);
  return {
    figures: { largeSeconds: ours.large, smallSeconds: ours.small, daskLargeSeconds: dask.large, daskSmallSeconds: dask.small },
    ratios: { largeToDask: ours.large / dask.large, smallToDask: ours.small / dask.small },
    targets: { largeToDask: { atMost: 3.5 }, smallToDask: { atMost: 1 } },
  };
}

/** The parts in the order of `--part`, by the prefix of their figures. `divisor` reduces the number of shards. */
function partsOf(divisor: number): Record<string, () => Promise<Part>> {
  const sized = (workload: Workload, count = workload.count): Workload => ({ ...workload, count: Math.ceil(count / divisor) });
  return {
    photos: async () => merged([await onTwoSlots(sized(PHOTOS), 4), { targets: NEAR_BARE }]),
    documents: () => onTwoSlots(sized(DOCUMENTS), 3),
    photos64: () => onManySlots(sized(PHOTOS)),
    documents64: () => onManySlots(sized(DOCUMENTS)),
    photosTls: () => withTls(sized(PHOTOS, 200)),
    documentsTls: () => withTls(sized(DOCUMENTS, 1_000)),
    photosS3: () => withGarage(sized(PHOTOS, 200)),
    documentsS3: () => withGarage(sized(DOCUMENTS, 1_000)),
    fleet: () => busySlots(sized(DOCUMENTS, FLEET_JOB.shards)),
    link: () => photosOnLink(sized(PHOTOS, LINK_JOB.shards)),
    text: () => textOnLink(sized({ count: LINK_JOB.shards, bytes: 330e3 })),
    outputs: () => outputSizes(800 / divisor),
    python: () => pythonArrays(divisor),
    dask: daskGraphs,
    clips: async () => ({ ...(await compareCosts(sized(CLIPS), PEER_SLOTS)), targets: NEAR_BARE }),
    clipsTls: () => withTls(sized(CLIPS, 50)),
    videos: () => compareCosts(sized(VIDEOS), PEER_SLOTS),
    // An output has two hashes: that of the file, and that of its file set. So has a small input, with its pack.
    // The first four clips are cut into chunks, because the link is not measured yet.
    hashed: () =>
      hashedBytes({
        documents: { ...DOCUMENTS, count: 200, allowed: { client: 4, coordinator: 2, agent: 3 } },
        photos: { ...PHOTOS, count: 20, allowed: { client: 3, coordinator: 2, agent: 3 } },
        clips: { ...CLIPS, count: 40, allowed: { client: 3.1, coordinator: 2.1, agent: 3 } },
        videos: { ...VIDEOS, count: 1, allowed: { client: 4, coordinator: 4, agent: 4 } },
      }),
  };
}

async function run({ quick, note, share }: BenchmarkOptions): Promise<Findings> {
  const all = Object.entries(partsOf(quick ? 10 : 1));
  const selected = share(all);
  const parts: Part[] = [];
  // Each part starts a grid, so not all of them fit into the time of a quick run.
  for (const [name, measure] of quick && selected.length === all.length ? all.slice(0, 2) : selected) {
    note(`${name} (part ${all.findIndex(([each]) => each === name) + 1}/${all.length})`);
    parts.push(merged([await measure()], `${name}.`));
  }
  return merged(parts);
}

export const speedUp: Benchmark = {
  about: 'jobs with files, from the start of the CLI to the files on disk, beside rsync with xargs, GNU parallel, Dask and bare programs',
  inParts: true,
  run,
};
