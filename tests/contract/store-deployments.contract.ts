import { describe, expect, it } from 'vitest';

import { deleteOldJobs } from '#actors/retention/delete-old-jobs.ts';
import { environmentId } from '#actors/services/environments/build-job.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';
import { DEFAULT_LIMITS } from '#contract/deployments/limits.ts';
import {
  type DeploymentCommit,
  type DeploymentSize,
  type EntityChange,
  type MessageRow,
  STATE_PAGE_BYTES,
  UNTRIED,
  type VersionRow,
} from '#store/deployments.ts';
import { partitionOf } from '#store/rules/partition.ts';
import { StaleEpoch } from '#store/store.ts';

import { JOB, jobId, object, type OpenStore, Scene, spec } from './store-scene.ts';

const ID = jobId(77);
const NOTHING = {
  lastNumber: 9,
  turns: 0,
  seconds: 0,
  entities: [],
  messages: [],
  removed: [],
  cancelled: [],
  deleted: [],
  ended: [],
  calls: [],
  endedTurns: [],
  forgottenCalls: [],
};

const named = (id: string) => ({ kind: 'cart', id });
const change = (id: string, state: Uint8Array | null, more: Partial<EntityChange> = {}): EntityChange => {
  return {
    ...named(id),
    state,
    preview: state && 'text',
    creates: true,
    turns: 1,
    activeAt: 5,
    device: 'a',
    crashes: 0,
    lastCrash: null,
    ...more,
  };
};
const message = (number: number, more: Partial<MessageRow> = {}): MessageRow => {
  return { ...UNTRIED, ...named('a'), number, message: 'add', payload: '"é\\u0000"', ...more };
};

async function sceneOf(open: OpenStore) {
  const scene = await Scene.open(open);
  const { store } = scene;
  const owner = { id: ID, epoch: scene.epoch(ID), stamp: 'first' };
  await store.createDeployment({ id: ID, tenant: 'acme', name: 'shop' }, owner.epoch);
  await store.claimDeployment(owner);
  async function commit(changes: Partial<DeploymentCommit>): Promise<DeploymentSize> {
    const size = await store.commitDeployment(owner, { ...NOTHING, stamp: `${owner.stamp}+`, ...changes });
    owner.stamp += '+';
    return size;
  }
  return { scene, store, owner, commit };
}

