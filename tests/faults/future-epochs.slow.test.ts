import { globSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';

import { expect, it } from 'vitest';

import { startTestGrid } from './grid-under-test.ts';

it('an agent with epochs from a clock that was ahead gets work after a restore', async () => {
  const grid = await startTestGrid();
  const run = () => grid.corpgrid('run', '--no-workdir', '--', 'echo', 'result');
  const agent = await grid.startAgent('only');
  await run();
  await agent.kill();
  const [file = expect.fail('no epochs were stored')] = globSync(`${grid.folder}/**/epochs.json`);
  const ahead = Array.from({ length: 256 }, (_, partition) => [partition, Date.now() + 900 * 86_400_000]);
  await writeFile(file, JSON.stringify(Object.fromEntries(ahead)));
  await grid.startAgent('only');
  expect(await run()).toMatchObject({ code: 0, stdout: 'result\n' });
});
