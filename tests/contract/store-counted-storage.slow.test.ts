import { sql } from 'kysely';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';

import { fullCheck } from '#actors/retention/full-check.ts';
import { countAll, sweep } from '#actors/retention/sweep.ts';
import { admitBytes } from '#actors/services/storage/admit-bytes.ts';
import { seededRandom } from '#runtime/simulation/random.ts';
import { cancelOnAbort } from '#store/postgres/cancel-on-abort.ts';
import { REFERENCED_OBJECTS } from '#store/postgres/objects.ts';
import { inTransaction } from '#store/postgres/transaction.ts';
import { DEFAULT_POLICY } from '#store/tenant-policy.ts';
import { memoryStoreWithCluster } from '#tests/support/take-partitions.ts';

import { type Databases, openDatabases, storesOf } from './store-databases.ts';
import { jobId, object, Scene, spec, USED } from './store-scene.ts';

const NOW = 1e12;
const TENANTS = ['acme', 'ajax'];
const SEEDS = Array.from({ length: Number(process.env['STORAGE_SEEDS'] ?? 3) }, (_, n) => n + 1);
const OPEN = { kind: 'process', module: undefined, shards: undefined, run: 'work', open: {} };
const CACHED = { kind: 'process', module: undefined, run: 'work', cache: true };
const shouldContinue = async () => true;

let databases: Databases;
beforeAll(async () => {
  databases = await openDatabases();
});
afterAll(() => databases.close());

async function postgres() {
  const { orm, close } = await databases.reused();
  return { scene: await Scene.open(async () => ({ ...storesOf(orm), close })), db: orm.em.fork().getKysely() };
}

/** Returns the hashes that it has deleted. */
async function swept(store) {
  const gone: string[] = [];
  const objects = { delete: async (sha256) => void gone.push(sha256), endUploads: async () => 0 };
  await sweep({ store, objects, at: NOW, shouldContinue });
  return gone.toSorted();
}

/** A job of one of several kinds, whose objects other jobs and the other tenant have too. Equal seeds give equal jobs. */
async function addJob(scene: Scene, n: number, seed: number) {
  const random = seededRandom(seed);
  const below = (count) => Math.floor(random() * count);
  const [{ store }, id, tenant] = [scene, jobId(n), TENANTS[below(2)]];
  async function some() {
    const which = below(25);
    const ref = object(`${String.fromCharCode(97 + which)} file`, 10_000 + 2 ** which);
    await store.grantObjects(tenant, [ref], 1);
    return ref;
  }
  const kind = ['plain', 'plain', 'open', 'reused', 'retry', 'step'][below(6)];
  const earlier = await store.findJob(jobId(below(n)));
  const shards = { inputs: [await some(), await some()] };
  if (kind === 'retry' && earlier?.tenant === tenant && earlier.finishedAt !== null) {
    const retry = { ...spec({ shards }), retryOf: earlier.id };
    await store.createJob({ id, tenant, submittedBy: 'ann', spec: retry, at: 1 }, scene.epoch(id));
  } else {
    const needs = kind === 'step' && earlier?.tenant === tenant ? { needs: [earlier.id] } : {};
    const job = await scene.queuedJob(
      kind === 'open' ? OPEN : { shards, module: await some(), ...needs, ...(kind === 'reused' && CACHED) },
      { id, tenant },
    );
    const output = await some();
    const vote = { job: jobId(999), shardId: 1, device: 'a', output, signature: 's', refusal: null, at: 5, index: 0, bytes: null };
    const votes = [{ ...vote, fence: { epoch: 1, seq: 1 }, signed: { shard: 8, inputDigest: output.sha256 } }];
    const reused = [{ index: 0, from: { job: vote.job, index: 8 }, output, votes }];
    if (kind === 'reused') await store.reuseShards(id, scene.epoch(id), { ...job.spec, reusedShards: 1 }, reused);
  }
  await scene.move(['queued'], 'running', id);
  if (kind === 'open')
    await store.appendShards(id, scene.epoch(id), [{ index: 0, input: await some(), bytes: null, bundles: [], digest: 'd' }]);
  const leases = (await scene.claim(['a'])).toSorted((a, b) => a.index - b.index);
  const areBatched = random() < 0.5;
  const changes = [];
  for (const [index, lease] of leases.entries()) {
    const batch = areBatched && { signature: `${n}`.padStart(128, '0'), batch: { leaves: new Uint8Array(32 * leases.length), index } };
    changes.push(scene.vote(lease, 'accept', { ...batch, ...((areBatched || random() < 0.6) && { output: await some(), bytes: null }) }));
    const logs = [{ stream: 'stderr', offset: 0, bytes: new Uint8Array(1 + below(90)) }];
    const failed = random() < 0.2 && { failedFiles: await some(), usage: { exitCode: 3, seconds: 1, peakMemoryBytes: null } };
    await store.recordAttemptReports([{ job: id, index: lease.index, attempt: lease.fence.seq, device: 'a', logs, ...failed }]);
  }
  await store.commit(changes);
  await scene.move(['running'], random() < 0.85 ? 'cancelled' : 'paused', id);
  const answer = { id: `answer ${n}`, tenant, modelName: 'm', device: 'a', publicKey: 'k', signature: 's', finding: null };
  await store.recordAnswers([{ ...answer, statement: JSON.stringify('x'.repeat(below(50))), at: 100 + n }]);
  return { kind, leased: leases.map(({ job, index }) => [job, index]), state: (await store.findJob(id))?.state };
}

