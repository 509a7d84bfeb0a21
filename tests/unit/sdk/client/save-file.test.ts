import { execFileSync } from 'node:child_process';
import { constants } from 'node:fs';
import { lstat, open, readdir, readFile, symlink, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { describe, expect, it } from 'vitest';

import { saveFile } from '#sdk/client/save-file.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

it('creates the folder, and keeps the existing file if the content is interrupted', async () => {
  const folder = await temporaryFolder('save');
  const file = path.join(folder, 'deep', 'file');
  await saveFile(file, 'old', '--out');
  async function* broken(): AsyncGenerator<Uint8Array> {
    yield Buffer.from('ne');
    throw new Error('the connection broke');
  }
  await expect(saveFile(file, broken(), '--out')).rejects.toMatchObject({ code: 'BAD_REQUEST', path: '--out' });
  expect(await readFile(file, 'utf8')).toBe('old');
  expect(await readdir(path.dirname(file))).toEqual(['file']);
});

// Windows has no named pipes in its file system, and restricts who may create links.
describe.runIf(process.platform !== 'win32')('an existing path keeps its type', () => {
  it('a link stays a link, and its target is updated', async () => {
    const folder = await temporaryFolder('save');
    const [target, link] = [path.join(folder, 'target'), path.join(folder, 'link')];
    await writeFile(target, 'old');
    await symlink(target, link);
    await saveFile(link, 'new', '--keys');
    expect((await lstat(link)).isSymbolicLink()).toBe(true);
    expect(await readFile(target, 'utf8')).toBe('new');
  });

  it('a pipe stays a pipe', async () => {
    const pipe = path.join(await temporaryFolder('save'), 'pipe');
    execFileSync('mkfifo', [pipe]);
    const reader = await open(pipe, constants.O_RDWR | constants.O_NONBLOCK);
    try {
      await saveFile(pipe, 'new', '--keys');
      expect((await lstat(pipe)).isFIFO()).toBe(true);
      const { buffer, bytesRead } = await reader.read(Buffer.alloc(16));
      expect(buffer.toString('utf8', 0, bytesRead)).toBe('new');
    } finally {
      await reader.close();
    }
  });
});
