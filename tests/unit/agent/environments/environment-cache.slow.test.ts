import { randomBytes } from 'node:crypto';
import { globSync, readFileSync, rmSync, statSync, truncateSync, utimesSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { describe, expect, it, onTestFinished } from 'vitest';

import { failureOf } from '#agent/attempt/attempt-failure.ts';
import { Caches } from '#agent/bundle/caches.ts';
import { EnvironmentCache } from '#agent/environments/environment-cache.ts';
import { remoteArchive } from '#agent/environments/fetch-packs.ts';
import { FILE_TIME } from '#agent/sandbox/process-tree.ts';
import { MIB } from '#contract/primitives.ts';
import { type ArchiveSource, PACK_BYTES } from '#runtime/environments/archive.ts';
import { cacheKeyOf } from '#runtime/environments/cache-key.ts';
import { realHost } from '#runtime/host.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { describeTree, fileEntry, forgedArchive, packFiles, PREFIX, type TreeFiles } from '#tests/support/environments.ts';
import { serveFile } from '#tests/support/file-server.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

type Archive = ArchiveSource & { readonly id: string };

async function sceneOf(maxBytes = 100 * MIB) {
  const parent = await temporaryFolder('environments');
  const folder = path.join(parent, 'cache');
  let now = 1e12;
  const open = (): Promise<EnvironmentCache> => new EnvironmentCache({ folder, maxBytes, now: () => (now += 1000) }).open();
  let cache = await open();
  const use = <T>(archive: Archive, then: (root: string) => T | Promise<T>, tenant = 'a', signal?: AbortSignal): Promise<T> =>
    cache.with({ tenant, id: archive.id, archive, signal }, async (environment) => then(environment.folder));
  return {
    folder,
    use,
    pack: (files: TreeFiles) => packFiles(parent, files),
    treeOf: (archive: Archive, tenant?: string) => use(archive, (root) => describeTree(root), tenant),
    serve: (archive: Archive) => cache.with({ tenant: 'a', id: archive.id, archive, isOfServer: true }, async () => {}),
    restart: async () => void (cache = await open()),
    bytes: () => cache.bytes(),
    cached: () => cache.vitals().environments ?? [],
    stored: () => globSync('*/files/*', { cwd: folder }).map((name) => path.join(folder, name)),
  };
}

/** Fails once `bytes` of the archive have been read. */
function breaking(archive: Archive, bytes: number, attempt?: AbortController): Archive {
  let left = bytes;
  const read: Archive['read'] = (start, end, take) =>
    archive.read(start, end, (chunk) => {
      if ((left -= chunk.length) >= 0) return take(chunk);
      attempt?.abort();
      throw new Error('stopped');
    });
  return { ...archive, read };
}

const packages = (count: number): TreeFiles =>
  Object.fromEntries(Array.from({ length: count }, (_, n) => [`lib/${10 + n}/data`, randomBytes(MIB)]));
const keysOf = (...archives: Archive[]): string[] => archives.map(({ id }) => cacheKeyOf('a', id)).sort();

describe('the cache of environments', { timeout: 60_000 }, () => {
  it('keeps to the disk limit of all caches, and is emptied except for what is in use', async () => {
    const { folder, pack, stored } = await sceneOf();
    const caches = new Caches({ readDisk: async () => ({ free: 1e12, total: 1e12 }), now: Date.now, isBusy: () => false });
    const cache = caches.add(
      'environments',
      await new EnvironmentCache({ folder, maxBytes: 1e9, now: Date.now, admit: caches.admit }).open(),
    );
    const use = (archive: Archive, then = (): Promise<void> => Promise.resolve()) =>
      cache.with({ tenant: 'a', id: archive.id, archive }, then);
    const [first, second, large] = [await pack(packages(2)), await pack(packages(2)), await pack(packages(4))];
    caches.limitBytes = 3 * MIB;
    await use(first);
    await use(second, () => caches.empty());
    await expect(use(large)).rejects.toThrow('limits the disk space to 3 MiB');
    expect(cache.vitals().environments).toEqual(keysOf(second));
    await caches.empty();
    expect([await caches.bytes(), stored()]).toEqual([0, []]);
  });

  it('does not keep a stopped attempt waiting for the download of another', async () => {
    const { pack, use, treeOf } = await sceneOf();
    const [first, stopped, last] = [await pack({ a: '1' }), await pack({ b: '2' }), await pack({ c: '3' })];
    const [reading, network, stop] = [Promise.withResolvers<void>(), Promise.withResolvers<void>(), new AbortController()];
    const read: Archive['read'] = async (...range) => {
      reading.resolve();
      await network.promise;
      return first.read(...range);
    };
    const downloading = treeOf({ ...first, read });
    await reading.promise;
    const [waiting, following] = [use(stopped, () => 'ran', 'a', stop.signal), treeOf(last)];
    stop.abort(new Error('cancelled'));
    await expect(waiting).rejects.toThrow('cancelled');
    expect([stopped.sent, last.sent]).toEqual([0, 0]);
    network.resolve();
    expect((await Promise.all([downloading, following])).flatMap((tree) => Object.keys(tree))).toEqual(['a', 'c']);
  });

  it('installs the packed tree with fixed modes and times, from one download for all who ask at once', async () => {
    const scene = await sceneOf();
    const large = randomBytes(2 * PACK_BYTES + 5);
    const files = {
      'bin/tool': '#!',
      'bin/out': '-> /etc/passwd',
      'lib/A': large,
      'lib/a': large,
      'lib/empty': '',
      'lib/z': 'z',
      share: null,
    };
    const archive = await scene.pack(files);
    const trees = await Promise.all(Array.from({ length: 10 }, () => scene.treeOf(archive)));
    for (const tree of trees) expect(tree).toEqual(describeTree(archive.folder));
    expect([archive.sent, scene.stored().length, scene.cached()]).toEqual([archive.size, 3, keysOf(archive)]);
    const stats = await scene.use(archive, (root) =>
      ['bin', 'bin/tool', 'lib/a', 'lib/empty'].map((name) => statSync(path.join(root, name))),
    );
    expect(stats.map(({ mode, mtimeMs }) => [mode & 0o7777, mtimeMs])).toEqual(
      [0o755, 0o755, 0o644, 0o644].map((mode) => [mode, FILE_TIME * 1000]),
    );
  });

  it('stores equal contents twice if only one of the files is executable', async () => {
    const scene = await sceneOf();
    const archive = forgedArchive([PREFIX, fileEntry('a', 'x'), { ...fileEntry('b', 'x'), executable: true }], [Buffer.from('x')]);
    expect(await scene.treeOf(archive)).toEqual({ a: sha256Hex(Buffer.from('x')), b: `${sha256Hex(Buffer.from('x'))} x` });
  });

  it('downloads only the packs of the files that changed', async () => {
    const scene = await sceneOf();
    const files = packages(12);
    await scene.treeOf(await scene.pack(files));
    const changed = await scene.pack({ ...files, 'lib/14/added': 'new', 'lib/21/data': 'shorter' });
    expect(await scene.treeOf(changed)).toEqual(describeTree(changed.folder));
    expect(changed.sent).toBeLessThan(2 * PACK_BYTES);
  });

  it('takes no file of the previous environment that was damaged without a new size or time', async () => {
    const scene = await sceneOf();
    const file = await scene.use(await scene.pack({ shared: 'right' }), (root) => path.join(root, 'shared'));
    const { mtime } = statSync(file);
    writeFileSync(file, 'wrong');
    utimesSync(file, mtime, mtime);
    const next = await scene.pack({ shared: 'right', added: 'new' });
    expect(await scene.treeOf(next)).toEqual(describeTree(next.folder));
  });

  it('gives no tenant a file of another one for its hash, or an environment for its id', async () => {
    const scene = await sceneOf();
    const secret = await scene.pack({ key: 'secret' });
    await scene.treeOf(secret);
    const guess = forgedArchive([PREFIX, fileEntry('key', 'secret')], [Buffer.from('guess!')]);
    expect(guess.id).toBe(secret.id);
    const error: unknown = await scene.treeOf(guess, 'b').catch((thrown: unknown) => thrown);
    expect(failureOf(error)).toEqual({
      reason: expect.stringMatching(/^the environment is invalid: "key": its contents do not match their SHA-256\. Fix: delete it /),
      fault: 'program',
    });
    expect([scene.cached(), scene.stored().length, globSync('*/trees/*', { cwd: scene.folder }).length]).toEqual([keysOf(secret), 1, 1]);
    expect(await scene.treeOf(secret, 'b')).toEqual(describeTree(secret.folder));
  });

  it('evicts the least recently used environment with its files, and counts shared files once', async () => {
    const scene = await sceneOf(5.5 * MIB);
    const shared = packages(3);
    const [a, b, c] = await Promise.all(['a', 'b', 'c'].map((name) => scene.pack({ ...shared, [name]: randomBytes(MIB) })));
    for (const archive of [a, b, a]) await scene.treeOf(archive);
    expect(scene.cached()).toEqual(keysOf(a, b));
    await scene.restart();
    await scene.treeOf(c);
    expect([scene.cached(), scene.stored().length]).toEqual([keysOf(a, c), 5]);
    await scene.treeOf(await scene.pack(packages(5)), 'b');
    expect([scene.cached().length, scene.stored().length]).toEqual([1, 5]);
  });

  it('keeps the environment of a model server beyond its size, also after a restart', async () => {
    const scene = await sceneOf(3.5 * MIB);
    const [first, second, large] = await Promise.all([2, 2, 4].map((count) => scene.pack(packages(count))));
    await scene.serve(large);
    await scene.restart();
    for (const archive of [first, second]) await scene.treeOf(archive);
    expect(scene.cached()).toEqual(keysOf(second, large));
    await scene.serve(breaking(large, MIB));
    expect(scene.cached()).toEqual(keysOf(second, large));
  });

  it('refuses an environment that does not fit, as a fault of the machine, and evicts none that is in use', async () => {
    const scene = await sceneOf(3.5 * MIB);
    const [first, second, large] = await Promise.all([2, 2, 4].map((count) => scene.pack(packages(count))));
    const failure = (archive: Archive) => scene.treeOf(archive).then(() => null, failureOf);
    await scene.use(first, async (root) => {
      expect(await failure(large)).toEqual({
        reason:
          "the environment needs 4.03 MiB, and this machine's cache has 3.5 MiB: give the agent more with --environments-disk, or use a smaller environment",
        fault: 'machine',
      });
      expect(await failure(second)).toEqual({
        reason: expect.stringMatching(/too full.*2 MiB more.*running jobs/) as string,
        fault: 'machine',
      });
      expect([describeTree(root), scene.cached()]).toEqual([describeTree(first.folder), keysOf(first)]);
    });
    expect([await failure(second), scene.cached()]).toEqual([null, keysOf(second)]);
  });

  it('continues an interrupted download, for a waiting attempt and after a restart', async () => {
    const scene = await sceneOf();
    const archive = await scene.pack(packages(12));
    await expect(scene.treeOf(breaking(archive, 5 * MIB))).rejects.toThrow('stopped');
    await scene.restart();
    const [stopped, waiting] = await Promise.allSettled([scene.treeOf(breaking(archive, 5 * MIB)), scene.treeOf(archive)]);
    expect([stopped.status, waiting]).toEqual(['rejected', { status: 'fulfilled', value: describeTree(archive.folder) }]);
    expect(archive.sent).toBeLessThan(archive.size + 2 * PACK_BYTES);
    expect(globSync('*/trees/*', { cwd: scene.folder })).toHaveLength(1);
  });

  it.each(['kept', 'deleted'])('continues the tree of stopped attempts instead of linking a new one (%s)', async (cache) => {
    const scene = await sceneOf();
    const archive = await scene.pack({ a: 'shifts the files across packs', ...packages(20) });
    const trees = new Set<string>();
    for (const attempt of [new AbortController(), new AbortController()]) {
      await expect(scene.use(breaking(archive, 9 * MIB, attempt), String, 'a', attempt.signal)).rejects.toThrow('stopped');
      for (const tree of globSync(`${scene.folder}/*/trees/*/root`)) trees.add(tree);
    }
    if (cache === 'deleted') rmSync(scene.folder, { recursive: true });
    expect(await scene.treeOf(archive)).toEqual(describeTree(archive.folder));
    expect(trees.add(await scene.use(archive, String)).size).toBe(cache === 'kept' ? 1 : 2);
    const counted = await scene.bytes();
    await scene.restart();
    expect(await scene.bytes()).toBe(counted);
  });

  it('shares the files that another environment has stored since an attempt was stopped', async () => {
    const [scene, files, attempt] = [await sceneOf(), packages(20), new AbortController()];
    const [stopped, other] = [await scene.pack(files), await scene.pack({ ...files, z: 'other' })];
    await expect(scene.use(breaking(stopped, 9 * MIB, attempt), String, 'a', attempt.signal)).rejects.toThrow('stopped');
    const inodes = (root: string) => Object.keys(files).map((name) => statSync(path.join(root, name)).ino);
    const stored = await scene.use(other, inodes);
    expect(await scene.use(stopped, inodes)).toEqual(stored);
  });

  it('never uses a continued tree that has lost a file', async () => {
    const [scene, attempt] = [await sceneOf(), new AbortController()];
    const archive = await scene.pack({ a: 'is deleted', ...packages(20) });
    await expect(scene.use(breaking(archive, 9 * MIB, attempt), String, 'a', attempt.signal)).rejects.toThrow('stopped');
    rmSync(globSync(`${scene.folder}/*/trees/*/root/a`).join());
    await expect(scene.treeOf(archive)).rejects.toThrow('/root/a was changed or removed');
    expect(await scene.treeOf(archive)).toEqual(describeTree(archive.folder));
  });

  it('verifies its files after a restart, and downloads only the damaged ones', async () => {
    const scene = await sceneOf();
    const archive = await scene.pack(packages(8));
    const root = await scene.use(archive, (folder) => folder);
    truncateSync(path.join(root, 'lib/10/data'));
    writeFileSync(path.join(root, 'lib/11/data'), Buffer.alloc(MIB));
    writeFileSync(path.join(root, 'added'), '');
    await scene.restart();
    archive.sent = 0;
    expect(await scene.treeOf(archive)).toEqual(describeTree(archive.folder));
    expect(archive.sent).toBeLessThan(PACK_BYTES + 10_000);
  });

  it('installs an environment again after the owner has deleted the cache', async () => {
    const scene = await sceneOf(3.5 * MIB);
    const archive = await scene.pack(packages(3));
    await scene.treeOf(archive);
    rmSync(scene.folder, { recursive: true });
    expect(await scene.treeOf(archive)).toEqual(describeTree(archive.folder));
  });

  it('creates more equal files than an inode can have names', async () => {
    const scene = await sceneOf();
    const archive = forgedArchive(
      [PREFIX, ...Array.from({ length: 65_100 }, (_, n) => fileEntry(String(100_000 + n), 'x'))],
      [Buffer.from('x')],
    );
    expect(await scene.use(archive, (root) => readFileSync(path.join(root, '165099'), 'utf8'))).toBe('x');
  });

  it('reads ranges over HTTP, resumes broken ones, and does not retry a damaged pack', async () => {
    const scene = await sceneOf();
    const { bytes, id, folder } = await scene.pack(packages(5));
    const server = await serveFile(bytes);
    onTestFinished(() => server.close());
    const { scheduler } = realHost();
    const transfer = {
      gridUrl: server.url,
      signal: new AbortController().signal,
      after: (ms: number, run: () => void) => scheduler.after(ms, run),
      random: () => 0,
    };
    const body = { sha256: sha256Hex(bytes), size: bytes.length, get: { method: 'GET' as const, url: '/archive', headers: {} } };
    const archive = { ...remoteArchive(body, transfer), id };
    server.cutAfter = 3 * MIB;
    expect(await scene.treeOf(archive)).toEqual(describeTree(folder));
    server.cutAfter = undefined;
    server.file = Buffer.from(bytes).fill(0, MIB, MIB + 8);
    const before = server.requests.length;
    await expect(scene.treeOf(archive, 'b')).rejects.toThrow(/"lib\/1.\/data": its contents do not match/);
    expect(server.requests.length - before).toBe(3);
  });
});
