import { expect, it } from 'vitest';

import { environmentOf } from '#agent/drivers/process/environment.ts';
import { GPU_LIBRARY_PATH } from '#agent/sandbox/process-tree.ts';
import { captureVariable } from '#contract/environments/capture.ts';

it.each([
  [['/usr/lib/libcuda.so.1'], GPU_LIBRARY_PATH],
  [['/usr/lib/libvulkan.so.1'], undefined],
])('with the driver %j, Triton in a captured command searches %s', (libraries, expected) => {
  const env = captureVariable({ workdir: '/home/a/p', home: '/home/a', user: 'a', stackBytes: null });
  const variables = environmentOf(
    { environment: {} },
    { process: { env, cores: 1 }, limits: { memoryMiB: 512 } },
    { libraries, environment: {} },
  );
  expect(variables['TRITON_LIBCUDA_PATH']).toBe(expected);
});
