import { joinCluster } from '#tests/support/take-partitions.ts';
import { describe, expect, it } from 'vitest';

import { object, type OpenStore, Scene } from './store-scene.ts';

const NOW = 1_000_000;

/** Sweeps the objects that were not needed since NOW, and returns their hashes. */
async function swept({ store }: Scene, among?: readonly string[]): Promise<string[]> {
  const removed: string[] = [];
  const gone = await store.sweepObjects({ before: NOW, among: among ?? (await store.findUnwanted(NOW, 100)) }, async (objects) => {
    removed.push(...objects.map((o) => o.sha256));
  });
  expect(gone.map((o) => o.sha256)).toEqual(removed);
  return removed.sort();
}

const hash = (name: string): string => object(name).sha256;

export function storeObjectsContract(open: OpenStore): void {
  describe('objects', () => {
    it('lists the recorded objects in pages, and names the users of those that are referenced', async () => {
      const scene = await Scene.open(open);
      const { store } = scene;
      const all = ['in', 'file', 'unused'].map((name) => object(name)).toSorted((a, b) => (a.sha256 < b.sha256 ? -1 : 1));
      await store.recordObjects(all, 1);
      expect(await store.recordedObjects('', 2)).toEqual(all.slice(0, 2));
      expect(await store.recordedObjects(all[1]?.sha256 ?? '', 2)).toEqual(all.slice(2));
      await store.saveFile({ id: 'f', tenant: 'acme', purpose: 'batch', filename: 'f', ...object('file'), createdAt: 1 });
      const { id } = await scene.queuedJob({ shards: { inputs: [object('in'), object('in'), object('file')] } });
      const users = await store.objectUsers(all.map(({ sha256 }) => sha256));
      expect(Object.fromEntries(users)).toEqual({ [hash('in')]: [`job ${id}`], [hash('file')]: ['file f', `job ${id}`] });
    });

    it('records each owner of an object, and deletes the owners with it', async () => {
      const scene = await Scene.open(open);
      const { store } = scene;
      await store.grantObjects('ours', [object('a'), object('b'), object('a')], 1);
      await store.grantObjects('theirs', [object('b')], NOW);
      await store.grantObjects('theirs', [object('b')], 1);
      await store.grantObjects('theirs', [], 1);
      const all = ['a', 'b', 'c'].map(hash);
      expect(await store.ownedObjects('ours', all)).toEqual(new Set([hash('a'), hash('b')]));
      expect(await store.ownedObjects('theirs', all)).toEqual(new Set([hash('b')]));
      expect(await store.ownedObjects('theirs', [])).toEqual(new Set());
      expect(await store.objectsWithRows([hash('a'), hash('unknown')])).toEqual(new Set([hash('a')]));
      expect(await swept(scene)).toEqual([hash('a')]);
      expect(await store.ownedObjects('ours', all)).toEqual(new Set([hash('b')]));
    });

    it('have a chunk list for each owner, which stays until one sweep after its object', async () => {
      const scene = await Scene.open(open);
      const { store } = scene;
      const row = (owner: string, name: string) => ({ owner, object: object(name), list: object(`${owner} ${name}`) });
      const [a, b, c, theirs] = [row('ours', 'a'), row('ours', 'b'), row('ours', 'c'), row('theirs', 'a')];
      await store.recordObjects([a.object, b.object], NOW);
      await store.recordObjects([c.object, a.list, b.list, c.list, theirs.list], 1);
      await store.saveChunkList(a, [1, 2, 2 ** 47], 1);
      await store.saveChunkList({ ...a, list: object('later') }, [9], 2);
      await store.saveChunkList(b, [2, 3], 2);
      await store.saveChunkList(c, [2, 4], 3);
      await store.saveChunkList(theirs, [1, 2, 5], 4);
      await store.saveChunkList(row('ours', 'unrecorded'), [1], 5);
      expect(await store.chunkListsOf('ours', ['a', 'unrecorded'].map(hash))).toEqual(new Map([[hash('a'), a.list]]));
      expect(await store.chunkListsOf('theirs', ['a', 'b'].map(hash))).toEqual(new Map([[hash('a'), theirs.list]]));
      expect(await store.similarObjects('ours', [2, 2 ** 47], 2)).toEqual([a, c]);
      expect(await store.similarObjects('ours', [5, 9], 2)).toEqual([]);
      expect(await swept(scene)).toEqual([hash('c')]);
      expect(await store.similarObjects('ours', [4], 2)).toEqual([]);
      expect(await swept(scene)).toEqual([c.list.sha256]);
    });

    it('are swept after they were unused for long', async () => {
      const scene = await Scene.open(open);
      const { store } = scene;
      await store.recordObjects([object('b', 2 ** 33), object('a', 5), object('a', 5)], 1);
      await store.recordObjects([object('c', 7)], NOW);
      await store.recordObjects([], 1);
      expect(await store.unwantedObjects(NOW)).toEqual({ objects: 2, bytes: 2 ** 33 + 5 });
      expect(await swept(scene)).toEqual([hash('a'), hash('b')]);
      expect(await store.unwantedObjects(NOW)).toEqual({ objects: 0, bytes: 0 });
      expect(await swept(scene)).toEqual([]);
      expect(await store.adoptObjects([object('a', 5), object('c', 7)], 3)).toBe(1);
    });

    it("stay when they are needed again, even if another caller's clock is behind", async () => {
      const scene = await Scene.open(open);
      await scene.store.recordObjects([object('a')], 1);
      await scene.store.recordObjects([object('a')], NOW);
      await scene.store.recordObjects([object('a')], 2);
      expect(await swept(scene)).toEqual([]);
    });

    it('are swept in batches, and only those that are named', async () => {
      const scene = await Scene.open(open);
      await scene.store.recordObjects(['a', 'b', 'c', 'd'].map((name) => object(name)), 1); // prettier-ignore
      const some = await scene.store.findUnwanted(NOW, 3);
      expect(some).toHaveLength(3);
      expect(await swept(scene, [...some.slice(1), hash('never seen')])).toEqual(some.slice(1).toSorted());
      expect(await swept(scene)).toHaveLength(2);
    });

    it('stay if they were needed or referenced after they were found unused', async () => {
      const scene = await Scene.open(open);
      const { store } = scene;
      await store.recordObjects(['again', 'file', 'in', 'nobody’s'].map((name) => object(name)), 1); // prettier-ignore
      const found = await store.findUnwanted(NOW, 100);
      expect(found.toSorted()).toEqual(['again', 'file', 'in', 'nobody’s'].map(hash).toSorted());
      await store.recordObjects([object('again')], NOW);
      await store.saveFile({ id: 'f', tenant: 'acme', purpose: 'batch', filename: 'f', ...object('file'), createdAt: 1 });
      await scene.queuedJob({ shards: { inputs: [object('in')] } });
      expect(await swept(scene, found)).toEqual([hash('nobody’s')]);
    });

    it('take the records of what was read from a bucket with them', async () => {
      const scene = await Scene.open(open);
      const { store } = scene;
      const place = { tenant: 'acme', endpoint: 'https://s3.test', bucket: 'data' };
      const old = { key: 'old', etag: '"1"', version: null, size: 2 ** 40, sha256: hash('file'), object: hash('old'), offset: 2 ** 33 };
      const kept = { ...old, key: 'kept "é"', etag: '"2"', version: 'v', object: hash('kept') };
      await store.recordObjects([object('old')], 1);
      await store.saveBucketReads(place, [old, { ...old, key: kept.key }]);
      await store.saveBucketReads(place, [kept]);
      expect(await store.findBucketReads(place, ['old'])).toEqual([old]);
      expect(await store.findBucketReads({ ...place, tenant: 'other' }, ['old'])).toEqual([]);
      expect(await swept(scene)).toEqual([hash('old')]);
      expect(await store.findBucketReads(place, ['old', kept.key])).toEqual([kept]);
    });

    it('all stay if their bytes cannot be deleted', async () => {
      const scene = await Scene.open(open);
      await scene.store.recordObjects([object('a'), object('b')], 1);
      const failing = scene.store.sweepObjects({ before: NOW, among: [hash('a'), hash('b')] }, () =>
        Promise.reject(new Error('the disk is gone')),
      );
      await expect(failing).rejects.toThrow('the disk is gone');
      expect(await swept(scene)).toEqual([hash('a'), hash('b')]);
    });

    it('stay while a job, a counted vote, a checkpoint of an open job, a model or a file refers to them', async () => {
      const scene = await Scene.open(open);
      const { store } = scene;
      const names = [
        'm',
        'mm',
        'in',
        'table',
        'uploaded',
        'inline',
        'refused',
        'kept',
        'model',
        'chunks',
        'adapter',
        'adapter’s chunks',
        'file',
        'nobody’s',
      ];
      await store.recordObjects(names.map((name) => object(name)), 1); // prettier-ignore
      const job = await scene.runningJob({
        shards: { inputs: [object('in')] },
        merge: { module: object('mm') },
        args: [`--table=${hash('table')}.csv`],
        quorum: 2,
      });
      const voted = await scene.lease('a');
      await scene.one(scene.vote(voted, 'none', { output: object('uploaded'), bytes: null }));
      const inline = await scene.lease('b');
      await scene.one(scene.vote(inline, 'another', { output: object('inline') }));
      await scene.one(scene.refuse(await scene.lease('c'), 'bad', { output: object('refused'), bytes: null }));
      const checkpoint = { job: job.id, index: 0, device: 'd', fence: { epoch: 1, seq: 1 }, object: object('kept'), steps: 1, at: 1 };
      await store.saveCheckpoint(checkpoint, scene.epoch());
      const header = { version: 3, tensors: 1 } as never;
      const model = { ...object('model'), chunks: hash('chunks'), header, contextSize: 4_096, source: 'here', createdAt: 1 };
      await store.storeModel({ name: 'tiny', ...model, adapter: null });
      const adapter = { ...object('adapter'), chunks: hash('adapter’s chunks'), scale: 1 };
      const projector = { ...object('projector'), chunks: hash('projector’s chunks') };
      await store.recordObjects([object('projector'), object('projector’s chunks')], 1);
      await store.storeModel({ name: 'taught', ...model, adapter, projector });
      await store.saveFile({ id: 'f', tenant: 'acme', purpose: 'batch', filename: 'f', ...object('file'), createdAt: 1 });
      expect(await swept(scene)).toEqual([hash('inline'), hash('refused'), hash('nobody’s')].sort());

      expect(await store.pruneCheckpoints(true)).toBe(0);
      expect(await scene.move(['running'], 'cancelled')).toBe(true);
      expect(await store.pruneCheckpoints(true)).toBe(1);
      expect(await swept(scene)).toEqual([hash('kept')]);
      expect(await store.pruneCheckpoints(false)).toBe(1);
      expect(await store.checkpointsOf(job.id, 0)).toEqual([]);
      expect(await store.pruneCheckpoints(false)).toBe(0);
      await store.removeStoredModel('tiny');
      await store.deleteFile('f');
      expect(await swept(scene)).toEqual([hash('file')]);
      await store.removeStoredModel('taught');
      expect(await swept(scene)).toEqual(
        ['chunks', 'model', 'adapter', 'adapter’s chunks', 'projector', 'projector’s chunks'].map(hash).sort(),
      );
    });

    it('include the last checkpoint of a session that has ended without a result', async () => {
      const scene = await Scene.open(open);
      const { id } = await scene.runningJob({
        kind: 'process',
        module: undefined,
        args: [],
        run: ['true'],
        publish: [80],
        quorum: 1,
        shards: { count: 1 },
      });
      await scene.store.recordObjects([object('saved')], 1);
      const saved = { job: id, index: 0, device: 'dev-a', fence: { epoch: 1, seq: 1 }, object: object('saved'), steps: 1, at: 1 };
      await scene.store.saveCheckpoint(saved, scene.epoch(id));
      await scene.move(['running'], 'cancelled');
      expect([await scene.store.pruneCheckpoints(false), await swept(scene)]).toEqual([0, []]);
    });

    it('include the workspace of an ended session, but no replaced part', async () => {
      const scene = await Scene.open(open);
      const project = { id: 'a'.repeat(32) };
      const command = {
        kind: 'process',
        module: undefined,
        args: [],
        run: ['true'],
        publish: [80],
        quorum: 1,
        shards: { count: 1 },
      } as const;
      const { id, tenant } = await scene.runningJob({ ...command, project });
      await scene.store.recordObjects(
        ['list', 'replaced', 'part'].map((name) => object(name)),
        1,
      );
      const saved = { job: id, index: 0, device: 'dev-a', fence: { epoch: 1, seq: 1 }, object: object('list'), at: 1 };
      await scene.store.saveCheckpoint({ ...saved, steps: 1, parts: [object('replaced')] }, scene.epoch(id));
      await scene.store.saveCheckpoint({ ...saved, steps: 2, parts: [object('part')] }, scene.epoch(id));
      await scene.move(['running'], 'cancelled');
      expect(await scene.store.checkpointsOf(id, 0)).toEqual([{ ...saved, steps: 2, parts: [object('part')] }]);
      expect([await scene.store.pruneCheckpoints(false), await swept(scene)]).toEqual([0, [hash('replaced')]]);
      expect((await scene.store.measureStorage(tenant, 1)).kinds.outputs).toBe(object('list').size + object('part').size);
      const listed = async (wanted: string) => (await scene.store.listJobs({ tenant: null, limit: 9, project: wanted }, 1)).length;
      // The first list stores the job's outline, which the others read.
      expect([await listed(project.id), await listed(project.id), await listed('b'.repeat(32))]).toEqual([1, 1, 0]);
    });

    it('that are needed during their sweep make the caller wait and then see that they are gone', async () => {
      const { store } = await Scene.open(open);
      await store.recordObjects([object('a')], 1);
      const bytes = new Set([hash('a')]);
      let wanted: Promise<boolean> = Promise.resolve(true);
      const among = [hash('a')];
      await store.sweepObjects({ before: NOW, among }, async () => {
        // A client submits the same bytes right now: it writes the row first, and then checks the bytes.
        wanted = store.recordObjects([object('a')], NOW + 1).then(() => bytes.has(hash('a')));
        // The client cannot check before the sweep ends. A second sweep skips the locked row and finds nothing.
        const other = await store.sweepObjects({ before: NOW + 2, among }, () => Promise.reject(new Error('it is locked')));
        expect(other).toEqual([]);
        bytes.delete(hash('a'));
      });
      expect(await wanted).toBe(false);
      // The row exists again with a recent time, so the bytes that the client uploads now are kept.
      expect(await store.adoptObjects([object('a')], 1)).toBe(0);
      expect(await store.unwantedObjects(NOW)).toEqual({ objects: 0, bytes: 0 });
    });

    it('with a single user are deleted on request or by the next sweep, unless they became shared', async () => {
      const scene = await Scene.open(open);
      const { store } = scene;
      const [own, shared, old] = [object('own', 5), object('shared'), object('old')];
      expect(await store.recordOwnObject(own)).toBe(true);
      expect(await store.recordOwnObject(own)).toBe(false);
      expect(await store.recordOwnObject(shared)).toBe(true);
      await store.recordObjects([shared, old], NOW);
      expect(await store.recordOwnObject(old)).toBe(false);
      const removed: string[] = [];
      const drop = (name: string) => store.dropOwnObject(hash(name), async () => removed.push(name));
      await expect(store.dropOwnObject(hash('own'), () => Promise.reject(new Error('the disk is gone')))).rejects.toThrow(
        'the disk is gone',
      );
      expect([await drop('shared'), await drop('old'), await drop('never seen'), await drop('own'), await drop('own')]).toEqual([
        false,
        false,
        false,
        true,
        false,
      ]);
      expect(removed).toEqual(['own']);
      expect(await store.recordOwnObject(own)).toBe(true);
      expect(await swept(scene)).toEqual([hash('own')]);
    });

    it('are swept by one coordinator at a time, when it is due', async () => {
      const { store, cluster } = await Scene.open(open);
      for (const id of ['one', 'two']) await joinCluster(cluster, id);
      const now = { at: 100, until: 200, early: false };
      const both = await Promise.all([store.takeSweep('one', now), store.takeSweep('two', now)]);
      expect(both.toSorted((a, b) => Number(a) - Number(b))).toEqual([false, true]);
      const [holder, other] = both[0] ? ['one', 'two'] : ['two', 'one'];
      expect(await store.takeSweep(other, { at: 150, until: 250, early: true })).toBe(false);
      expect(await store.takeSweep(holder, { at: 150, until: 300, early: false })).toBe(true);
      await store.endSweep(other, 0);
      expect(await store.takeSweep(other, { at: 299, until: 400, early: true })).toBe(false);
      await store.endSweep(holder, 1_000);
      expect(await store.takeSweep(other, { at: 999, until: 1_100, early: false })).toBe(false);
      expect(await store.takeSweep(other, { at: 999, until: 1_100, early: true })).toBe(true);
      // The holder may be stuck, so its lease expires.
      expect(await store.takeSweep(holder, { at: 1_100, until: 1_200, early: false })).toBe(true);
    });

    it('are swept although a coordinator holds the sweep that is unknown, has left or has lost its lease', async () => {
      const { store, cluster } = await Scene.open(open);
      const now = { at: 100, until: 900, early: true };
      const leaving = await joinCluster(cluster, 'leaving');
      await joinCluster(cluster, 'lapsed', 0);
      expect([await store.takeSweep('unknown', now), await store.takeSweep('leaving', now)]).toEqual([true, true]);
      expect(await store.takeSweep('lapsed', now)).toBe(false);
      await cluster.leave(leaving);
      expect([await store.takeSweep('lapsed', now), await store.takeSweep('next', now)]).toEqual([true, true]);
    });
  });
}
