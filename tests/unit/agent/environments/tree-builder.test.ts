import fs from 'node:fs';
import path from 'node:path';

import { describe, expect, it, vi } from 'vitest';

import { TreeBuilder } from '#agent/environments/tree-builder.ts';
import { PACK_BYTES, readHead } from '#runtime/environments/archive.ts';
import { describeTree, fileEntry, forgedArchive, PREFIX } from '#tests/support/environments.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

/** A builder that waits for the packs of one file. `written` lists the files of its store and its tree. */
async function builderOf(...packs: Buffer[]) {
  const folder = await temporaryFolder('tree');
  const [store, root, partial] = ['store', 'root', 'partial'].map((name) => path.join(folder, name));
  for (const each of [store, partial]) fs.mkdirSync(each);
  const archive = forgedArchive([PREFIX, fileEntry('a', Buffer.concat(packs))], packs);
  const builder = new TreeBuilder();
  builder.plan(await readHead(archive), archive.id);
  builder.linkStored({ store, root, partial });
  builder.neededPacks();
  return { builder, store, written: () => Object.keys({ ...describeTree(store), ...describeTree(root) }) };
}

describe('a file of an environment', () => {
  const [first, last] = [Buffer.alloc(PACK_BYTES), Buffer.from('x')];

  it('is not created from wrong contents in one pack', async () => {
    const { builder, written } = await builderOf(last);
    expect(() => builder.unpack(0, Buffer.from('y'))).toThrow(/do not match their SHA-256/);
    expect(written()).toEqual([]);
  });

  it('is not created from wrong contents in several packs', async () => {
    const { builder, written } = await builderOf(first, last);
    builder.unpack(0, first);
    expect(() => builder.unpack(1, Buffer.from('y'))).toThrow(/do not match their SHA-256/);
    expect(written()).toEqual([]);
  });

  it('is not completed by a later pack after a write has failed', async () => {
    const { builder, written } = await builderOf(first, last);
    using write = vi.spyOn(fs, 'writeFileSync');
    write.mockThrowOnce(new Error('no space left on device'));
    expect(() => builder.unpack(0, first)).toThrow(/no space/);
    expect(() => builder.unpack(1, last)).toThrow(/earlier pack/);
    expect(written()).toEqual([]);
  });

  it('replaces a damaged file of the store', async () => {
    const { builder, store } = await builderOf(last);
    const { sha256 } = fileEntry('a', last);
    fs.writeFileSync(path.join(store, sha256), 'damaged');
    builder.unpack(0, last);
    expect(describeTree(store)).toEqual({ [sha256]: sha256 });
  });
});
