import { describe, expect, it } from 'vitest';

import type { ApiKeyRow } from '#store/rows.ts';

import { CAPABILITIES, type OpenStore, Scene } from './store-scene.ts';

const KEY: ApiKeyRow = { id: 'key-1', tenant: 'acme', name: 'Ann', role: 'submitter', createdAt: 5, revokedAt: null };

export function storeAccessContract(open: OpenStore): void {
  it('keeps the first seed offered for the grid key, separately from the cluster secret', async () => {
    const { store } = await Scene.open(open);
    const offered = Array.from({ length: 5 }, (_, n) => new Uint8Array(32).fill(n + 1));
    const answers = await Promise.all(offered.map((seed) => store.gridKeySeed(seed)));
    const kept = await store.gridKeySeed(new Uint8Array(32));
    expect(offered).toContainEqual(kept);
    for (const answer of answers) expect(answer).toEqual(kept);
    expect(await store.clusterSecret()).not.toEqual(kept);
  });

  it('creates the cluster secret once, even for concurrent callers', async () => {
    const { store } = await Scene.open(open);
    const secrets = await Promise.all(Array.from({ length: 5 }, () => store.clusterSecret()));
    const later = await store.clusterSecret();
    expect(later).toBeInstanceOf(Uint8Array);
    expect(later).toHaveLength(32);
    expect(new Set(later).size).toBeGreaterThan(8);
    for (const secret of secrets) expect(secret).toEqual(later);
  });

  describe('API keys', () => {
    it('can expire earlier, but not later', async () => {
      const { store } = await Scene.open(open);
      await store.createApiKey({ ...KEY, expiresAt: 100 }, 'hash-1');
      expect([await store.expireApiKey('key-1', 50), await store.expireApiKey('key-1', 60)]).toEqual([true, false]);
      expect(await store.findApiKey('key-1')).toMatchObject({ expiresAt: 50, revokedAt: null });
    });

    it('are found by their hash until they are revoked', async () => {
      const { store } = await Scene.open(open);
      await store.createApiKey(KEY, 'hash-1');
      await store.createApiKey({ ...KEY, id: 'key-2', role: 'admin', createdAt: 4 }, 'hash-2');
      const second = { ...KEY, id: 'key-2', role: 'admin', createdAt: 4 };
      expect(await store.findApiKeys(['hash-1', 'hash-3', 'hash-2'])).toEqual(new Map(Object.entries({ 'hash-1': KEY, 'hash-2': second })));
      expect(await store.revokeApiKey('key-1', 77)).toBe(true);
      expect(await store.revokeApiKey('key-1', 78)).toBe(false);
      expect(await store.revokeApiKey('key-9', 78)).toBe(false);
      expect(await store.findApiKeys(['hash-1'])).toEqual(new Map());
      expect(await store.listApiKeys()).toEqual([
        { ...KEY, id: 'key-2', role: 'admin', createdAt: 4 },
        { ...KEY, revokedAt: 77 },
      ]);
    });

    it('have unique ids and hashes', async () => {
      const { store } = await Scene.open(open);
      await store.createApiKey(KEY, 'hash-1');
      await expect(store.createApiKey(KEY, 'hash-2')).rejects.toThrow();
      await expect(store.createApiKey({ ...KEY, id: 'key-2' }, 'hash-1')).rejects.toThrow();
      expect(await store.listApiKeys()).toHaveLength(1);
    });
  });

  describe('enrolment', () => {
    const device = (n: number) => ({ id: `dev-${n}`, name: `desk ${n}`, publicKey: `key-${n}` });
    const token = { hash: 'token', name: 'office', uses: 2, expiresAt: 10_000, createdAt: 0 };

    it('consumes one use for each new device', async () => {
      const { store } = await Scene.open(open);
      await store.createEnrolmentToken(token);
      expect(await store.enrol('token', device(1), 1_000)).toEqual({
        ...device(1),
        state: 'enrolled',
        sessionEpoch: 0,
        capabilities: null,
        lastSeenAt: null,
        enrolledAt: 1_000,
        principal: 'token:token',
        trusted: false,
      });
      expect(await store.enrol('token', device(2), 999)).not.toBeNull();
      expect(await store.enrol('token', device(3), 1_000)).toBeNull();
      expect(await store.findDevice('dev-1')).toMatchObject(device(1));
      expect(await store.findDevice('dev-3')).toBeNull();
      expect((await store.listDevices()).map(({ id }) => id)).toEqual(['dev-2', 'dev-1']);
    });

    it('keeps a device’s sleep note across sessions, and refuses that of an older session', async () => {
      const { store } = await Scene.open(open);
      await store.createEnrolmentToken(token);
      await store.enrol('token', device(1), 1_000);
      const note = { power: 'mains', maySleep: true, wasInUse: false, jobs: [] } as const;
      expect(await store.setSleepNote('dev-1', 0, note)).toBe(true);
      expect((await store.openSession('dev-1', CAPABILITIES, 3_000))?.device.sleep).toEqual(note);
      expect([await store.setSleepNote('dev-1', 0, note), await store.setSleepNote('dev-1', 1, undefined)]).toEqual([false, true]);
      expect(await store.findDevice('dev-1')).not.toHaveProperty('sleep');
    });

    it('keeps the pending update of a device until that release is dropped', async () => {
      const { store } = await Scene.open(open);
      await store.createEnrolmentToken(token);
      await store.enrol('token', device(1), 1_000);
      const update = { id: 'u1', package: { sha256: 'a'.repeat(64), size: 1 }, connectSeconds: 5, from: 'b'.repeat(64) };
      await store.setPendingUpdate('dev-1', update);
      await store.dropPendingUpdate('dev-1', update.from);
      expect((await store.openSession('dev-1', CAPABILITIES, 3_000))?.device.pendingUpdate).toEqual(update);
      await store.dropPendingUpdate('dev-1', update.package.sha256);
      expect(await store.findDevice('dev-1')).not.toHaveProperty('pendingUpdate');
    });

    it('retires only temporary devices, which are then listed only by id and cannot connect', async () => {
      const { store } = await Scene.open(open);
      await store.createEnrolmentToken(token);
      await store.createEnrolmentToken({ ...token, hash: 'slurm', uses: 3, temporary: 'slurm' });
      await store.enrol('token', device(1), 1_000);
      for (const n of [2, 3, 4]) await store.enrol('slurm', device(n), 1_000);
      for (const id of ['dev-3', 'dev-4']) await store.openSession(id, CAPABILITIES, 3_000);
      const listed = async (ids?: string[]) => (await store.listDevices(ids)).map(({ id }) => id);
      expect(await store.retireDevices(2_000)).toEqual(['dev-2']);
      expect(await store.retireDevices(Number.MAX_SAFE_INTEGER, 'dev-3')).toEqual(['dev-3']);
      expect([await listed(), await listed(['dev-3', 'dev-3', 'dev-9']), await listed([])]).toEqual([['dev-1', 'dev-4'], ['dev-3'], []]);
      expect(await store.findDevice('dev-3')).toMatchObject({ retired: true, state: 'absent', principal: 'temporary:slurm' });
      expect(await store.openSession('dev-3', CAPABILITIES, 4_000)).toBeNull();
      expect(await store.renewSessions([{ device: 'dev-3', sessionEpoch: 1 }], 4_000)).toEqual(new Set());
      expect(await store.formerKeys()).toEqual([]);
      await store.setDeviceState('dev-2', null, 'revoked', 5_000);
      expect(await listed()).toEqual(['dev-1', 'dev-2', 'dev-4']);
    });

    it('prunes only the expired tokens of temporary devices', async () => {
      const { store } = await Scene.open(open);
      const tokens = [token, { ...token, hash: 'old', temporary: 'a' }, { ...token, hash: 'new', temporary: 'a', expiresAt: 10_001 }];
      for (const one of tokens) await store.createEnrolmentToken(one);
      await store.pruneTemporaryTokens(10_001);
      expect((await store.listEnrolmentTokens(0)).map(({ hash }) => hash)).toEqual(['new', 'token']);
    });

    it('refuses unknown and expired tokens', async () => {
      const { store } = await Scene.open(open);
      await store.createEnrolmentToken(token);
      expect(await store.enrol('other', device(1), 1_000)).toBeNull();
      expect(await store.enrol('token', device(1), 10_000)).toBeNull();
      expect(await store.enrol('token', device(1), 9_999)).not.toBeNull();
    });

    it('admits no more devices than a token has uses, even concurrently', async () => {
      const { store } = await Scene.open(open);
      await store.createEnrolmentToken({ ...token, uses: 3 });
      const answers = await Promise.all(Array.from({ length: 9 }, (_, n) => store.enrol('token', device(n), 1_000)));
      expect(answers.filter((answer) => answer !== null)).toHaveLength(3);
      expect(await store.listDevices()).toHaveLength(3);
    });

    it('returns the same device to a machine that lost the first response', async () => {
      const { store } = await Scene.open(open);
      await store.createEnrolmentToken({ ...token, uses: 1 });
      const first = await store.enrol('token', device(1), 1_000);
      expect(await store.enrol('token', { ...device(1), id: 'dev-9' }, 20_000)).toEqual(first);
      await store.createEnrolmentToken({ ...token, hash: 'second', uses: 1 });
      expect(await store.enrol('second', { ...device(1), id: 'dev-9' }, 2_000)).toEqual(first);
      expect(await store.enrol('second', device(2), 2_000)).toBeNull();
      expect(await store.listDevices()).toHaveLength(1);
    });

    it('stops when the token is revoked, and lists the tokens that are still valid', async () => {
      const { store } = await Scene.open(open);
      await store.createEnrolmentToken({ ...token, hash: 'later', createdAt: 2, owner: 'ann', trusted: true });
      await store.createEnrolmentToken({ ...token, name: 'nul \0' });
      await store.createEnrolmentToken({ ...token, hash: 'old', expiresAt: 1_000 });
      await store.createEnrolmentToken({ ...token, hash: 'spent', uses: 1 });
      await store.enrol('spent', device(9), 500);
      await store.enrol('token', device(1), 500);
      const later = { hash: 'later', name: 'office', usesLeft: 2, createdAt: 2, expiresAt: 10_000, principal: 'owner:ann', trusted: true };
      const first = { ...later, hash: 'token', name: 'nul \ufffd', usesLeft: 1, createdAt: 0, principal: 'token:token', trusted: false };
      expect(await store.listEnrolmentTokens(1_000)).toEqual([first, later]);
      expect(await store.revokeEnrolmentToken('token', 1_000)).toBe(true);
      for (const hash of ['token', 'old', 'spent', 'none']) expect(await store.revokeEnrolmentToken(hash, 1_000), hash).toBe(false);
      expect(await store.listEnrolmentTokens(1_000)).toEqual([later]);
      expect(await store.findEnrolmentToken('token')).toEqual({ ...first, usesLeft: 0 });
      expect(await store.findEnrolmentToken('old')).toMatchObject({ usesLeft: 2, expiresAt: 1_000 });
      expect(await store.findEnrolmentToken('none')).toBeNull();
      expect(await store.enrol('token', device(2), 1_000)).toBeNull();
      expect(await store.enrol('token', device(1), 1_000), 'it is already enrolled').toMatchObject({ id: 'dev-1' });
    });

    it('refuses a revoked machine without consuming a use', async () => {
      const { store } = await Scene.open(open);
      await store.createEnrolmentToken(token);
      await store.enrol('token', device(1), 1_000);
      await store.setDeviceState('dev-1', null, 'revoked', 1_500);
      expect(await store.enrol('token', device(1), 2_000)).toBeNull();
      expect(await store.enrol('token', device(2), 2_000)).not.toBeNull();
    });
  });

  describe('device keys', () => {
    const key = (n: number): string => n.toString(16).repeat(64).slice(0, 64);

    it('are rotated once, which fences the session, and cannot be reused', async () => {
      const scene = await Scene.open(open);
      const { store } = scene;
      await scene.enrolled('a', 'b');
      const from = (await store.findDevice('a'))?.publicKey ?? '';
      const other = (await store.findDevice('b'))?.publicKey ?? '';
      await store.openSession('a', CAPABILITIES, 2_000);
      expect(await store.rotateKey('a', { from, to: other }, 3_000), 'a key of another device').toBe(false);
      expect(await store.rotateKey('a', { from: other, to: key(9) }, 3_000), 'not its key').toBe(false);
      expect(await store.rotateKey('x', { from, to: key(9) }, 3_000)).toBe(false);
      expect(await store.rotateKey('a', { from, to: key(9) }, 3_000)).toBe(true);
      expect(await store.rotateKey('a', { from, to: key(9) }, 3_000), 'asked again').toBe(false);
      expect(await store.findDevice('a')).toMatchObject({ publicKey: key(9), sessionEpoch: 2 });
      expect(await store.renewSessions([{ device: 'a', sessionEpoch: 1 }], 4_000)).toEqual(new Set());
      expect(await store.rotateKey('a', { from: key(9), to: from }, 5_000), 'a former key').toBe(false);
      expect(await store.rotateKey('b', { from: other, to: from }, 5_000), 'a former key of another').toBe(false);
      expect(await store.formerKeys()).toEqual([{ device: 'a', publicKey: from, reason: 'rotated', until: 0, at: 3_000 }]);
    });

    it('cannot enrol again after they were rotated', async () => {
      const { store } = await Scene.open(open);
      const token = { hash: 'token', name: 'lab', uses: 3, expiresAt: 10_000, createdAt: 0 };
      await store.createEnrolmentToken(token);
      await store.enrol('token', { id: 'dev-1', name: 'one', publicKey: key(1) }, 1_000);
      expect(await store.rotateKey('dev-1', { from: key(1), to: key(2) }, 2_000)).toBe(true);
      expect(await store.enrol('token', { id: 'dev-2', name: 'thief', publicKey: key(1) }, 3_000)).toBeNull();
      expect(await store.listDevices()).toHaveLength(1);
    });

    it('end once when their device is revoked, at the current position of the manifest log', async () => {
      const scene = await Scene.open(open);
      const { store } = scene;
      await scene.enrolled('a');
      const publicKey = (await store.findDevice('a'))?.publicKey ?? '';
      expect(await store.setDeviceState('a', null, 'revoked', 5_000)).toBe(true);
      expect(await store.setDeviceState('a', null, 'revoked', 6_000)).toBe(true);
      expect(await store.setDeviceState('x', null, 'revoked', 6_000)).toBe(false);
      expect(await store.formerKeys()).toEqual([{ device: 'a', publicKey, reason: 'revoked', until: 0, at: 5_000 }]);
      expect(await store.rotateKey('a', { from: publicKey, to: key(3) }, 7_000), 'of a revoked device').toBe(false);
    });
  });

  describe('sessions', () => {
    it('fence the previous session', async () => {
      const scene = await Scene.open(open);
      const { store } = scene;
      await scene.enrolled('a', 'b');
      const first = await store.openSession('a', CAPABILITIES, 2_000);
      expect(first).toMatchObject({
        sessionEpoch: 1,
        attempts: [],
        device: { id: 'a', state: 'present', capabilities: CAPABILITIES, lastSeenAt: 2_000 },
      });
      await store.openSession('b', CAPABILITIES, 2_000);
      const heartbeats = [
        { device: 'a', sessionEpoch: 1 },
        { device: 'b', sessionEpoch: 1 },
        { device: 'x', sessionEpoch: 1 },
      ];
      expect(await store.renewSessions(heartbeats, 3_000)).toEqual(new Set(['a', 'b']));
      expect(await store.openSession('a', CAPABILITIES, 4_000)).toMatchObject({ sessionEpoch: 2 });
      expect(await store.renewSessions(heartbeats, 5_000)).toEqual(new Set(['b']));
      expect(await store.findDevice('a')).toMatchObject({ lastSeenAt: 4_000, sessionEpoch: 2 });
      expect(await store.findDevice('b')).toMatchObject({ lastSeenAt: 5_000 });
      expect(await store.renewSessions([], 6_000)).toEqual(new Set());
    });

    it('omit attempts on shards that were accepted without them', async () => {
      const scene = await Scene.open(open);
      await scene.enrolled('b');
      await scene.runningJob({ shards: { count: 2 }, quorum: 2 });
      const leases = await scene.claim(['a', 'b']);
      // Under one signature, so that the shards stay in one chunk.
      const signed = (index: number) => ({ signature: '5'.repeat(128), batch: { leaves: new Uint8Array(64), index } });
      const votes = leases.filter(({ device }) => device === 'a').map((lease, n) => scene.vote(lease, 'accept', signed(n)));
      await scene.store.commit(votes);
      expect(await scene.attemptStates(null)).toEqual(['voted', 'leased', 'voted', 'leased']);
      expect(await scene.store.openSession('b', CAPABILITIES, 2_000)).toMatchObject({ attempts: [] });
    });

    it('get different epochs when they are opened concurrently', async () => {
      const scene = await Scene.open(open);
      await scene.enrolled('a');
      const sessions = await Promise.all(Array.from({ length: 5 }, () => scene.store.openSession('a', CAPABILITIES, 2_000)));
      expect(sessions.map((session) => session?.sessionEpoch ?? 0).sort((a, b) => a - b)).toEqual([1, 2, 3, 4, 5]);
    });

    it('are refused for unknown and revoked devices', async () => {
      const scene = await Scene.open(open);
      const { store } = scene;
      await scene.enrolled('a');
      expect(await store.openSession('x', CAPABILITIES, 2_000)).toBeNull();
      await store.openSession('a', CAPABILITIES, 2_000);
      expect(await store.setDeviceState('a', null, 'revoked', 3_000)).toBe(true);
      expect(await store.renewSessions([{ device: 'a', sessionEpoch: 1 }], 4_000)).toEqual(new Set());
      expect(await store.setDeviceState('a', 1, 'present', 4_000)).toBe(false);
      expect(await store.setDrain('a', 4_000), 'by a drain that began before').toBe(false);
      expect(await store.openSession('a', CAPABILITIES, 4_000)).toBeNull();
      expect(await store.findDevice('a')).toMatchObject({ state: 'revoked' });
    });

    it('change the state of their own device, and only while they are the latest', async () => {
      const scene = await Scene.open(open);
      const { store } = scene;
      await scene.enrolled('a');
      await store.openSession('a', CAPABILITIES, 2_000);
      await store.openSession('a', CAPABILITIES, 2_000);
      expect(await store.setDeviceState('a', 1, 'absent', 3_000)).toBe(false);
      expect(await store.findDevice('a')).toMatchObject({ state: 'present' });
      expect(await store.setDeviceState('a', 2, 'absent', 3_000)).toBe(true);
      expect(await store.findDevice('a')).toMatchObject({ state: 'absent' });
      expect(await store.setDeviceState('x', null, 'absent', 3_000)).toBe(false);
    });

    it('neither start nor end the drain of an admin', async () => {
      const scene = await Scene.open(open);
      const { store } = scene;
      await scene.enrolled('a');
      for (const endsAt of [9_000, 7_000, 8_000]) expect(await store.setDrain('a', endsAt)).toBe(true);
      expect(await store.findDevice('a')).toMatchObject({ state: 'enrolled', drainEndsAt: 7_000 });
      expect(await store.openSession('a', CAPABILITIES, 2_000)).toMatchObject({ device: { state: 'draining' } });
      await store.setDeviceState('a', 1, 'absent', 3_000);
      expect(await store.findDevice('a')).toMatchObject({ state: 'absent', drainEndsAt: 7_000 });
      expect(await store.openSession('a', CAPABILITIES, 4_000)).toMatchObject({ device: { state: 'draining', drainEndsAt: 7_000 } });
      await store.setDrain('a', null);
      expect(await store.findDevice('a')).toMatchObject({ state: 'present' });
      expect(await store.findDevice('a')).not.toHaveProperty('drainEndsAt');
    });

    it("return the device's attempts that may still vote", async () => {
      const scene = await Scene.open(open);
      await scene.enrolled('a');
      await scene.runningJob({ shards: { count: 6 }, quorum: 2 });
      const mine = await scene.claim(['a']);
      await scene.claim(['b']);
      const [, suspect, expired, failed, voted, settled] = mine;
      if (!suspect || !expired || !failed || !voted || !settled) throw new Error('leases are missing');
      const other = (await scene.store.attemptsOf(settled.job, settled.index)).find(({ device }) => device === 'b');
      if (!other) throw new Error('the other lease is missing');
      await scene.store.commit([
        scene.end(suspect, 'suspect'),
        scene.end(expired, 'expired'),
        scene.end(failed, 'failed'),
        scene.vote(voted),
        scene.vote({ ...settled, fence: other.fence, device: 'b' }, 'accept'),
      ]);
      const session = await scene.store.openSession('a', CAPABILITIES, 2_000);
      expect(session?.attempts.map(({ index, state }) => [index, state])).toEqual([
        [0, 'leased'],
        [1, 'suspect'],
        [2, 'expired'],
      ]);
    });
  });

  it('replaces the characters that PostgreSQL cannot store', async () => {
    const { store } = await Scene.open(open);
    await store.createApiKey({ ...KEY, name: 'nul \0 lone \ud800' }, 'hash-1');
    expect((await store.findApiKeys(['hash-1'])).get('hash-1')).toMatchObject({ name: 'nul \ufffd lone \ufffd' });
  });
}
