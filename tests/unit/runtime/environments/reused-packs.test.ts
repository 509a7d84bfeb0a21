import { readFileSync, writeFileSync } from 'node:fs';

import { expect, it } from 'vitest';

import { EnvironmentCache } from '#agent/environments/environment-cache.ts';
import { HEADER_BYTES, INDEX_FIELDS, openManifest, PACK_BYTES, readHead } from '#runtime/environments/archive.ts';
import { groupsOf, packKey } from '#runtime/environments/reused-packs.ts';
import { writeArchive } from '#runtime/environments/write-archive.ts';
import { sortEntries } from '#runtime/files/file-set.ts';
import { archiveOf, describeTree, fileEntry, PREFIX } from '#tests/support/environments.ts';
import { seededBytes } from '#tests/support/seeded-bytes.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const FILES = { b: Buffer.from('small'), c: seededBytes(2 * PACK_BYTES + 5), d: Buffer.alloc(PACK_BYTES), e: Buffer.from('last') };
const MORE = { a: Buffer.from('new'), ...FILES };

async function pack(files: Record<string, Buffer>, earlier?: string[]) {
  const output = `${await temporaryFolder('packs')}/archive`;
  const entries = sortEntries(Object.entries(files).map(([name, bytes]) => fileEntry(name, bytes)));
  const read: string[] = [];
  function contentsOf({ path }) {
    read.push(path);
    return [files[path]];
  }
  const { id } = await writeArchive({ description: PREFIX, entries }, contentsOf, { output, earlier, lock: 'lock é' });
  return { archive: archiveOf(readFileSync(output), id), output, read, entries };
}

it('a build reads only the files near a change, and gives the archive of a clean build', async () => {
  const added = await pack(MORE, [(await pack(FILES, [])).output, '/absent']);
  expect(added.read).toEqual(['a', 'b']);
  expect(added.archive.bytes.equals((await pack(MORE, [])).archive.bytes)).toBe(true);
});

it('a damaged pack of an earlier archive is compressed again', async () => {
  const { archive, output } = await pack(FILES, []);
  const damaged = Buffer.from(archive.bytes);
  damaged[(await readHead(archive)).packOffsets[2] + 100] ^= 1;
  writeFileSync(output, damaged);
  const again = await pack(FILES, [output]);
  expect([again.read, again.archive.bytes.equals(archive.bytes)]).toEqual([['c'], true]);
});

it('a file that no longer has its cached hash does not become a pack', async () => {
  const { entries, output } = await pack({ b: FILES.b }, []);
  const packing = writeArchive({ description: PREFIX, entries }, () => [Buffer.from('SMALL')], { output, earlier: ['/absent'] });
  await expect(packing).rejects.toThrow(/changed while it was packed/);
});

it('an agent installs it, and downloads only the pack with the new file', async () => {
  const cache = await new EnvironmentCache({ folder: await temporaryFolder('cache'), maxBytes: 1e9, now: Date.now }).open();
  const versions = [await pack(FILES, []), await pack({ ...FILES, f: Buffer.from('new') }, [])];
  for (const { archive, entries } of versions) {
    const wanted = { tenant: 'a', id: archive.id, archive, signal: new AbortController().signal };
    const tree = await cache.with(wanted, async ({ folder }) => describeTree(folder));
    expect(tree).toEqual(Object.fromEntries(entries.map(({ path, sha256 }) => [path, sha256])));
  }
  expect(versions[1].archive.sent).toBeLessThan(2_000);
});

it('an agent installs a stored archive of format 1', async () => {
  const cache = await new EnvironmentCache({ folder: await temporaryFolder('cache'), maxBytes: 1e9, now: Date.now }).open();
  const { archive, entries } = await pack(FILES);
  expect((await readHead(archive)).format).toBe(1);
  const wanted = { tenant: 'a', id: archive.id, archive, signal: new AbortController().signal };
  const tree = await cache.with(wanted, async ({ folder }) => describeTree(folder));
  expect(tree).toEqual(Object.fromEntries(entries.map(({ path, sha256 }) => [path, sha256])));
});

it.each([0, 4, 6, PACK_BYTES + 1])('is refused if its index gives a pack of 5 bytes the size %i', async (size) => {
  const { archive } = await pack({ b: FILES.b }, []);
  archive.bytes.writeUInt32LE(size, HEADER_BYTES + (await readHead(archive)).compressedManifest.length + INDEX_FIELDS.size);
  await expect(readHead(archive).then((head) => openManifest(head, archive.id))).rejects.toThrow(/damaged/);
});

it('removing a run of files anywhere changes few groups', () => {
  const files = Array.from(seededBytes(5_000), (byte, n) => ({ ...fileEntry(`${n}`, `${n}`), size: 1 + 3 * byte ** 2 }));
  const keysOf = (list) => new Set(Array.from(groupsOf(list), (group) => packKey(group, 0)));
  const before = keysOf(files);
  expect([...groupsOf(files)].flat()).toEqual(files);
  expect(before.size).toBeGreaterThan(150);
  for (let at = 0; at < files.length; at += 250) expect(keysOf(files.toSpliced(at, 20)).difference(before).size).toBeLessThan(20);
});
