import type { Grid } from '#tests/support/grid.ts';
import { seededBytes } from '#tests/support/seeded-bytes.ts';

import type { Part } from '../benchmark.ts';
import { measure } from '../commands/measure.ts';
import { SharedLink } from '../desk/shared-link.ts';
import { LINK_BYTES_PER_SECOND, LINK_JOB } from '../support/charted-jobs.ts';
import { type Inputs, openGrid, runFileJob, warmUp, type Workload, writeInputs } from './file-job.ts';

const ROUND_TRIP_MS = 30;

/** Only the client is behind the link. */
async function runBehindLink(grid: Grid, inputs: Inputs) {
  await grid.startAgent('bench', { slots: LINK_JOB.slots });
  await warmUp(grid);
  using link = new SharedLink(LINK_BYTES_PER_SECOND, ROUND_TRIP_MS / 2);
  const url = `http://127.0.0.1:${await link.reach(Number(new URL(grid.url).port))}`;
  const { seconds, firstShardSeconds } = await runFileJob({ ...grid, url }, inputs, LINK_JOB.shardSeconds);
  return { seconds, firstShardSeconds, upMB: link.up.bytes / 1e6, downMB: link.down.bytes / 1e6 };
}

export async function photosOnLink(workload: Workload): Promise<Part> {
  await using grid = await openGrid();
  const figures = await runBehindLink(grid, writeInputs(grid.folder, workload));
  const bytes = workload.count * workload.bytes;
  if (1e6 * Math.min(figures.upMB, figures.downMB) < bytes) throw new Error('some files bypassed the limited link');
  return {
    figures,
    ratios: { toOneDirection: figures.seconds / (bytes / LINK_BYTES_PER_SECOND) },
    targets: { toOneDirection: { atMost: 1.3 } },
  };
}

/** Lines of a web server's log, which `gzip -1` shrinks to about a third. */
function logText(bytes: number, seed: string): Buffer {
  const random = seededBytes(bytes, seed);
  let text = '';
  for (let at = 0; text.length < bytes; at += 8) {
    const client = `10.0.${random.readUInt8(at)}.${random.readUInt8(at + 1)}`;
    text += `${new Date(97 * at).toISOString()} ${client} GET /orders/${random.readUInt32LE(at + 2)} 200 ${random.readUInt16LE(at + 6)}\n`;
  }
  return Buffer.from(text.slice(0, bytes));
}

export async function textOnLink(workload: Workload): Promise<Part> {
  await using grid = await openGrid();
  const inputs = writeInputs(grid.folder, workload, logText);
  const figures = await runBehindLink(grid, inputs);
  const gzipMB =
    Number((await measure('bash', ['-o', 'pipefail', '-c', 'cat *.in | gzip -1 | wc -c'], { cwd: inputs.folder })).stdout) / 1e6;
  return {
    figures: { ...figures, gzipMB },
    ratios: { upToGzip: figures.upMB / gzipMB, downToGzip: figures.downMB / gzipMB },
    targets: { upToGzip: { atMost: 1.1 }, downToGzip: { atMost: 1.1 } },
  };
}
