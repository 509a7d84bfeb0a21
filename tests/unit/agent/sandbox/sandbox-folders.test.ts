import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';

import { expect, it, onTestFinished } from 'vitest';

import { JobData } from '#agent/erasure/job-data.ts';
import { removeSandboxFolder } from '#agent/sandbox/sandbox-folders.ts';

it('an erasure fails while the folder of a closed sandbox cannot be removed, and then removes it', async () => {
  const root = mkdtempSync(path.join(tmpdir(), 'corpgrid-left-'));
  onTestFinished(() => rmSync(root, { recursive: true }));
  const empty = { entries: async () => [] };
  const data = await JobData.open({
    folder: path.join(root, 'holdings'),
    now: () => 1,
    caches: { builds: empty, bundles: empty, modules: empty, environments: empty },
    journal: { jobs: () => [], erase: async () => {} },
    closeIdle: async () => {},
  });
  const orders = [{ id: 'order', scope: { tenant: 'sales' } }];
  const work = path.join(root, 'work');
  mkdirSync(path.join(root, 'hidden/sandbox'), { recursive: true });
  // A loop of links stops even root.
  symlinkSync(work, work);
  await removeSandboxFolder(path.join(work, 'sandbox'));
  await expect(data.erase(orders)).rejects.toThrow(/symbolic links/);

  rmSync(work);
  renameSync(path.join(root, 'hidden'), work);
  await data.erase(orders);
  expect(existsSync(path.join(work, 'sandbox'))).toBe(false);
});
