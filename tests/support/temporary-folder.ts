import { existsSync } from 'node:fs';
import { mkdtemp, realpath, rm } from 'node:fs/promises';
import os from 'node:os';
import path from 'node:path';
import { expect, onTestFinished } from 'vitest';

/** A private temporary folder, which is removed with its contents when the current test ends. */
export async function temporaryFolder(name: string, parent = os.tmpdir()): Promise<string> {
  const folder = await realpath(await mkdtemp(path.join(parent, `corpgrid-${name}-`)));
  onTestFinished(async () => {
    await rm(folder, { recursive: true });
    expect(existsSync(folder)).toBe(false);
  });
  return folder;
}