it.each(SEEDS)('totals equal a full count, and a sweep deletes just what is unused (seed %i)', async (seed) => {
  const random = seededRandom(seed);
  const [{ scene, db }, { scene: uncounted }] = [await postgres(), await postgres()];
  const memory = await Scene.open(async () => ({ ...memoryStoreWithCluster(), close: async () => {} }));
  const scenes = [scene, uncounted, memory];
  const { store } = scene;
  const control = { ...uncounted.store, countStorage: async () => false };
  let deleted = 0;
  for (let n = 1; n <= 30; n++) {
    const [jobSeed, ids] = [Math.floor(random() * 2 ** 30), [0, 1].map(() => jobId(Math.ceil(random() * n)))];
    const [added, ...others] = await Promise.all(scenes.map((each) => addJob(each, n, jobSeed)));
    expect(others).toEqual([added, added]);
    // A coordinator that crashes leaves the count at any of its steps, and a deletion may come at the same time.
    let steps = Math.floor(random() * 5);
    const counting = countAll(store, NOW, () => steps-- > 0);
    if (random() < 0.6) {
      const gone = await uncounted.store.deleteJobs({ ids }, NOW);
      expect(await memory.store.deleteJobs({ ids }, NOW)).toEqual(gone);
      // A job that is being counted is locked, and skipped.
      await Promise.all([store.deleteJobs({ ids: gone }, NOW), counting]);
      await store.deleteJobs({ ids: gone }, NOW);
    }
    await counting;
    if (random() < 0.1) for (const each of scenes) await each.store.pruneInferenceRecords({ answers: 95 + n, usage: 0, batches: 0 }, false);
    if (random() < 0.3) {
      const { objects: expected } = await store.unwantedObjects(NOW);
      const unused = await swept(memory.store);
      expect(expected).toBe(unused.length);
      const isCounted = random() < 0.5;
      expect([await swept(isCounted ? store : { ...store, countStorage: control.countStorage }), await swept(control)]).toEqual([
        unused,
        unused,
      ]);
      deleted += unused.length;
    }
    const tenant = TENANTS[n % 2];
    expect(await store.measureStorage(tenant, NOW)).toEqual(await control.measureStorage(tenant, NOW));
  }
  expect(deleted).toBeGreaterThan(0);
  expect((await sql`select from jobs where counted is not null`.execute(db)).rows.length).toBeGreaterThan(0);
  const needed = sql`select sha256 from (${REFERENCED_OBJECTS}) r where sha256 <> all(${[object('m').sha256]}::text[]) except select sha256 from objects`;
  expect((await needed.execute(db)).rows).toEqual([]);

  await countAll(store, NOW, shouldContinue);
  await sql`update storage_totals set inputs = inputs + 7, logs = 0`.execute(db);
  await sql`update objects set is_held = true`.execute(db);
  await fullCheck({ store, objects: { list: () => [] }, now: () => NOW });
  for (const tenant of TENANTS) expect(await store.measureStorage(tenant, NOW)).toEqual(await control.measureStorage(tenant, NOW));
  for (const tenant of TENANTS) {
    const which = { tenant, finishedBefore: NOW };
    const [preview, before] = [await store.previewDeletion(which), await store.measureStorage(tenant, NOW)];
    let jobs = 0;
    for (let gone; (gone = await store.deleteJobs({ ...which, limit: 7 }, NOW)).length > 0;) jobs += gone.length;
    expect(preview.jobs).toBe(jobs);
    // It leaves out the appended inputs of jobs without stored outputs.
    expect(preview.bytes).toBeLessThanOrEqual(before.usedBytes - (await store.measureStorage(tenant, NOW)).usedBytes);
  }
  for (const each of [store, control]) while ((await each.deleteJobs({ finishedBefore: NOW, limit: 7 }, NOW)).length > 0);
  expect(await swept(store)).toEqual(await swept(control));
  for (const tenant of TENANTS) expect(await store.measureStorage(tenant, NOW)).toEqual(await control.measureStorage(tenant, NOW));
});

