import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { constants, gzipSync, zstdCompressSync } from 'node:zlib';

import { describe, expect, it } from 'vitest';

import { openManifest, readHead } from '#runtime/environments/archive.ts';
import { EnvironmentError, type Manifest } from '#runtime/environments/manifest.ts';
import { packImage } from '#runtime/environments/pack-image.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { archiveOf, describeTree, PLATFORM, type TarEntry, tarOf, writeOciLayout } from '#tests/support/environments.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const file = (name: string, text = '', mode?: number): TarEntry => ({ path: name, text, ...(mode !== undefined && { mode }) });
const folder = (name: string): TarEntry => ({ path: `${name}/`, type: 'Directory' });
const link = (name: string, linkpath: string): TarEntry => ({ path: name, type: 'SymbolicLink', linkpath });
const hardLink = (name: string, linkpath: string): TarEntry => ({ path: name, type: 'Link', linkpath });
const hash = (text: string): string => sha256Hex(Buffer.from(text));

/** Also checks that nothing but the archive was written beside the layout. */
async function packed(write: (parent: string) => string): Promise<Manifest> {
  const parent = await temporaryFolder('image');
  const ociLayout = write(parent);
  const before = describeTree(parent);
  const output = path.join(await temporaryFolder('archive'), 'archive');
  try {
    const { id } = await packImage({ ociLayout, platform: PLATFORM, output });
    return openManifest(await readHead(archiveOf(readFileSync(output), id)), id);
  } catch (error) {
    expect([error instanceof EnvironmentError, readdirSync(path.dirname(output))], String(error)).toEqual([true, []]);
    throw error;
  } finally {
    expect(describeTree(parent)).toEqual(before);
  }
}

function treeOf({ entries }: Manifest): Record<string, string> {
  return Object.fromEntries(
    entries.map((entry) => {
      if (entry.type === 'file') return [entry.path, `${entry.sha256}${entry.executable ? ' x' : ''}`];
      return [entry.path, entry.type === 'link' ? `-> ${entry.target}` : 'folder'];
    }),
  );
}

async function flattened(...layers: (Buffer | TarEntry[])[]): Promise<Record<string, string>> {
  const archives = layers.map((layer) => (Array.isArray(layer) ? gzipSync(tarOf(layer)) : layer));
  return treeOf(await packed((parent) => writeOciLayout(parent, { layers: archives })));
}