/** The contract for deployments and their entities. */
export function storeDeploymentsContract(open: OpenStore): void {
  describe('deployments', () => {
    it('commits nothing, and reads nothing, for an owner with another stamp or epoch', async () => {
      const { store, owner, commit } = await sceneOf(open);
      const stale = { ...owner };
      await commit({ turns: 2, seconds: 0.5 });
      const calls = [{ key: 'k', digest: 'd', outcome: { type: 'reply', value: '1' }, at: 1, turn: null, summary: null }] as const;
      const write = { ...NOTHING, stamp: 'other', turns: 1, entities: [change('a', null)], messages: [message(1)], calls };
      for (const other of [stale, { ...owner, epoch: owner.epoch + 1 }]) {
        await expect(store.commitDeployment(other, write)).rejects.toThrow(StaleEpoch);
        await expect(store.purgeDeployment(other)).rejects.toThrow(StaleEpoch);
      }
      await expect(store.claimDeployment({ ...owner, epoch: owner.epoch + 1 })).rejects.toThrow(StaleEpoch);
      await expect(store.findCalls(stale, ['k'], [])).rejects.toThrow(StaleEpoch);
      await expect(store.entityStates(stale, [named('a')])).rejects.toThrow(StaleEpoch);
      await expect(store.deploymentMessages(stale, { which: 'queued', limit: 1 })).rejects.toThrow(StaleEpoch);
      expect([
        (await store.findCalls(owner, ['k'], [])).calls,
        await store.deploymentMessages(owner, { which: 'queued', limit: 1 }),
      ]).toEqual([[], []]);
      const row = {
        id: ID,
        tenant: 'acme',
        name: 'shop',
        versions: [],
        lastNumber: 9,
        turns: 2,
        seconds: 0.5,
        entities: 0,
        stateBytes: 0,
        limits: DEFAULT_LIMITS,
        setAside: 0,
      };
      expect([await store.listDeployments('acme'), await store.listDeployments('other')]).toEqual([[row], []]);
      expect([await store.deploymentsIn([partitionOf(ID)]), await store.countTimers(ID)]).toEqual([[ID], 0]);
    });

    it('adds turns to an entity, keeps its state unless one is given, and reads states in pages', async () => {
      const { store, owner, commit } = await sceneOf(open);
      const [small, large, lastCrash] = [Uint8Array.of(0, 255), new Uint8Array(STATE_PAGE_BYTES), { at: 6, error: 'no' }];
      await commit({ entities: [change('a', small), change('b', null), change('c', large)] });
      await commit({ entities: [change('a', null, { device: null, crashes: 1, lastCrash })] });
      const a = { ...named('a'), turns: 2, stateBytes: 2, activeAt: 5, device: 'a', crashes: 1, lastCrash };
      expect(await store.findEntity(ID, named('a'))).toEqual({ ...a, preview: 'text' });
      const states = await store.entityStates(owner, ['b', 'x', 'a', 'c', 'a'].map(named));
      expect(states.map((state) => state?.length)).toEqual([undefined, undefined, 2, large.length]);
      expect(await store.listEntities(ID, { kind: 'cart', limit: 1 })).toEqual([a]);
      const withPrefix = async (prefix: string) => (await store.listEntities(ID, { prefix, limit: 5 })).map(({ id }) => id);
      expect([await withPrefix('b'), await withPrefix('%')]).toEqual([['b'], []]);
      expect((await store.listEntities(ID, { after: named('a'), limit: 5 })).map(({ id }) => id)).toEqual(['b', 'c']);
    });

    it('keeps its size through changes and deletions, and stores no entity that needs no row', async () => {
      const { store, owner, commit } = await sceneOf(open);
      const unsaved = (id: string) => change(id, null, { creates: false });
      const first = [change('a', new Uint8Array(3)), change('b', new Uint8Array(5)), change('c', null), unsaved('d')];
      const timer = (number: number, id: string) => message(number, { ...named(id), timer: 't', dueAt: 9 });
      const messages = [message(1), timer(2, 'a'), message(3, { error: 'no' }), timer(4, 'b')];
      expect(await commit({ entities: first, messages })).toEqual({ entities: 3, stateBytes: 8 });
      expect(await store.entitySizes(owner, ['d', 'c', 'a'].map(named))).toEqual([null, 0, 3]);
      expect(await commit({ entities: [unsaved('a'), change('b', new Uint8Array(1))] })).toEqual({ entities: 3, stateBytes: 4 });
      expect(await store.findEntity(ID, named('a'))).toMatchObject({ turns: 2, stateBytes: 3 });
      const limits = { entities: null, bytes: 2 ** 40 };
      await commit({ ended: ['a', 'x'].map(named), deleted: [named('c')], limits });
      expect(await store.findDeployment(ID)).toMatchObject({ entities: 1, stateBytes: 1, limits, setAside: 1 });
      expect([await store.listEntities(ID, { limit: 9 }), await store.countTimers(ID)]).toMatchObject([[{ id: 'b' }], 1]);
      expect(await store.deploymentMessages(ID, { which: 'queued', limit: 9 })).toEqual([message(1)]);
    });

    it('samples the oldest and the newest states of each kind, and names the messages that wait', async () => {
      const { store, commit } = await sceneOf(open);
      const saved = (id: string, activeAt: number, more = {}) => change(id, Uint8Array.of(activeAt), { activeAt, ...more });
      const carts = ['e', 'd', 'c', 'b', 'a'].map((id, n) => saved(id, n + 1));
      const others = [saved('crashed', 9, { lastCrash: { at: 9, error: 'no' } }), change('empty', null), saved('x', 1, { kind: 'till' })];
      const failed = message(1, {
        message: 'timerDue',
        timer: 't',
        dueAt: 2 ** 41,
        everyMs: 100,
        failingSince: 2 ** 40,
        turn: 'first',
        crashes: 1,
      });
      await commit({
        entities: [...carts, ...others, saved('y', 1, { kind: 'gone' })],
        messages: [{ ...failed, dueAt: null, failingSince: null, turn: null }],
      });
      await commit({ messages: [failed, message(2), message(3), message(4, { message: 'old', error: 'no' })] });
      expect((await store.sampleEntities(ID, ['till', 'cart'], 2)).map(({ id }) => id)).toEqual(['a', 'e', 'x', 'b', 'd']);
      expect(await store.entityStates(ID, [named('a')])).toEqual([Uint8Array.of(5)]);
      expect(await store.messageNames(ID)).toEqual(['add', 'timerDue'].map((name) => ({ kind: 'cart', message: name })));
      expect(await store.deploymentMessages(ID, { which: 'timers', limit: 9 })).toEqual([failed]);
    });

    it('keeps mailboxes, timers and messages that were set aside apart, and cancels only timers that have not fired', async () => {
      const { store, owner, commit } = await sceneOf(open);
      const read = async (which: 'queued' | 'timers' | 'set-aside') =>
        (await store.deploymentMessages(owner, { which, limit: 9 })).map(({ number }) => number);
      const timers = [message(3, { timer: 't', dueAt: 30 }), message(4, { timer: 'u', dueAt: 20 }), message(5, { timer: 't' })];
      await commit({ messages: [message(1), message(2), ...timers, message(6, named('b'))] });
      const aside = message(2, { crashes: 5, error: 'no' });
      await commit({ removed: [1], messages: [aside, message(7, { timer: 't', dueAt: 10 })], cancelled: [{ ...named('a'), timer: 't' }] });
      expect([await read('queued'), await read('timers')]).toEqual([[5, 6], [7, 4]]); // prettier-ignore
      expect(await store.deploymentMessages(ID, { which: 'set-aside', entity: named('a'), after: 1, limit: 9 })).toEqual([aside]);
      const timersOf = async (moreThan: number) =>
        (
          await store.timerNames(
            owner,
            ['a', 'b'].map((id) => ({ ...named(id), moreThan })),
          )
        ).map(({ id, timers: names }) => [id, ...names.toSorted()]);
      expect([await timersOf(-1), await timersOf(3)]).toEqual([[['a', 't', 't', 'u']], []]);
      await commit({ messages: [message(5)] });
      expect(await timersOf(0)).toEqual([['a', 't', 'u']]);
      await commit({ deleted: [named('a')] });
      expect([await read('queued'), await read('timers'), await read('set-aside')]).toEqual([[6], [], []]);
    });

    it('keeps the environments of its versions beyond the retention period, as a model server does', async () => {
      const { store, commit } = await sceneOf(open);
      const needing = (name: string) =>
        JobSpec.parse({ version: 1, name, run: ['true'], shards: { count: 1 }, environment: { pip: [name] } });
      const states = { current: 'loaded', earlier: 'loaded', broken: 'failed' } as const;
      const made = { id: JOB, kinds: [], createdAt: 1, createdBy: 'ann' };
      await commit({
        versions: Object.entries(states).map(([name, state], n) => ({ ...made, version: 3 - n, state, spec: needing(name) })),
      });
      const order = { model: 'm', sha256: 'b'.repeat(64), port: 1, startSeconds: 1 };
      await store.saveModelServer({ order, spec: needing('served'), tenant: 'acme', keyId: 'k', createdAt: 1 });
      for (const name of [...Object.keys(states), 'served', 'unused']) {
        const id = environmentId({ tenant: 'acme' }, { request: { pip: [name] }, platform: 'linux-arm64' });
        await store.claimEnvironment({ id, tenant: 'acme', name, platform: 'linux-arm64', build: JOB }, 1);
      }
      async function sweep(): Promise<string[]> {
        await deleteOldJobs({ store, at: 100, keepMs: 1, shouldContinue: async () => true });
        return (await store.listEnvironments(null)).map(({ name }) => name).sort();
      }
      expect(await sweep()).toEqual(['current', 'earlier', 'served']);
      await commit({ versions: null });
      await store.removeModelServer('m');
      expect(await sweep()).toEqual([]);
    });

    it('keeps the asks and steps of a turn while its message is stored, until the turn ends', async () => {
      const { store, owner, commit } = await sceneOf(open);
      const outcome = { type: 'reply', value: '1' } as const;
      const ask = (key: string, turn: string) => ({ key, digest: 'd', turn, summary: 'sent' });
      const asks = [ask('b', 'first'), ask('a', 'first'), ask('c', '2'), ask('d', 'of a call/e'), ask('f', '2/c'), ask('g', 'open/h')];
      const calls = [...asks, { key: 'step', digest: '', turn: 'first', summary: null }].map((one) => ({ ...one, outcome, at: 1 }));
      await commit({ calls, messages: [{ ...message(1), turn: 'first' }, message(2)] });
      expect(await store.pruneCalls(ID, 9, 9, ['open'])).toBe(1);
      expect(await store.recordedAsks(owner, ['first', 'of a call/e'])).toEqual([ask('a', 'first'), ask('b', 'first')]);
      await commit({ removed: [1], endedTurns: ['first'] });
      expect((await store.findCalls(owner, ['a', 'b', 'c', 'step'], [])).calls).toMatchObject([{ key: 'c' }]);
      await commit({ forgottenCalls: ['c'] });
      expect((await store.findCalls(owner, ['c', 'f'], [])).calls).toMatchObject([{ key: 'f' }]);
    });

    it('forgets old calls, hides its jobs, keeps the objects of its versions, and leaves nothing when it is purged', async () => {
      const { scene, store, owner, commit } = await sceneOf(open);
      const call = (key: string, at: number) =>
        ({ key, digest: 'd', outcome: { type: 'refusal', code: 'NO', message: '\0' }, at }) as const;
      const calls = [call('old', 1), call('new', 2)].map((one) => ({ ...one, turn: null, summary: null }));
      const version: VersionRow = {
        id: JOB,
        version: 1,
        spec: spec({ module: object('v') }),
        state: 'loading',
        kinds: [],
        createdAt: 1,
        createdBy: 'ann',
      };
      await commit({ versions: [version], calls, entities: [change('a', null)], messages: [message(1)] });
      expect(await store.pruneCalls(ID, 2, 10, [])).toBe(1);
      for (const id of ['valid', 'revoked'])
        await store.createApiKey({ id, tenant: 'acme', name: id, role: 'submitter', createdAt: 1, revokedAt: null }, id);
      await store.revokeApiKey('revoked', 2);
      expect(await store.findCalls(owner, ['old', 'new', 'valid'], ['valid', 'revoked', 'new'])).toEqual({
        calls: [call('new', 2)],
        revoked: ['revoked', 'new'],
      });
      await store.recordObjects([object('v')], 1);
      expect([await store.findUnwanted(9, 9), await store.objectUsers([object('v').sha256])]).toEqual([
        [],
        new Map([[object('v').sha256, ['deployment shop']]]),
      ]);
      await store.createJob({ id: JOB, tenant: 'acme', submittedBy: 'ann', spec: { ...spec(), deployment: ID }, at: 1 }, scene.epoch());
      expect([await store.listJobs({ tenant: null, limit: 9 }, 1), await store.deploymentJobs(ID)]).toEqual([
        [],
        [{ id: JOB, isOpen: true }],
      ]);
      const withPrefix = (prefix: string, tenant = 'acme') => store.listJobs({ tenant, limit: 9, prefix }, 1);
      expect(await withPrefix(JOB.slice(0, 8))).toMatchObject([{ id: JOB }]);
      expect([await withPrefix('fedcba98'), await withPrefix(JOB.slice(0, 8), 'other')]).toEqual([[], []]);
      await commit({ versions: null });
      expect([(await store.findDeployment(ID))?.versions, await store.purgeDeployment(owner)]).toEqual([null, false]);
      expect([await store.claimDeployment(owner), await store.findEntity(ID, named('a')), await store.pruneCalls(ID, 9, 9, [])]).toEqual([
        null,
        null,
        0,
      ]);
    });
  });
}
