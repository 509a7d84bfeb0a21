import { pythonWith } from '../../scripts/python.ts';
import { median, merged, type Part } from '../benchmark.ts';
import { SharedLink } from '../desk/shared-link.ts';
import { type Contender, CORES, loginTo, startContender, startIsolated } from '../functions/contender.ts';
import { openGrid } from './file-job.ts';

const LINK = { bytesPerSecond: 5e6, roundTripMs: 30 };
const GRAPHS = ['groupby', 'svd'];

type Measured = Record<'seconds' | 'bytes' | 'linkBytes', number>;

/** The median of three runs of each graph, after one that starts the workers. */
async function measureGraphs(starting: Contender, link?: SharedLink): Promise<Measured[]> {
  await using contender = starting;
  const crossed = (): number => (link === undefined ? 0 : link.up.bytes + link.down.bytes);
  const measured: Measured[] = [];
  for (const graph of GRAPHS) {
    const { bytes } = await contender.step<Measured>(graph, 0);
    const before = crossed();
    const seconds: number[] = [];
    for (let round = 0; round < 3; round++) seconds.push((await contender.step<Measured>(graph, 0)).seconds);
    measured.push({ seconds: median(seconds), bytes, linkBytes: (crossed() - before) / 3 });
  }
  return measured;
}

/** Dask with its intermediate values on the grid, beside the same through the client, and a local cluster. */
export async function daskGraphs(): Promise<Part> {
  const program = [pythonWith('bench'), 'dask_graphs.py'];
  const runs: Record<string, Measured[]> = { cluster: await measureGraphs(startIsolated([...program, 'cluster'])) };
  await using grid = await openGrid();
  const agent = await grid.startAgent('bench', { slots: CORES, dedicated: true });
  await grid.client.put(`/api/builders/${agent.device}`, {});
  using link = new SharedLink(LINK.bytesPerSecond, LINK.roundTripMs / 2);
  const url = `http://127.0.0.1:${await link.reach(Number(new URL(grid.url).port))}`;
  for (const way of ['kept', 'through']) runs[way] = await measureGraphs(startContender([...program, way], loginTo(grid)));
  for (const way of ['kept', 'through'])
    runs[`${way}Link`] = await measureGraphs(startContender([...program, way], loginTo({ ...grid, url })), link);
  return merged(
    GRAPHS.map((graph, n) => {
      const of = (run: string, name: keyof Measured = 'seconds'): number => runs[run]?.[n]?.[name] ?? NaN;
      const part: Part = {
        figures: {
          ...Object.fromEntries(Object.keys(runs).map((run) => [`${run}Seconds`, of(run)])),
          dataMB: of('kept', 'bytes') / 1e6,
          throughLinkMB: of('throughLink', 'linkBytes') / 1e6,
        },
        ratios: {
          linkToData: of('keptLink', 'linkBytes') / of('kept', 'bytes'),
          linkToThrough: of('keptLink') / of('throughLink'),
          loopbackToThrough: of('kept') / of('through'),
          loopbackToCluster: of('kept') / of('cluster'),
        },
        targets: { linkToData: { atMost: 0.05 }, linkToThrough: { atMost: 1 / 3 }, loopbackToThrough: { atMost: 1 } },
      };
      return merged([part], `${graph}.`);
    }),
  );
}