it('in the middle of the first count, a quota uses the last complete measurement, and a sweep keeps every needed object', async () => {
  const { scene } = await postgres();
  const { store } = scene;
  const module = object('module', 1_000_000);
  await store.setTenantPolicy('acme', { ...DEFAULT_POLICY, storageBytes: module.size }, 1);
  await store.grantObjects('acme', [module], 1);
  await scene.queuedJob({ module }, { id: jobId(1) });
  await scene.move(['queued'], 'cancelled', jobId(1));
  const before = await store.measureStorage('acme', NOW);
  let added = 0;
  for (let n = 2; n < 8; n++) {
    added += JSON.stringify((await scene.queuedJob({ shards: { count: 100_000 } }, { id: jobId(n) })).spec).length;
    await scene.move(['queued'], 'cancelled', jobId(n));
  }
  await store.countStorage(NOW);
  expect(await store.measureStorage('acme', NOW)).toMatchObject({ usedBytes: before.usedBytes, isCounting: true });
  expect(await store.reserveUpload('acme', [object('more')], NOW)).toBe(false);
  expect(await swept({ ...store, countStorage: async () => false })).toEqual([]);
  await countAll(store, NOW, shouldContinue);
  const after = await store.measureStorage('acme', NOW);
  expect([after.usedBytes, after.isCounting]).toEqual([before.usedBytes + added, undefined]);
});

it.each([
  ['a new quota', null, 1],
  ['a quota whose last measurement is older than the jobs', 1e9, 1e6],
])('in the middle of the first count, %s admits nothing, and afterwards uses the whole total', async (_, storageBytes, submittedAt) => {
  const { scene, db } = await postgres();
  const { store } = scene;
  const module = object('module', 1_000_000);
  await store.setTenantPolicy('acme', { ...DEFAULT_POLICY, storageBytes }, 1);
  await store.measureStorage('acme', 1);
  await store.grantObjects('acme', [module], 1);
  for (let n = 1; n < 8; n++) {
    await scene.queuedJob({ module, shards: { count: 100_000 } }, { id: jobId(n) });
    await scene.move(['queued'], 'cancelled', jobId(n));
  }
  await sql`update jobs set submitted_at = ${submittedAt}`.execute(db);
  await store.setTenantPolicy('acme', { ...DEFAULT_POLICY, storageBytes: module.size }, 1);
  for (const wanted of [0, object('more'), 0])
    await expect(admitBytes({ store }, 'acme', wanted, NOW)).rejects.toMatchObject({ code: 'BUSY' });
  await countAll(store, NOW, shouldContinue);
  await expect(admitBytes({ store }, 'acme', 0, NOW)).rejects.toMatchObject({ code: 'STORAGE_QUOTA' });
});

it('previews the deletion of old jobs: not those that stay needed, and only the bytes that no other job has', async () => {
  const { scene } = await postgres();
  const { store } = scene;
  const [own, shared] = [object('own', 1_000_000), object('shared', 20_000_000)];
  await store.grantObjects('acme', [own, shared], 1);
  for (const [n, module] of [own, shared, shared].entries()) {
    await scene.queuedJob({ module }, { id: jobId(n) });
    await scene.move(['queued'], 'cancelled', jobId(n));
  }
  await scene.queuedJob({ needs: [jobId(2)] }, { id: jobId(3) });
  const which = { tenant: 'acme', finishedBefore: NOW, request: { by: 'ann' } };
  const preview = await store.previewDeletion(which);
  await countAll(store, NOW, shouldContinue);
  expect(await store.previewDeletion(which)).toEqual(preview);
  expect(await store.previewDeletion({ ...which, request: { by: 'ben' } })).toEqual({ jobs: 0, bytes: 0, latest: [] });
  const { usedBytes } = await store.measureStorage('acme', NOW);
  expect(await store.deleteJobs({ ...which, limit: 9 }, NOW)).toEqual([jobId(0), jobId(1)]);
  const latest = [0, 1].map(() => ({ name: 'primes', tenant: 'acme', submittedBy: 'ann' }));
  expect(preview).toEqual({ jobs: 2, latest, bytes: usedBytes - (await store.measureStorage('acme', NOW)).usedBytes });
});

