import { expect, it, onTestFinished } from 'vitest';

import { openDatabase } from '#runtime/database/open-database.ts';
import { startGrid } from '#tests/support/grid.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

import { servedModel } from './served-model.ts';

it('two coordinators share one replica, which finishes its reply when the model is removed', async () => {
  const database = await openDatabase({ dataFolder: await temporaryFolder('servers'), log: { info() {}, warn() {}, error() {} } });
  onTestFinished(() => database.close());
  const grid = await startGrid({ environment: { DATABASE_URL: database.url } });
  onTestFinished(() => grid.end());
  const { url } = await grid.joinCoordinator();
  for (const name of ['one', 'two']) await grid.startAgent(name, { url });
  const [first, second] = [servedModel(grid, 'echo'), servedModel(grid, 'echo', grid.adminKey, url)];
  await first.serve(import.meta.dirname, '--input', 'echo-server.py', '--', 'python3', 'echo-server.py', 'echo');

  expect(await Promise.all([first.ask('a'), second.ask('b')])).toEqual(['echo a', 'echo b']);
  expect(await first.jobs()).toHaveLength(1);
  const [job, rest] = [await first.job(), await first.begin('hold')];
  await grid.client.deleteModel('echo');
  await grid.corpgrid('exec', job, '--', 'sh', '-c', 'touch ~/go');
  expect(JSON.stringify(await rest())).toContain(' hold');
  await first.untilNoJob();
});
