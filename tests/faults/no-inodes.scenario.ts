import { execFileSync } from 'node:child_process';
import { mkdirSync, readdirSync, statfsSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { startGrid } from '#tests/support/grid.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

/** Uses up the inodes of a real grid and prints what it says, as JSON. It must run in its own mount namespace. Argument: an empty folder. */

const [root = ''] = process.argv.slice(2);
const disk = path.join(root, 'coordinator');
mkdirSync(disk);
execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=8g,nr_inodes=8000,mode=0755', 'tmpfs', disk]);
process.env['TMPDIR'] = disk;
const grid = await startGrid();
process.env['TMPDIR'] = root;

let fillers = 0;
function leaveInodes(count: number): void {
  while (statfsSync(disk).ffree > count) writeFileSync(path.join(disk, `filler-${fillers++}`), '');
}

const objectCount = (): number =>
  readdirSync(path.join(grid.folder, 'data/objects/sha256'), { recursive: true, withFileTypes: true }).filter((one) => one.isFile()).length;

try {
  mkdirSync(path.join(root, 'desk'), { mode: 0o700 });
  const agent = await grid.startAgent('desk', { more: ['--state', path.join(root, 'desk')] });
  const run = ['run', '--no-wait', '--json', '--no-workdir', '--array', '1-5', '--', 'head', '-c', '20000', '/dev/urandom'];
  const { id } = JSON.parse((await grid.corpgrid(...run)).stdout) as { id: string };
  await waitUntil('the job is done', async () => (await grid.client.job(id)).state === 'done', 90_000);
  await agent.stop();

  leaveInodes(500);
  const few = { disk: (await grid.client.maintenance()).disk, submission: (await grid.corpgrid(...run)).code };
  leaveInodes(100);
  const refused = await grid.corpgrid(...run);

  await grid.coordinator.stop();
  leaveInodes(0);
  await grid.restartCoordinator();
  const before = objectCount();
  const withoutInodes = [];
  for (const command of [
    ['delete', id],
    ['objects', 'sweep'],
  ]) {
    leaveInodes(0);
    withoutInodes.push(await grid.corpgrid(...command));
  }
  process.stdout.write(JSON.stringify({ few, refused, withoutInodes, deletedObjects: before - objectCount() }));
} finally {
  await grid.end();
}
