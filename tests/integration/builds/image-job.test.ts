import { expect, it } from 'vitest';

import { startTestGrid, untilPresent } from '#tests/faults/grid-under-test.ts';
import { serve, shellRegistry } from '#tests/support/image-registry.ts';
import { userFolder } from '#tests/support/user-folder.ts';

it('builds an image once, runs commands in it, and shows the lock of a job', async () => {
  await using registry = await serve(shellRegistry());
  const grid = await startTestGrid();
  const { device } = await grid.startAgent('builder', { slots: 2, environment: { CORPGRID_BUILD_REGISTRIES: registry.url.origin } });
  await untilPresent(grid, [device]);
  const { corpgrid } = await userFolder(grid, {});
  expect(await corpgrid('builders', 'add', device)).toMatchObject({ code: 0 });

  const image = `${registry.url.host}/shell:latest`;
  // The image has only a shell, while the machine has `env` too.
  const script = 'test -e /usr/bin/env || echo "{index} in the image"';
  const run = (index: string, ...flags: string[]) =>
    corpgrid('run', ...flags, '--name', `in-${index}`, '--image', image, '--array', index, '--no-workdir', '--', 'sh', '-c', script);
  const lacking = await run('1');
  expect(lacking).toMatchObject({
    code: 1,
    stdout: '1 in the image\n',
    stderr: expect.stringMatching(/image without \/usr\/bin\/env.*--clean/),
  });
  const clean = await run('2', '--clean');
  expect(clean, clean.stderr).toMatchObject({ code: 0, stdout: '2 in the image\n' });

  const jobs = await grid.client.jobs(10);
  expect(jobs.filter(({ name }) => name.startsWith('build '))).toHaveLength(1);
  const lock = await corpgrid('environments', 'lock', jobs.find(({ name }) => name === 'in-2')?.id ?? '');
  expect(lock, lock.stderr).toMatchObject({ code: 0, stdout: expect.stringContaining(`${registry.url.host}/shell@sha256:`) });
});