describe('the layers of an image', () => {
  it('hide only what lower layers brought, wherever the whiteout stands', async () => {
    const lower = [file('gone/a'), file('opaque/old'), file('opaque/sub/old'), file('both', 'old'), file('kept')];
    const upper = [
      file('.wh.gone'),
      file('opaque/sub/new'),
      file('opaque/.wh..wh..opq'),
      file('both', 'new'),
      file('.wh.both'),
      file('none/.wh.x'),
    ];
    expect(await flattened(lower, upper)).toEqual({
      both: hash('new'),
      kept: hash(''),
      opaque: 'folder',
      'opaque/sub': 'folder',
      'opaque/sub/new': hash(''),
    });
  });

  it('replace an entry of another type, merge folders, and write through links', async () => {
    const lower = [file('a/x'), file('b'), file('usr/lib/one'), link('lib', '/usr/lib'), link('c', 'usr')];
    const upper = [file('a', 'file'), folder('b'), folder('usr'), file('lib/two'), folder('c')];
    expect(await flattened(lower, upper)).toEqual({
      a: hash('file'),
      b: 'folder',
      c: 'folder',
      lib: '-> /usr/lib',
      usr: 'folder',
      'usr/lib': 'folder',
      'usr/lib/one': hash(''),
      'usr/lib/two': hash(''),
    });
  });

  it('keep the old contents of a hard link, drop setuid, and leave out devices', async () => {
    const lower = [file('first', 'one', 0o4755), hardLink('twin', './first'), file('sda'), { path: 'pipe', type: 'FIFO' as const }];
    const upper = [file('first', 'two'), { path: 'sda', type: 'BlockDevice' as const, devmaj: 8, devmin: 0 }];
    expect(await flattened(lower, upper)).toEqual({ first: hash('two'), twin: `${hash('one')} x` });
  });

  it('have PAX names and GNU long names', async () => {
    const [pax, gnu] = ['é'.repeat(100), 'g'.repeat(200)];
    const longName: TarEntry = { path: '././@LongLink', type: 'NextFileHasLongPath', text: `${gnu}\0` };
    const longTarget: TarEntry = { path: '././@LongLink', type: 'NextFileHasLongLinkpath', text: `${pax}\0` };
    expect(await flattened([file(pax, 'x'), longTarget, longName, link('short', 'short')])).toEqual({
      [pax]: hash('x'),
      [gnu]: `-> ${pax}`,
    });
  });

  it('may be plain, lack the end mark, or consist of many zstd frames', async () => {
    const tar = tarOf([file('a', 'a'.repeat(300_000)), file('b', 'b')]);
    const skippable = Buffer.from('502a4d1802000000aabb', 'hex');
    const withChecksum = zstdCompressSync(tar.subarray(700), { params: { [constants.ZSTD_c_checksumFlag]: 1 } });
    const frames = Buffer.concat([skippable, zstdCompressSync(tar.subarray(0, 700)), skippable, withChecksum, skippable]);
    for (const layer of [tar, tar.subarray(0, -1024), tar.subarray(0, -1535), zstdCompressSync(tar), frames]) {
      expect(await flattened(layer, gzipSync(tarOf([])))).toEqual({ a: hash('a'.repeat(300_000)), b: hash('b') });
    }
  });

  it('may end inside the padding of a large file', async () => {
    const text = 'a'.repeat(1000);
    expect(await flattened(tarOf([file('a', text)]).subarray(0, 1512))).toEqual({ a: hash(text) });
  });

  it('reach nothing outside the image through links', async () => {
    const outside = await temporaryFolder('outside');
    writeFileSync(path.join(outside, 'keep'), 'mine');
    const layer = [
      link('out', outside),
      file('out/planted'),
      file('out/.wh.keep'),
      link('up', '../../..'),
      file('up/top'),
      file('/absolute'),
    ];
    expect(await flattened(layer)).toMatchObject({ [`${outside.slice(1)}/planted`]: hash(''), top: hash(''), absolute: hash('') });
    await expect(flattened([hardLink('twin', `${outside}/keep`)])).rejects.toThrow(/hard link to no file of the image/);
    expect(describeTree(outside)).toEqual({ keep: hash('mine') });
  });

  const whole = tarOf([file('a', 'a'.repeat(1000))]);
  it.each<[string, Buffer | TarEntry[], RegExp]>([
    ['..', [file('../planted')], /^layer 1 of the image: "\.\.\/planted": the path contains "\.\."/],
    ['a hard link with ..', [hardLink('twin', '../x')], /contains "\.\."/],
    ['a loop of links', [link('a', 'b'), link('b', 'a'), file('a/x')], /loop of symbolic links/],
    ['a file below a file', [file('a'), file('a/x')], /below a file/],
    ['a tree that links make too deep', [link('a', 'd/'.repeat(70)), file('a/x')], /more than 64 levels/],
    ['a file of 8 GiB in a small layer', [{ path: 'bomb', size: 2 ** 33 }], /expand to more than 1024 MiB, over 100 times/],
    ['a sparse file', [{ path: 'holes', type: 'SparseFile' }], /sparse file/],
    ['two compressions', gzipSync(gzipSync(whole, { level: 0 })), /compressed twice/],
    ['a tar archive that is cut off', whole.subarray(0, 1511), /cut off/],
    ['gzip data that is cut off', gzipSync(whole).subarray(0, -20), /damaged/],
    ['zstd data that is cut off', zstdCompressSync(whole).subarray(0, -1), /cut off/],
    ['other data', Buffer.alloc(2048, 'text'), /not a tar archive/],
  ])('are refused for %s', async (_, layer, message) => {
    await expect(flattened(layer)).rejects.toThrow(message);
  });
});

describe('an OCI layout', () => {
  const foreign = { layers: [], architecture: 's390x' };

  it('gives the image of the platform, with its settings', async () => {
    const config = { Env: ['A=b=c', 'bare'], Entrypoint: [''], Cmd: ['sh'], WorkingDir: 'app/', User: 'ignored' };
    const { description } = await packed((parent) => writeOciLayout(parent, foreign, { layers: [], config }));
    expect(description).toEqual({ layout: 'root', platform: PLATFORM, variables: { A: 'b=c' }, command: ['sh'], workdir: '/app' });
  });

  it('names its platforms if the wanted one is missing', async () => {
    await expect(packed((parent) => writeOciLayout(parent, foreign))).rejects.toThrow(
      /is for linux\/s390x, not for linux\/a..64: use an image/,
    );
  });

  it('is refused if a blob has other bytes, or if a digest is a path', async () => {
    const layer = tarOf([file('a')]);
    const changed = packed((parent) => {
      const layout = writeOciLayout(parent, { layers: [layer] });
      writeFileSync(path.join(layout, 'blobs/sha256', sha256Hex(layer)), tarOf([file('b')]));
      return layout;
    });
    await expect(changed).rejects.toThrow(/does not match its digest/);
    const escaping = packed((parent) => {
      mkdirSync(path.join(parent, 'oci'));
      writeFileSync(path.join(parent, 'oci/index.json'), JSON.stringify({ manifests: [{ digest: 'sha256:../../../x' }] }));
      return path.join(parent, 'oci');
    });
    await expect(escaping).rejects.toThrow(/index\.json of the image is malformed/);
  });
});
