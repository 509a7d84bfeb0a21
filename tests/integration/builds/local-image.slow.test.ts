import { expect, it } from 'vitest';

import { startTestGrid, untilPresent } from '#tests/faults/grid-under-test.ts';
import { serve, shellRegistry } from '#tests/support/image-registry.ts';
import { userFolder } from '#tests/support/user-folder.ts';

it('runs a shard locally in the environment that the grid builds, and explains a build that fails', async () => {
  await using registry = await serve(shellRegistry());
  const grid = await startTestGrid();
  const { device } = await grid.startAgent('builder', { environment: { CORPGRID_BUILD_REGISTRIES: registry.url.origin } });
  await untilPresent(grid, [device]);
  const { corpgrid } = await userFolder(grid, {});
  expect(await corpgrid('builders', 'add', device)).toMatchObject({ code: 0 });

  // The image has only a shell, while the machine has `env` too.
  const script = 'test -e /usr/bin/env || echo "{index} in the image"';
  const run = (image: string, ...flags: string[]) =>
    corpgrid('run', ...flags, '--image', `${registry.url.host}/${image}`, '--array', '5-6', '--', 'sh', '-c', script);
  const built = await run('shell:latest', '--local', '--shard', '1');
  expect(built, built.stderr).toMatchObject({ code: 0, stdout: '6 in the image\n' });
  expect(await run('shell:latest')).toMatchObject({ code: 0, stdout: '5 in the image\n6 in the image\n' });
  expect(await run('shell:latest', '--local')).toMatchObject({ code: 0, stdout: '5 in the image\n' });
  expect((await grid.client.jobs(10)).filter(({ name }) => name.startsWith('build '))).toHaveLength(1);

  expect(await run('gone:latest', '--local')).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('the environment could not be built'),
  });
});
