import { execFileSync } from 'node:child_process';
import { constants } from 'node:fs';
import { chmod, chown, lstat, mkdir, open, readdir, readFile, symlink, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { describe, expect, it } from 'vitest';

import { type AccessEntry, accessListOf, setAccessList, TAG } from '#runtime/os/access-list.ts';
import { readersOf } from '#sdk/client/readers.ts';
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

// Windows has no modes.
describe.runIf(process.platform !== 'win32')('a saved file is as private as its sources', () => {
  it.each([
    [0o755, 0o644, 0o664],
    [0o755, 0o640, 0o660],
    [0o750, 0o644, 0o660],
    [0o755, 0o600, 0o600],
    [0o700, 0o644, 0o600],
  ])('with a folder of mode %i and a file of mode %i', async (folderMode, fileMode, expected) => {
    const folder = await temporaryFolder('save');
    const [inner, source, file] = ['in', 'in/source', 'file'].map((name) => path.join(folder, name));
    await mkdir(inner);
    for (const each of [source, file]) await writeFile(each, 'old');
    await Promise.all([chmod(inner, folderMode), chmod(source, fileMode), chmod(file, 0o664)]);
    await saveFile(file, 'new', '--table', readersOf([source], file));
    expect((await lstat(file)).mode & 0o777).toBe(expected);
  });

  it('and gives no other group the permissions of theirs', async () => {
    const file = path.join(await temporaryFolder('save'), 'file');
    await writeFile(file, '');
    await chmod(file, 0o640);
    const { gid } = await lstat(file);
    await saveFile(file, 'new', '--table', new Set([`group:${gid + 1}`]));
    expect(await lstat(file)).toMatchObject({ gid, mode: constants.S_IFREG | 0o600 });

    // Only root may choose any group.
    await saveFile(`${file}2`, 'new', '--table', new Set([`group:${gid + 1}`]));
    const mayChange = await chown(file, -1, gid + 1).then(
      () => true,
      () => false,
    );
    await saveFile(file, 'newer', '--table');
    for (const each of [file, `${file}2`])
      expect(await lstat(each)).toMatchObject(mayChange ? { gid: gid + 1 } : { mode: constants.S_IFREG | 0o600 });
  });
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

describe.runIf(process.platform === 'linux')('access control lists', () => {
  /** The permissions of two users, the file's group and all others. */
  async function fileWith(folder: string, name: string, [first, second, group, others]: number[]): Promise<string> {
    const file = path.join(folder, name);
    await writeFile(file, 'old');
    const rows = [
      [TAG.owner, 6],
      [TAG.user, first, 4001],
      [TAG.user, second, 4002],
      [TAG.ownGroup, group],
      [TAG.mask, 6],
      [TAG.others, others],
    ];
    setAccessList(
      file,
      rows.map(([tag, permissions, id = 0]): AccessEntry => ({ tag, permissions, id })),
    );
    return file;
  }
  const permissionsOf = async (file: string) => accessListOf(file, await lstat(file)).map(({ permissions }) => permissions);

  it.each([
    ['keeps its readers, and gives its group nothing', [4, 4, 4, 4], [4, 6, 0, 0], [6, 4, 6, 0, 6, 0]],
    ['keeps refusing a user', [4, 4, 4, 4], [0, 4, 4, 4], [6, 0, 4, 4, 6, 4]],
    ['keeps only the readers of its source', [4, 0, 0, 0], [4, 4, 4, 4], [6, 4, 0, 0, 6, 0]],
  ])('a replaced file %s', async (_, ofSource, ofFile, expected) => {
    const folder = await temporaryFolder('save');
    const [source, file] = [await fileWith(folder, 'source', ofSource), await fileWith(folder, 'file', ofFile)];
    await saveFile(file, 'new', '--table', readersOf([source], file));
    expect([await readFile(file, 'utf8'), await permissionsOf(file)]).toEqual(['new', expected]);
  });

  it.each([[[4, 4, 0, 0]], [[0, 4, 4, 4]]])('a new file is not readable by those whom its source refuses (%j)', async (ofSource) => {
    const folder = await temporaryFolder('save');
    const file = path.join(folder, 'file');
    await saveFile(file, 'new', '--table', readersOf([await fileWith(folder, 'source', ofSource)], file));
    expect(await permissionsOf(file)).toEqual([6, 0, 0]);
  });
});
