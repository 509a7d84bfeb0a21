import { chown, mkdir, stat } from 'node:fs/promises';
import path from 'node:path';

import { expect, it } from 'vitest';

import { findDatabase } from '#bin/commands/coordinator/find-database.ts';
import { createLog } from '#runtime/observe/log.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

it.runIf(process.getuid?.() === 0)('`keys recover` as root leaves the database of a stopped grid owned by its user', async () => {
  const folder = await temporaryFolder('find-database');
  const data = path.join(folder, 'pg18');
  await mkdir(data);
  await chown(data, 1234, 1234);
  await expect(findDatabase(folder, createLog('test', 'silent'))).rejects.toMatchObject({
    code: 'BAD_CONFIGURATION',
    path: '--data',
    fix: expect.stringContaining("sudo -u '#1234'") as string,
  });
  expect((await stat(data)).uid).toBe(1234);
});
