import { execFileSync } from 'node:child_process';
import { appendFileSync, mkdirSync, rmSync, statfsSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { submitPicture, untilOver } from '#tests/support/fault-job.ts';
import { startGrid } from '#tests/support/grid.ts';
import { runCorpgrid } from '#tests/support/run-corpgrid.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

/** Fills the disks of a real grid and prints what it says, as JSON. It mounts, so it must run in a mount namespace of its own. Argument: an empty folder. */

const PICTURE = { side: 16, tile: 16, samples: 1, quorum: 1 };

function mountDisk(folder: string, megabytes: number): void {
  mkdirSync(folder, { recursive: true });
  execFileSync('mount', ['-t', 'tmpfs', '-o', `size=${megabytes}m,mode=0755`, 'tmpfs', folder]);
}

/** Returns how to free the space again. */
function fill(folder: string): () => void {
  const file = path.join(folder, 'filler');
  try {
    for (;;) appendFileSync(file, Buffer.alloc(4 * 1024 ** 2));
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ENOSPC') throw error;
  }
  return () => rmSync(file);
}

const [root = ''] = process.argv.slice(2);
const disk = path.join(root, 'coordinator');
mountDisk(disk, 256);
process.env['TMPDIR'] = disk;
const grid = await startGrid();
process.env['TMPDIR'] = root;
const [data, state] = [path.join(grid.folder, 'data'), path.join(grid.folder, 'desk')];
const readyz = (): Promise<Response> => fetch(`${grid.url}/readyz`);
const why = async (job: string): Promise<string> => (await grid.corpgrid('jobs', job, '--why')).stdout;
try {
  mountDisk(state, 48);
  execFileSync('chmod', ['0700', state]);
  const agent = await grid.startAgent('desk');
  const freeAgent = fill(state);
  await waitUntil('the grid knows of the full disk', async () => (await grid.client.device(agent.device)).diskFull === true);
  const job = await submitPicture(grid.client, PICTURE);
  await waitUntil('placement knows the job', async () => (await grid.client.why(job)).reasons.length > 0);
  const ofAgent = { why: await why(job), devices: (await grid.corpgrid('devices')).stdout, log: agent.output() };

  const freeCoordinator = fill(disk);
  const notReady = await readyz();
  const ofCoordinator = {
    readyz: { status: notReady.status, body: await notReady.json() },
    why: await why(job),
    submission: await submitPicture(grid.client, PICTURE).catch((error: Error) => error.message),
    upload: await grid.corpgrid('submit', path.join(import.meta.dirname, '../../examples/word-count/job.yaml')),
  };
  freeCoordinator();
  freeAgent();
  const over = await untilOver(grid.client, job);
  const afterwards = { state: over.state, readyz: (await readyz()).status, attempts: (await grid.client.shard(job, 0)).attempts.length };

  mkdirSync(path.join(root, 'roomy'), { mode: 0o700 });
  const roomy = await grid.startAgent('roomy', { more: ['--state', path.join(root, 'roomy')] });
  await agent.stop();
  // The disk is not full, but the output is larger than what is left.
  const { bavail, bsize } = statfsSync(disk);
  const ballast = path.join(disk, 'ballast');
  writeFileSync(ballast, Buffer.alloc(bavail * bsize - 60 * 1024 ** 2));
  const run = ['run', '--no-wait', '--json', '--no-workdir', '--max-output', '100M', '--', 'head', '-c', '80M', '/dev/zero'];
  const { id: large } = JSON.parse((await grid.corpgrid(...run)).stdout) as { id: string };
  await waitUntil('the output waits', async () => (await grid.client.why(large)).hold === 'disk');
  const ofOutput = { why: await why(large), readyz: (await readyz()).status, state: '' };
  rmSync(ballast);
  ofOutput.state = (await untilOver(grid.client, large)).state;

  await roomy.stop();
  const waiting = await submitPicture(grid.client, PICTURE);
  fill(disk);
  const exported = await grid.corpgrid('db', 'export', path.join(state, 'grid.export'), '--data', data);
  fill(state);
  const toFullDisk = await grid.corpgrid('db', 'export', path.join(state, 'second.export'), '--data', data);
  await grid.coordinator.stop();
  fill(disk);
  await grid.restartCoordinator();
  const withoutSpace = [exported];
  for (const command of [
    ['cancel', waiting],
    ['delete', large],
    ['objects', 'sweep'],
  ])
    withoutSpace.push(await grid.corpgrid(...command));
  const freed = { withoutSpace, readyz: (await readyz()).status };

  await grid.coordinator.stop();
  rmSync(path.join(data, 'reserve'));
  fill(disk);
  const up = (folder: string): ReturnType<typeof runCorpgrid> => runCorpgrid(['up', '--no-ui', '--port', '0', '--data', folder]);
  const starts = {
    existing: await up(data),
    fresh: await up(path.join(grid.folder, 'fresh')),
    agent: await runCorpgrid(['agent', '--state', state]),
  };
  process.stdout.write(JSON.stringify({ folder: grid.folder, ofAgent, ofCoordinator, afterwards, ofOutput, freed, toFullDisk, starts }));
} finally {
  execFileSync('umount', ['--lazy', state]);
  await grid.end();
}
