import { describe, expect, it } from 'vitest';

import { jobId, object, type OpenStore, Scene } from './store-scene.ts';

const WANTED = { id: 'e', tenant: 'acme', name: 'conda: numpy', platform: 'linux-x64', build: jobId(1) } as const;
const BUILT = { id: object('tree').sha256, archive: object('archive'), platform: 'linux-x64', layout: 'prefix' } as const;

export function storeEnvironmentsContract(open: OpenStore): void {
  describe('environments', () => {
    it('have one build however many jobs claim them, and only that build completes or deletes them', async () => {
      const { store } = await Scene.open(open);
      const claims = await Promise.all([1, 2, 3].map((n) => store.claimEnvironment({ ...WANTED, build: jobId(n) }, 10)));
      const build = claims[0]?.build ?? '';
      const row = { ...WANTED, build, built: null, builder: null, createdAt: 10, usedAt: 10 };
      expect(claims).toEqual([row, row, row]);
      await store.completeEnvironment('e', jobId(4), BUILT, 'd');
      await store.deleteEnvironment('e', jobId(4));
      expect(await store.findEnvironment('e')).toEqual(row);
      await store.completeEnvironment('e', build, BUILT, 'd');
      expect(await store.claimEnvironment(WANTED, 5)).toEqual({ ...row, built: BUILT, builder: 'd' });
      await store.deleteEnvironment('e', build);
      await store.completeEnvironment('e', build, BUILT, 'd');
      expect(await store.findEnvironment('e')).toBeNull();
    });

    it('are listed by tenant and last use, and keep their archives until they are pruned', async () => {
      const { store } = await Scene.open(open);
      await store.recordObjects([BUILT.archive], 1);
      await store.claimEnvironment(WANTED, 10);
      await store.completeEnvironment('e', WANTED.build, BUILT, 'd');
      await store.claimEnvironment({ ...WANTED, id: 'f', tenant: 'other' }, 5);
      await store.claimEnvironment({ ...WANTED, id: 'f', tenant: 'other' }, 20);
      const listed = async (tenant: string | null): Promise<string[]> => (await store.listEnvironments(tenant)).map(({ id }) => id);
      expect(await store.pruneEnvironments(20, false, {}, ['e'])).toBe(0);
      expect(await store.pruneEnvironments(20, true)).toBe(1);
      expect([await listed(null), await listed('acme'), await store.findUnwanted(100, 10)]).toEqual([['f', 'e'], ['e'], []]);
      expect(await store.pruneEnvironments(20, false)).toBe(1);
      expect([await listed(null), await store.findUnwanted(100, 10)]).toEqual([['f'], [BUILT.archive.sha256]]);
    });

    it('are built by the devices that a token or an admin makes builders', async () => {
      const { store } = await Scene.open(open);
      await store.createEnrolmentToken({ hash: 't', name: 'local', uses: 1, createdAt: 1, expiresAt: 100, builder: true });
      expect(await store.enrol('t', { id: 'd', name: 'desk', publicKey: 'key' }, 2)).toMatchObject({ builder: true });
      await store.changeDevices(['d'], { builder: false });
      expect((await store.listDevices()).map(({ builder }) => builder)).toEqual([undefined]);
      await store.changeDevices(['d'], { builder: true });
      expect(await store.findDevice('d')).toMatchObject({ builder: true });
    });
  });
}
