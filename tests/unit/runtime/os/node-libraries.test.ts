import { copyFileSync, rmSync } from 'node:fs';
import path from 'node:path';

import { isNativeAccelerationEnabled } from 'msgpackr';
import { expect, it } from 'vitest';

import { librariesOfNode } from '#runtime/os/node-libraries.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

it.runIf(process.platform === 'linux')('a library that was loaded and then deleted is not listed', async () => {
  expect(isNativeAccelerationEnabled).toBe(true);
  const addon = librariesOfNode().find((file) => file.includes('msgpackr-extract')) ?? '';
  const copy = path.join(await temporaryFolder('addon'), 'copy.node');
  copyFileSync(addon, copy);
  process.dlopen({ exports: {} }, copy);
  expect(librariesOfNode()).toContain(copy);
  rmSync(copy);
  expect(librariesOfNode()).not.toContain(copy);
  expect(librariesOfNode()).toContain(addon);
});
