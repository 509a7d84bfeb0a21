import { mkdir, readFile, symlink, writeFile } from 'node:fs/promises';
import path from 'node:path';
import { beforeEach, describe, expect, it } from 'vitest';
import { completeLinks } from '#runtime/programs/programs.js';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

let folder: string;

beforeEach(async () => {
  folder = await temporaryFolder('binaries');
});

describe('the symbolic links of the package', () => {
  it('are created if they are missing, and only once', async () => {
    await mkdir(path.join(folder, 'native/lib'), { recursive: true });
    await writeFile(path.join(folder, 'native/lib/libx.so.1.2'), 'x');
    const links = ['native/lib/libx.so', 'native/lib/libx.so.1'].map((target) => ({ source: 'native/lib/libx.so.1.2', target }));
    await writeFile(path.join(folder, 'native/pg-symlinks.json'), JSON.stringify(links));
    await symlink('libx.so.1.2', path.join(folder, 'native/lib/libx.so'));
    const root = path.join(folder, 'native');
    expect(completeLinks(root)).toBe(1);
    expect(await readFile(path.join(folder, 'native/lib/libx.so.1'), 'utf8')).toBe('x');
    expect(completeLinks(root)).toBe(0);
  });

  it('are not created if the package lists none', async () => {
    expect(completeLinks(folder)).toBe(0);
  });
});
