import { execFile } from 'node:child_process';
import { readdir, readFile } from 'node:fs/promises';
import path from 'node:path';
import { promisify } from 'node:util';

import type { Page } from 'playwright-core';

import { temporaryFolder } from '#tests/support/temporary-folder.ts';

/** Picks files with these names and contents on /jobs/new. */
export async function addFiles(page: Page, files: Readonly<Record<string, string | Buffer>>): Promise<void> {
  const picked = Object.entries(files).map(([name, contents]) => ({ name, mimeType: '', buffer: Buffer.from(contents) }));
  await page.getByLabel('Files to add').setInputFiles(picked);
}

/** Waits until the job on the page has results, then downloads and unpacks them. */
export async function downloadResults(page: Page): Promise<{ readonly folder: string; readonly files: Record<string, string> }> {
  const [download] = await Promise.all([page.waitForEvent('download'), page.getByRole('button', { name: 'Download results' }).click()]);
  const cwd = await temporaryFolder('archive');
  await promisify(execFile)('python3', ['-m', 'zipfile', '--extract', await download.path(), cwd]);
  const folder = path.join(cwd, path.basename(download.suggestedFilename(), '.zip'));
  const files: Record<string, string> = {};
  for (const entry of await readdir(folder, { recursive: true, withFileTypes: true })) {
    const file = path.join(entry.parentPath, entry.name);
    if (entry.isFile()) files[path.relative(folder, file)] = await readFile(file, 'latin1');
  }
  return { folder, files };
}

/** Opens or closes a group of advanced fields. */
export async function unfold(page: Page, title: string): Promise<void> {
  await page.locator('summary', { hasText: title }).click();
}

/** Drops files or folders of this machine on the page, as a file manager does. */
export async function dropFiles(page: Page, files: readonly string[]): Promise<void> {
  const box = await page
    .getByRole('group', { name: 'Files' })
    .getByText('Drop files')
    .evaluate((element) => {
      element.scrollIntoView({ block: 'center' });
      return element.getBoundingClientRect().toJSON() as DOMRect;
    });
  const session = await page.context().newCDPSession(page);
  const data = { items: [], files: [...files], dragOperationsMask: 1 };
  for (const type of ['dragEnter', 'dragOver', 'drop'] as const)
    await session.send('Input.dispatchDragEvent', { type, x: box.x, y: box.y, data });
  await page.getByRole('button', { name: `Remove ${path.basename(files[0])}` }).waitFor();
}
