import { execFileSync } from 'node:child_process';
import { chmodSync, linkSync, readdirSync, symlinkSync } from 'node:fs';
import path from 'node:path';
import { gzipSync } from 'node:zlib';

import { Header, type HeaderData, Pax } from 'tar';
import { describe, expect, it } from 'vitest';

import { bundlesOf, folderWith, packIn, refusalOf } from '#tests/support/packed-jobs.ts';

const END = Buffer.alloc(1024);

function entry(data: HeaderData, text = ''): Buffer {
  const block = Buffer.alloc(512 + Math.ceil(text.length / 512) * 512);
  new Header({ type: 'File', mode: 0o644, size: text.length, ...data }).encode(block);
  block.write(text, 512);
  return block;
}

const archive = (...entries: Buffer[]): Buffer => gzipSync(Buffer.concat([...entries, END]));
const file = (name: string, text = 'x'): Buffer => entry({ path: name }, text);
const link = (name: string, linkpath: string): Buffer => entry({ path: name, type: 'SymbolicLink', linkpath });

describe('a tar archive as the working directory', () => {
  it.each([
    ['w.tar.gz', '-czf'],
    ['w.tar', '-cf'],
  ])('gives the same bundle as its folder: %s', async (name, flags) => {
    const long = `w/${'größe-'.repeat(25)}/a`;
    const folder = await folderWith({ 'w/run': 'r', 'w/empty/': '', 'w/zero': '', 'w/large': 'l'.repeat(1_200_000), [long]: 'a' });
    chmodSync(path.join(folder, 'w/run'), 0o4755);
    symlinkSync('run', path.join(folder, 'w/soft'));
    linkSync(path.join(folder, 'w/run'), path.join(folder, 'w/hard'));
    execFileSync('tar', [flags, name, '-C', 'w', '.'], { cwd: folder });
    const job = await packIn(folder, { run: 'ls', workdir: name });
    // An archive has its times in whole seconds.
    expect(job.spec).toEqual({ ...(await packIn(folder, { run: 'ls', workdir: 'w' })).spec, fileTimes: expect.any(Object) });
    expect(await bundlesOf(job)).toMatchObject([{ 'run*': 'r', 'hard*': 'r', soft: '-> run', 'empty/': '', zero: '' }]);
  });

  const good = archive(file('a', 'x'.repeat(2000)));
  const SPARSE_FIELDS = '22 GNU.sparse.major=1\n22 GNU.sparse.minor=0\n25 GNU.sparse.realsize=1\n';
  const flipped = file('a').fill('b', 0, 1);
  it.each<[string, Buffer]>([
    ['has the entry "../a": the path contains ".."', archive(file('../a'))],
    ['has the entry "/a": the path is absolute', archive(file('/a'))],
    ['the path contains a backslash', archive(file('..\\a'))],
    ['has the entry "../b": the path contains ".."', archive(new Pax({ path: '../b' }).encode(), file('a'))],
    ['the link target is outside the folder', archive(link('a', '../b'))],
    ['the link target is absolute', archive(link('a', '/b'))],
    ['the link target has ".." after a name', archive(link('a/b', '.'), link('c', 'a/b/../..'))],
    ['has the entry "a/b": the path is below a file or a link', archive(link('a', 'c'), file('a/b'))],
    ['it is a hard link to something other than an earlier file', archive(entry({ path: 'a', type: 'Link', linkpath: '../b' }))],
    ['has the entry "c": it is a device', archive(entry({ path: 'c', type: 'CharacterDevice' }))],
    ['has the entry "f": it is a device, a FIFO', archive(entry({ path: 'f', type: 'FIFO' }))],
    ['it is a sparse file', archive(entry({ path: 'a', type: 'SparseFile' }))],
    ['it is a sparse file', archive(entry({ path: 'p', type: 'ExtendedHeader' }, SPARSE_FIELDS), file('a', '0\n'))],
    ['the path is repeated', archive(file('a'), file('./a'))],
    ['expands to more than 100 MiB, over 200 times its own size', archive(entry({ path: 'a', size: 2 * 1024 ** 3 }))],
    ['is compressed twice', gzipSync(good)],
    ['is damaged or cut off', good.subarray(0, -12)],
    ['is cut off or not a tar archive', gzipSync(entry({ path: 'a', size: 5000 }, 'x'))],
    ['is cut off or not a tar archive', Buffer.from('hello')],
    ['is damaged or not a tar archive', archive(flipped)],
    ['has data after its end', archive(file('a'), END, file('b'))],
  ])('is refused, and leaves nothing behind: %s', async (message, bytes) => {
    const folder = await folderWith({ 'job/w.tgz': bytes });
    const error = await refusalOf(packIn(path.join(folder, 'job'), { run: 'ls', workdir: 'w.tgz' }));
    expect([error.path, error.message]).toEqual(['workdir', expect.stringContaining(message)]);
    expect(readdirSync(folder, { recursive: true, encoding: 'utf8' }).sort()).toEqual(['job', 'job/.job.yaml', 'job/w.tgz']);
  });
});
