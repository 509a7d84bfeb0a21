import { describe, expect, it } from 'vitest';

import { UPSTREAM_SIZE } from '#contract/inference/models.ts';

import { object, type OpenStore, Scene } from './store-scene.ts';

export function storeRecordsContract(open: OpenStore): void {
  describe('records', () => {
    it('stores models and usage idempotently', async () => {
      const { store } = await Scene.open(open);
      const model = { name: 'tiny', sha256: object('t').sha256, size: 2 ** 33, contextSize: 2_048 };
      const repeated = [model, model, { ...model, sha256: object('u').sha256 }];
      await Promise.all([store.recordModels(repeated, 5), store.recordModels(repeated.toReversed(), 5), store.recordModels([], 5)]);
      const usage = {
        id: 'gen-1',
        tenant: 'acme',
        apiKey: 'key-1',
        model: 'tiny',
        device: null,
        requests: 1,
        promptTokens: 1,
        completionTokens: 2,
        outcome: 'stop',
        at: 1,
      };
      await store.recordModels(repeated, 9);
      expect(await store.modelsFirstSeen([model, { name: 'none', sha256: model.sha256 }])).toEqual([5, 0]);
      await store.recordUsage([usage, { ...usage, id: 'gen-2' }]);
      await store.recordUsage([{ ...usage, promptTokens: 0 }, { ...usage, id: 'gen-3', apiKey: 'key-2', at: 7 }]); // prettier-ignore
      await store.recordUsage([]);
      const sum = { tenant: 'acme', apiKey: 'key-1', model: 'tiny', requests: 2, promptTokens: 2, completionTokens: 4 };
      const other = { ...sum, apiKey: 'key-2', requests: 1, promptTokens: 1, completionTokens: 2 };
      const all = { tenant: null, apiKey: null, from: 0, to: 100 };
      expect(await store.usageSums(all)).toEqual([sum, other]);
      expect(await store.usageSums({ ...all, apiKey: 'key-1', tenant: 'acme' })).toEqual([sum]);
      expect(await store.usageSums({ ...all, from: 7 })).toEqual([other]);
      expect(await store.usageSums({ ...all, to: 7 })).toEqual([sum]);
      expect(await store.usageSums({ ...all, tenant: 'nobody' })).toEqual([]);
      // Another coordinator continued the completion, and reported fewer or more tokens than the first.
      const more = { ...usage, completionTokens: 30, at: 50 };
      for (const again of [[more, { ...usage, completionTokens: 20 }], [usage]]) await store.recordUsage(again);
      expect(await store.usageSums({ ...all, apiKey: 'key-1', to: 7 })).toEqual([{ ...sum, completionTokens: 32 }]);
    });

    it('knows which model had each name first', async () => {
      const { store } = await Scene.open(open);
      const model = (name: string, digit: string, size = UPSTREAM_SIZE) => ({ name, sha256: digit.repeat(64), size, contextSize: 512 });
      await store.recordModels([model('chat', 'f', 900), model('file', 'f', 900)], 1);
      await store.recordModels([model('chat', 'b'), model('tie', 'e'), model('tie', '7')], 2);
      await store.recordModels([model('chat', 'a'), model('chat', 'b')], 3);
      expect(Object.fromEntries(await store.firstOfferedModels())).toEqual({
        chat: 'f'.repeat(64),
        file: 'f'.repeat(64),
        tie: '7'.repeat(64),
      });
      await store.forgetNamesakes(model('chat', 'a'));
      await store.recordModels([model('chat', 'b')], 4);
      expect(Object.fromEntries(await store.firstOfferedModels())).toEqual({
        chat: 'a'.repeat(64),
        file: 'f'.repeat(64),
        tie: '7'.repeat(64),
      });
      expect(await store.modelsFirstSeen([model('file', 'f')])).toEqual([1]);
    });

    it('stores the limits of keys, and returns none for other keys', async () => {
      const { store } = await Scene.open(open);
      const none = { requestsPerMinute: null, tokensPerMinute: null, monthlyTokens: null };
      expect(await store.keyLimits('key-1')).toEqual(none);
      await store.setKeyLimits('key-1', { requestsPerMinute: 5, tokensPerMinute: null, monthlyTokens: 2 ** 40 });
      expect(await store.keyLimits('key-1')).toEqual({ requestsPerMinute: 5, tokensPerMinute: null, monthlyTokens: 2 ** 40 });
      await store.setKeyLimits('key-1', { requestsPerMinute: null, tokensPerMinute: 7 });
      expect(await store.keyLimits('key-1')).toEqual({ requestsPerMinute: null, tokensPerMinute: 7, monthlyTokens: 2 ** 40 });
      await store.setKeyLimits('key-1', none);
      expect(await store.keyLimits('key-1')).toEqual(none);
    });

    it('stores tenant policies, and treats the tenant of any key as one without limits', async () => {
      const { store } = await Scene.open(open);
      expect(await store.tenantPolicies()).toEqual(new Map());
      await store.createApiKey({ id: 'k', tenant: 'physics', name: 'ann', role: 'submitter', createdAt: 1, revokedAt: null }, 'hash');
      const none = { weight: 1, maxRunning: null, maxGpus: null };
      expect(await store.tenantPolicies()).toEqual(new Map([['physics', none]]));
      await store.setTenantPolicy('physics', { weight: 2.5, maxRunning: 10, maxGpus: 0 }, 2);
      await store.setTenantPolicy('art', { weight: 0.5, maxRunning: null, maxGpus: 3 }, 3);
      expect([...(await store.tenantPolicies())]).toEqual([
        ['art', { weight: 0.5, maxRunning: null, maxGpus: 3 }],
        ['physics', { weight: 2.5, maxRunning: 10, maxGpus: 0 }],
      ]);
      await store.setTenantPolicy('physics', { weight: 3, maxGpus: null }, 4);
      expect((await store.tenantPolicies()).get('physics')).toEqual({ weight: 3, maxRunning: 10, maxGpus: null });
      await store.setTenantPolicy('physics', none, 4);
      expect((await store.tenantPolicies()).get('physics')).toEqual(none);
    });

    it('keeps the allowed hosts of a tenant', async () => {
      const { store } = await Scene.open(open);
      const policy = { weight: 1, maxRunning: null, maxGpus: null, allowHosts: ['*.example.com:443', 'db.test:5432'] };
      await store.setTenantPolicy('art', policy, 1);
      expect((await store.tenantPolicies()).get('art')).toEqual(policy);
    });

    it('keeps all of several simultaneous edits of a list', async () => {
      const { store } = await Scene.open(open);
      await store.createPool('lab', ['a', 'old'], 1);
      await store.setTenantPolicy('art', { allowHosts: ['a', 'old'], pools: ['a', 'old'] }, 1);
      const edits = [
        { add: ['b'], remove: [] },
        { add: ['c'], remove: ['old'] },
        { add: ['a', 'd'], remove: [] },
      ];
      await Promise.all(
        edits.flatMap((edit) => [
          store.setTenantPolicy('art', { allowHosts: edit }, 2),
          store.setTenantPolicy('art', { pools: edit }, 2),
          store.changePool('lab', { tenants: edit }),
        ]),
      );
      const { admitted, bound } = await store.poolRules();
      const lists = [(await store.tenantPolicies()).get('art')?.allowHosts?.toSorted(), bound.get('art'), admitted.get('lab')];
      expect(lists).toEqual(lists.map(() => ['a', 'b', 'c', 'd']));
    });

    it('changes nothing of a tenant if removals would lift its restriction to pools', async () => {
      const { store } = await Scene.open(open);
      await store.setTenantPolicy('art', { pools: ['a'] }, 1);
      await expect(store.setTenantPolicy('art', { weight: 2, pools: { add: [], remove: ['a'] } }, 2)).rejects.toThrow('lift');
      expect([(await store.tenantPolicies()).get('art')?.weight, (await store.poolRules()).bound.get('art')]).toEqual([1, ['a']]);
    });

    it('loses no notice target of a tenant to a simultaneous edit', async () => {
      const { store } = await Scene.open(open);
      const target = (digest: string) => ({ to: 'hooks.test', on: 'end' as const, digest });
      await store.setTenantPolicy('art', { notify: ['a', 'old'].map(target) }, 1);
      const edits = [
        { notify: ['a', 'b'].map(target), unnotify: [] },
        { notify: [target('c')], unnotify: ['old'] },
      ];
      await Promise.all(edits.map((edit) => store.setTenantPolicy('art', edit, 2)));
      const tooMany = { notify: Array.from('defghijklmnopq', target), unnotify: [] };
      await expect(store.setTenantPolicy('art', tooMany, 3)).rejects.toThrow('at most 16');
      expect(
        (await store.tenantPolicies())
          .get('art')
          ?.notify?.map(({ digest }) => digest)
          .sort(),
      ).toEqual(['a', 'b', 'c']);
    });

    it('lets only one of several simultaneous creations have a name', async () => {
      const { store } = await Scene.open(open);
      async function winnersOf(create: (n: number) => Promise<unknown>): Promise<number[]> {
        const outcomes = await Promise.allSettled([1, 2, 3].map(create));
        for (const each of outcomes) if (each.status === 'rejected') expect(each.reason).toMatchObject({ code: 'CONFLICT' });
        return outcomes.flatMap(({ status }, n) => (status === 'fulfilled' ? n + 1 : []));
      }
      const weights = await winnersOf((weight) => store.setTenantPolicy('art', { weight, create: true }, 1));
      const counts = await winnersOf((count) => store.setCountedResource('matlab', count, true));
      expect(weights).toEqual([(await store.tenantPolicies()).get('art')?.weight]);
      expect(counts).toEqual([(await store.countedResources()).get('matlab')]);
    });

    it('lets one caller start a request, until it is given up or forgotten', async () => {
      const { store } = await Scene.open(open);
      const started = await Promise.all([1, 2, 3].map(() => store.startRequest('a', 10, 0)));
      expect(started.filter((row) => row !== null)).toEqual([1, 2].map(() => ({ startedAt: 10, encryptedResponse: null })));
      await store.endRequest('a', 'done');
      expect(await store.startRequest('a', 20, 10)).toEqual({ startedAt: 10, encryptedResponse: 'done' });
      expect(await store.startRequest('a', 21, 11)).toBeNull();
      await store.endRequest('a', null);
      expect(await store.startRequest('a', 22, 0)).toBeNull();
    });

    it('keeps secrets by tenant, and does not undo a change by encrypting the earlier value again', async () => {
      const { store } = await Scene.open(open);
      const secret = {
        tenant: 'physics',
        name: 'TOKEN',
        owner: 'ann',
        shared: false,
        ciphertext: 'first',
        updatedAt: 2 ** 40,
        updatedBy: 'ann',
      };
      const other = { ...secret, tenant: 'art' };
      const owners = ['bob', 'cy', 'di'];
      await store.changeSecrets('art', () => [other]);
      await Promise.all(owners.map((owner) => store.changeSecrets('physics', (all) => (all.length > 0 ? all : [{ ...secret, owner }]))));
      expect(await store.listSecrets(null)).toEqual([other, { ...secret, owner: expect.toBeOneOf(owners) }]);
      await store.changeSecrets('physics', (all) => all.map((row) => ({ ...row, ciphertext: 'second' })));
      await store.changeSecrets('art', () => []);
      expect([await store.listSecrets('art'), await store.listSecrets('physics')]).toMatchObject([[], [{ ciphertext: 'second' }]]);
    });

    it('keeps the latest write to a bucket by tenant, endpoint, bucket and key', async () => {
      const { store } = await Scene.open(open);
      const begun = {
        tenant: 'art',
        endpoint: 'https://s3.test',
        bucket: 'data',
        key: 'a',
        sha256: 'hash',
        writeId: 'id',
        etag: null,
        prefix: '',
        job: crypto.randomUUID(),
        at: 1,
      };
      for (const write of [begun, { ...begun, writeId: null, etag: '"1"' }]) {
        await store.saveBucketWrite(write);
        expect(await store.findBucketWrite(begun, 'a')).toEqual(write);
      }
      for (const field of ['tenant', 'endpoint', 'bucket'])
        expect(await store.findBucketWrite({ ...begun, [field]: 'other' }, 'a')).toBeNull();
      expect(await store.findBucketWrite(begun, 'b')).toBeNull();

      const [own, below, old, beside] = [
        { ...begun, key: 'o_/b', prefix: 'o_/' },
        { ...begun, key: 'o_/x/a', prefix: 'o_/x/' },
        { ...begun, key: 'o_/a', prefix: null, job: null, at: null },
        { ...begun, key: 'ox/a', prefix: null },
      ];
      for (const write of [own, below, old, beside, { ...own, tenant: 'other' }]) await store.saveBucketWrite(write);
      expect(await store.listBucketWrites(begun, 'o_/')).toEqual([old, own]);
      for (const write of [old, { ...own, at: 0 }]) await store.deleteBucketWrite(write);
      expect(await store.listBucketWrites(begun, 'o_/')).toEqual([own]);
    });

    it('keeps files until they are deleted', async () => {
      const { store } = await Scene.open(open);
      const file = {
        id: 'file-1',
        tenant: 'acme',
        purpose: 'batch',
        filename: 'in.jsonl',
        sha256: object('f').sha256,
        size: 2 ** 33,
        createdAt: 3,
      };
      const later = { ...file, id: 'file-2', createdAt: 4 };
      await store.saveFile(file);
      await store.saveFile(later);
      await store.saveFile({ ...file, id: 'file-3', tenant: 'other' });
      await expect(store.saveFile(file)).rejects.toThrow();
      expect(await store.listFiles('acme')).toEqual([later, file]);
      expect(await store.findFile('file-1')).toEqual(file);
      // A batch request can name any text as its file, and this one made PostgreSQL fail.
      expect(await store.findFile('file-1\0')).toBeNull();
      expect(await store.deleteFile('file-1')).toBe(true);
      expect(await store.deleteFile('file-1')).toBe(false);
      expect(await store.findFile('file-1')).toBeNull();
    });

    it('stores batches, and the first result of each line', async () => {
      const { store } = await Scene.open(open);
      const batch = { id: 'batch-1', tenant: 'acme', apiKey: 'key-1', open: true, body: '{"a":1}', createdAt: 3 };
      const later = { ...batch, id: 'batch-2', createdAt: 4 };
      await store.saveBatch(batch);
      await store.saveBatch(later);
      await store.saveBatch({ ...later, open: false, body: '{"a":2}' });
      expect(await store.findBatch('batch-2')).toMatchObject({ open: false, body: '{"a":2}' });
      expect(await store.findBatch('none')).toBeNull();
      expect((await store.listBatches('acme', 1)).map(({ id }) => id)).toEqual(['batch-2']);
      await store.recordBatchResults('batch-1', [{ line: 2, failed: false, body: 'two' }, { line: 0, failed: true, body: 'zero' }]); // prettier-ignore
      await store.recordBatchResults('batch-1', [{ line: 2, failed: true, body: 'again' }]);
      await store.recordBatchResults('batch-1', []);
      await store.recordBatchResults('batch-10', [{ line: 0, failed: false, body: 'other' }]);
      const [zero, two] = [{ line: 0, failed: true, body: 'zero' }, { line: 2, failed: false, body: 'two' }]; // prettier-ignore
      expect(await store.batchResults('batch-1', -1, { results: 10, bytes: 5 })).toEqual([zero, two]);
      expect(await store.batchResults('batch-1', -1, { results: 10, bytes: 4 })).toEqual([zero]);
      expect(await store.batchResults('batch-1', -1, { results: 1, bytes: 99 })).toEqual([zero]);
      expect(await store.batchResults('batch-1', 0, { results: 10, bytes: 1 })).toEqual([two]);
      expect(await store.answeredLines('batch-1')).toEqual([{ line: 0, failed: true }, { line: 2, failed: false }]); // prettier-ignore
    });

    it('keeps the object of a large result while its batch is open', async () => {
      const { store } = await Scene.open(open);
      const batch = { id: 'batch-1', tenant: 'acme', apiKey: 'key-1', open: true, body: '{}', createdAt: 3 };
      const result = { line: 0, failed: false, body: '{}', object: 'a'.repeat(64) };
      await store.saveBatch(batch);
      await store.recordObjects([{ sha256: result.object, size: 9 }], 1);
      await store.recordBatchResults(batch.id, [result]);
      expect(await store.batchResults(batch.id, -1, { results: 1, bytes: 1 })).toEqual([result]);
      expect(await store.findUnwanted(9, 9)).toEqual([]);
      expect(await store.objectUsers([result.object])).toEqual(new Map([[result.object, ['batch batch-1']]]));
      await store.saveBatch({ ...batch, open: false });
      expect(await store.findUnwanted(9, 9)).toEqual([result.object]);
    });

    it('deletes the input of a batch when its holder closes it, if its metadata asks for that', async () => {
      const { store } = await Scene.open(open);
      const file = { id: 'file-1', tenant: 'acme', purpose: 'batch', filename: 'a', sha256: 'a'.repeat(64), size: 1, createdAt: 3 };
      await store.saveFile(file);
      await store.saveBatch({ id: 'batch-1', tenant: 'acme', apiKey: 'key-1', open: true, body: '{}', createdAt: 3 });
      await store.holdBatches('a', 1, 2);
      async function staysAfter(holder: string, isOpen: boolean, metadata: object | null): Promise<boolean> {
        await store.updateBatch('batch-1', holder, { open: isOpen, body: JSON.stringify({ input_file_id: file.id, metadata }) });
        return (await store.findFile(file.id)) !== null;
      }
      const asks = { delete_input: 'true' };
      expect([await staysAfter('a', true, asks), await staysAfter('b', false, asks)]).toEqual([true, true]);
      expect([await staysAfter('a', false, null), await staysAfter('a', false, asks)]).toEqual([true, false]);
    });

    it('adds the risk of a batch to its suspicion once, and only if its holder is lost', async () => {
      const { store } = await Scene.open(open);
      await store.saveBatch({ id: 'batch-1', tenant: 'acme', apiKey: 'key-1', open: true, body: '{}', createdAt: 3 });
      const hold = async (holder: string, at: number, until = at + 1) => (await store.holdBatches(holder, at, until))[0]?.suspicion;
      await hold('a', 1);
      await store.updateBatch('batch-1', 'a', { risk: 10 });
      expect([await hold('a', 2), await hold('b', 3), await hold('c', 4)]).toEqual([0, 10, 10]);
      await store.updateBatch('batch-1', 'c', { suspicion: 1, risk: 10 });
      expect([await hold('c', 5, 5), await hold('d', 5)]).toEqual([1, 1]);
    });

    it('leases each open batch to one coordinator at a time, and reports cancellation requests to it', async () => {
      const { store } = await Scene.open(open);
      const first = { id: 'batch-1', tenant: 'acme', apiKey: 'key-1', open: true, body: '{"a":1}', createdAt: 3 };
      const second = { ...first, id: 'batch-2', createdAt: 4 };
      const [one, two] = [first, second].map((batch) => ({ ...batch, cancelAt: null, suspicion: 0 }));
      await store.saveBatch(first);
      expect(await store.holdBatches('a', 100, 200)).toEqual([one]);
      await store.saveBatch(second);
      expect(await store.holdBatches('b', 199, 300)).toEqual([two]);
      expect(await store.holdBatches('a', 199, 250)).toEqual([one]);
      // The first holder's lease has expired.
      expect(await store.holdBatches('b', 250, 400)).toEqual([one, two]);
      expect(await store.holdBatches('a', 250, 400)).toEqual([]);
      await store.cancelBatch('batch-2', 260);
      await store.cancelBatch('batch-2', 270);
      await store.saveBatch({ ...second, body: '{"a":2}' });
      expect(await store.findBatch('batch-2')).toEqual({ ...two, body: '{"a":2}', cancelAt: 260 });
      await store.saveBatch({ ...first, open: false });
      await store.cancelBatch('batch-1', 280);
      expect(await store.holdBatches('b', 290, 400)).toEqual([{ ...two, body: '{"a":2}', cancelAt: 260 }]);
      expect(await store.findBatch('batch-1')).toMatchObject({ cancelAt: null });
      const taken = await Promise.all(['c', 'd', 'e'].map((holder) => store.holdBatches(holder, 500, 600)));
      expect(taken.flat()).toHaveLength(1);
    });

    it('keeps the latest revision of each request, for each tenant', async () => {
      const { store } = await Scene.open(open);
      await store.reviseRequests('acme', ['a', 'b', 'a'], 'first');
      await store.reviseRequests('acme', ['b'], 'second');
      await store.reviseRequests('other', ['a', 'c'], 'third');
      expect(await store.requestRevisions('acme', ['a', 'b', 'c'])).toEqual({ a: 'first', b: 'second' });
    });

    it('cancels the open batches of a revoked key, including one that is submitted just afterwards', async () => {
      const { store } = await Scene.open(open);
      const key = { id: 'key-1', tenant: 'acme', name: 'Ann', role: 'submitter', createdAt: 1, revokedAt: null } as const;
      await store.createApiKey(key, 'hash-1');
      await store.createApiKey({ ...key, id: 'key-2' }, 'hash-2');
      const batch = { id: 'batch-1', tenant: 'acme', apiKey: 'key-1', open: true, body: '{}', createdAt: 3 };
      await store.saveBatch(batch);
      await store.saveBatch({ ...batch, id: 'batch-2', apiKey: 'key-2' });
      await store.saveBatch({ ...batch, id: 'batch-3' });
      await store.cancelBatch('batch-3', 50);
      const requests = async (at: number) => (await store.holdBatches('a', at, at + 100)).map(({ id, cancelAt }) => [id, cancelAt]);
      expect(await requests(100)).toEqual([['batch-1', null], ['batch-2', null], ['batch-3', 50]]); // prettier-ignore
      await store.revokeApiKey('key-1', 110);
      await store.saveBatch({ ...batch, id: 'batch-4' });
      expect(await requests(120)).toEqual([['batch-1', 110], ['batch-2', null], ['batch-3', 50], ['batch-4', 110]]); // prettier-ignore
      expect(await store.findBatch('batch-1')).toMatchObject({ cancelAt: 110 });
    });
  });
}