it('cancels a statement when its signal is aborted', async () => {
  const { orm, close } = await databases.reused();
  onTestFinished(close);
  const db = orm.em.fork().getKysely();
  const left = new AbortController();
  const endless = inTransaction(db, (tx) => cancelOnAbort(db, tx, left.signal, () => sql`select pg_sleep(3600)`.execute(tx)));
  const sleeping = sql`select from pg_stat_activity where wait_event = 'PgSleep' and datname = current_database()`;
  await expect.poll(async () => (await sleeping.execute(db)).rows.length, { timeout: 30_000 }).toBe(1);
  left.abort(new Error('left'));
  await expect(endless).rejects.toThrow('left');
});

it('counts the input of a counted job that arrives later, and corrects a drift once in two concurrent checks', async () => {
  const { scene, db } = await postgres();
  const { store } = scene;
  const module = object('module', 1_000_000);
  const { spec: stored } = await scene.queuedJob({ module });
  await scene.move(['queued'], 'cancelled');
  await countAll(store, NOW, shouldContinue);
  await store.reserveUpload('acme', [module], NOW);
  await store.grantObjects('acme', [module], NOW);
  const kinds = { inputs: module.size + JSON.stringify(stored).length, uploads: 0 };
  expect(await store.measureStorage('acme', NOW)).toMatchObject({ kinds });
  await sql`update storage_totals set inputs = inputs + 7`.execute(db);
  await Promise.all([1, 2].map(() => fullCheck({ store, objects: { list: () => [] }, now: () => NOW })));
  expect(await store.measureStorage('acme', NOW)).toMatchObject({ kinds });
});

it('sums the usage of any period as the memory store does, after replacements and deletions', async () => {
  const stores = [(await postgres()).scene.store, memoryStoreWithCluster().store];
  const random = seededRandom(1);
  const below = (count) => Math.floor(random() * count);
  const time = () => below(9) * 43_200_000 + below(2);
  for (let round = 0; round < 40; round++) {
    const ids = new Set(Array.from({ length: 3 }, () => below(50)));
    const rows = [...ids].map((n) => ({
      ...USED,
      id: `u${n}`,
      tenant: TENANTS[n % 2],
      apiKey: `k${n % 3}`,
      promptTokens: below(99),
      at: time(),
    }));
    const before = { answers: 0, usage: round % 10 === 9 ? time() : 0, batches: 0 };
    const query = { tenant: [null, 'acme'][below(2)], apiKey: [null, null, 'k1'][below(3)], from: time(), to: time() + below(3) * 1e8 };
    const sums = [];
    for (const store of stores) {
      await store.recordUsage(rows);
      await store.pruneInferenceRecords(before, false);
      sums.push(await store.usageSums(query));
    }
    expect(sums[0]).toEqual(sums[1]);
  }
});

it('previews the saved files of a session', async () => {
  const { scene } = await postgres();
  const { id } = await scene.queuedJob();
  const [list, part] = [object('list', 1_000), object('part', 5_000_000)];
  await scene.move(['queued'], 'cancelled');
  const { bytes } = await scene.store.previewDeletion({ finishedBefore: NOW });
  await scene.store.recordObjects([list, part], 1);
  const saved = { job: id, index: 0, device: 'a', fence: { epoch: 1, seq: 1 }, object: list, parts: [part], steps: 1, at: 1 };
  await scene.store.saveCheckpoint(saved, scene.epoch());
  expect(await scene.store.previewDeletion({ finishedBefore: NOW })).toMatchObject({
    jobs: 1,
    bytes: bytes + list.size + part.size,
    latest: { length: 1 },
  });
});
