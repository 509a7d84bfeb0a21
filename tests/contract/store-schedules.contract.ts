import { describe, expect, it } from 'vitest';

import type { ScheduleRow } from '#store/schedules/schedules.ts';

import { jobId, object, type OpenStore, Scene, spec } from './store-scene.ts';

const MODULE = object('scheduled', 5_000);
const steps = [{ id: jobId(1), spec: spec({ module: MODULE }), targets: [] }];
export const SCHEDULE: ScheduleRow = {
  id: jobId(9),
  tenant: 'acme',
  name: 'nightly',
  revision: 1,
  cron: '0 2 * * *',
  timeZone: 'UTC',
  missed: 'once',
  overlap: 'skip',
  key: { id: 'ann', name: 'ann', expiresAt: null },
  state: 'active',
  reason: null,
  nextAt: 1_000,
  targets: [{ to: 'mailto:ann@example.com', on: 'failure', digest: 'ann' }],
  lastRun: null,
};

export function storeSchedulesContract(open: OpenStore): void {
  describe('schedules', () => {
    it('stores one of concurrent changes with its notice, and none of a deleted schedule', async () => {
      const { store } = await Scene.open(open);
      expect(await store.saveSchedule(SCHEDULE, { steps })).toBe(true);
      expect(await store.saveSchedule({ ...SCHEDULE, id: jobId(8) }, { steps })).toBe(false);
      const next = { ...SCHEDULE, revision: 2, nextAt: 2_000 };
      const notice = { type: 'schedule.failed', reason: 'missed', at: 5 } as const;
      expect((await Promise.all([1, 2, 3].map(() => store.saveSchedule(next, { notice })))).filter(Boolean)).toHaveLength(1);
      expect(await store.listNotices({ limit: 9 })).toMatchObject([{ ...notice, tenant: 'acme', name: 'nightly' }]);
      expect(await store.listSchedules({ tenant: 'acme' })).toEqual([next]);
      expect([await store.scheduleSteps(SCHEDULE), await store.scheduleSteps(next)]).toEqual([null, steps]);
      expect([await store.deleteSchedule('others', 'nightly'), await store.deleteSchedule('acme', 'nightly')]).toEqual([false, true]);
      await store.saveSchedule({ ...SCHEDULE, id: jobId(8) }, { steps });
      expect(await store.saveSchedule(next, {})).toBe(false);
      expect(await store.listSchedules({ tenant: 'others' })).toEqual([]);
    });

    it('lists those that are due or whose key has ended, unless they have stopped', async () => {
      const { store } = await Scene.open(open);
      for (const [n, name] of ['due', 'expired', 'later', 'revoked', 'starting', 'stopped'].entries()) {
        const key = { id: name, tenant: 'acme', name, role: 'submitter', createdAt: 1, revokedAt: null } as const;
        await store.createApiKey({ ...key, expiresAt: name === 'expired' || name === 'stopped' ? 500 : 501 }, name);
        const nextAt = name === 'due' ? 500 : 501;
        const state = name === 'starting' || name === 'stopped' ? name : 'active';
        await store.saveSchedule({ ...SCHEDULE, id: jobId(n), name, state, nextAt, key: { ...SCHEDULE.key, id: name } }, { steps });
      }
      await store.revokeApiKey('revoked', 2);
      expect((await store.listSchedules({ dueAt: 500 })).map(({ name }) => name)).toEqual(['due', 'expired', 'revoked', 'starting']);
    });

    it('keeps their objects from the sweep and counts them for the quota, until they are deleted', async () => {
      const { store } = await Scene.open(open);
      await store.reserveUpload('acme', [MODULE], 1);
      await store.grantObjects('acme', [MODULE], 1);
      await store.saveSchedule(SCHEDULE, { steps });
      expect(await store.findUnwanted(9, 9)).toEqual([]);
      expect(await store.objectUsers([MODULE.sha256])).toEqual(new Map([[MODULE.sha256, ['schedule nightly']]]));
      const bytes = MODULE.size + JSON.stringify(steps).length;
      expect(await store.measureStorage('acme', 2)).toMatchObject({
        usedBytes: bytes,
        largest: [{ type: 'schedule', id: 'nightly', bytes }],
      });
      await store.deleteSchedule('acme', 'nightly');
      expect(await store.findUnwanted(9, 9)).toEqual([MODULE.sha256]);
      expect((await store.measureStorage('acme', 4)).usedBytes).toBe(0);
    });

    it('finds the jobs of a run by their ids', async () => {
      const scene = await Scene.open(open);
      for (const n of [1, 2]) await scene.queuedJob({}, { id: jobId(n) });
      const list = (ids: string[]) => scene.store.listJobs({ tenant: 'acme', ids, limit: 9 }, 1);
      expect([await list([jobId(2), jobId(3)]), await list([])]).toMatchObject([[{ id: jobId(2) }], []]);
    });
  });
}
