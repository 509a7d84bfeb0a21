import { describe, expect, it } from 'vitest';

import type { NewAuditEvent } from '#store/access-log.ts';
import type { ApiKeyRow } from '#store/rows.ts';

import { type OpenStore, Scene } from './store-scene.ts';

function event(at: number, tenant: string | null, more: Partial<NewAuditEvent> = {}): NewAuditEvent {
  const who = { keyId: 'k', actor: 'ann', role: 'admin', address: '::1' } as const;
  return { at, tenant, ...who, action: 'POST /api/keys', target: null, status: 201, requestId: `request-${at}`, details: {}, ...more };
}

export function storeAccessLogContract(open: OpenStore): void {
  describe('the audit log and sign-ins', () => {
    it('stores each event once, filters and pages them, and prunes by age and count', async () => {
      const { store } = await Scene.open(open);
      const last = event(2 ** 40, 'a', {
        keyId: 'other',
        target: 'job',
        action: 'PUT /api/Last',
        status: 400,
        details: { name: 'nul \0', models: ['m'] },
      });
      await store.recordAuditEvents([event(1, 'a', { actor: 'nul \0' }), event(2, null), event(3, 'b'), last]);
      const times = async (query: object = {}): Promise<number[]> => (await store.auditEvents({ limit: 9, ...query })).map(({ at }) => at);
      const [newest, second] = await store.auditEvents({ limit: 2 });
      expect(newest).toEqual({ ...last, id: expect.any(Number) });
      expect(await times({ before: second?.id })).toEqual([2, 1]);
      expect(await times({ tenant: 'a' })).toEqual([last.at, 1]);
      expect(await times({ keyId: 'k', from: 2 })).toEqual([3, 2]);
      expect(await times({ target: 'job' })).toEqual([last.at]);
      expect(await times({ action: 'put /API/l' })).toEqual([last.at]);
      expect([await times({ action: '%' }), await times({ action: '\0' })]).toEqual([[], []]);
      expect(await times({ failed: true })).toEqual([last.at]);
      await store.pruneAuditEvents(2, 100);
      expect(await times()).toEqual([last.at, 3, 2]);
      await store.pruneAuditEvents(0, 2);
      await store.recordAuditEvents([last]);
      expect(await times()).toEqual([last.at, 3]);
    });

    it('gives a code to one caller before it expires, and prunes only unused sessions', async () => {
      const { store } = await Scene.open(open);
      const code = { hash: 'h', tenant: 'a', name: 'ann', role: 'admin', expiresAt: 2 ** 40, issuedBy: 'key', encryptedKey: 'e' } as const;
      await store.createSignInCode(code);
      expect([await store.findSignInCode('h', 1), await store.findSignInCode('h', code.expiresAt)]).toEqual([code, null]);
      expect(await store.takeSignInCode('h', code.expiresAt)).toBeNull();
      expect((await Promise.all([store.takeSignInCode('h', 1), store.takeSignInCode('h', 1)])).filter(Boolean)).toEqual([code]);

      const key: ApiKeyRow = {
        id: 'key',
        tenant: 'a',
        name: 'a',
        role: 'inference',
        createdAt: 1,
        revokedAt: null,
        expiresAt: 5,
        models: ['m*'],
      };
      await store.createApiKey(key, 'key');
      for (const [id, expiresAt] of Object.entries({ ended: 5, open: 6, used: 5 }))
        await store.createApiKey({ ...key, id, expiresAt, session: true }, id);
      const ofCli = { ...key, id: 'vim', expiresAt: 5, session: true, cli: true } as const;
      await store.createApiKey(ofCli, 'vim');
      await store.saveBatch({ id: 'b', tenant: 'a', apiKey: 'used', open: false, body: '{}', createdAt: 1 });
      await store.pruneSignIns(5);
      expect((await store.listApiKeys()).map(({ id }) => id)).toEqual(['key', 'open', 'used', 'vim']);
      expect(await store.findApiKey('vim')).toEqual(ofCli);
      expect([await store.findApiKey('key'), await store.findApiKey('ended')]).toEqual([key, null]);
    });
  });
}
