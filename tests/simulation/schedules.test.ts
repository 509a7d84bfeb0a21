import { describe, expect, it } from 'vitest';

import { changeSchedule, saveSchedule } from '#gateway/rest/save-schedule.ts';
import { controlSchedule } from '#actors/schedule/advance-schedule.ts';
import { schedulesActor } from '#actors/schedule/schedules.actor.ts';
import { NewSchedule, ScheduleChange, type ScheduleOptions } from '#contract/schedules/schedules.ts';
import { GridError } from '#runtime/errors.ts';
import type { ApiKeyRow } from '#store/rows.ts';
import { DEFAULT_POLICY } from '#store/tenant-policy.ts';
import { jobId } from '#tests/contract/store-scene.ts';
import { type Stage, withSystem } from '#tests/support/actors.ts';
import { logRecord } from '#tests/support/log-record.ts';
import { simulatedGrid } from '#tests/support/simulated-grid.ts';

const MINUTE = 60_000;
const HOOK = 'https://hooks.example.com/T0/very-secret';

/** A grid without devices, so a run goes on until its deadline. Two actors compete for its schedule, which is due every ten minutes. */
async function sceneOf(stage: Stage) {
  const { host, system } = stage;
  const grid = await simulatedGrid(stage);
  const { store, services, jobService: jobs } = grid;
  const start = host.clock.wall();
  const world = { isServing: true };
  for (const id of ['one', 'two']) {
    const args = { store, jobs, log: logRecord(), isServing: () => world.isServing };
    system.spawn({ id, actor: schedulesActor, restart: 'permanent', args });
  }
  const addKey = (id: string, more: Partial<ApiKeyRow> = {}) =>
    store.createApiKey({ id, tenant: 'acme', name: id, role: 'submitter', createdAt: start, revokedAt: null, ...more }, id);
  await addKey('ann');
  await store.setTenantPolicy('acme', { ...DEFAULT_POLICY, allowHosts: ['hooks.example.com:443', 'data.example.com:443'] }, start);

  const shown = async () => (await store.listSchedules({}))[0];

  return {
    host,
    grid,
    store,
    world,
    start,
    addKey,
    shown,
    control: async (action: 'run' | 'pause' | 'resume') =>
      controlSchedule({ store, jobs, now: host.clock.wall() }, (await shown()) ?? expect.fail(), action),
    change: async (settings: ScheduleChange) =>
      changeSchedule(services, (await shown()) ?? expect.fail(), ScheduleChange.parse(settings), host.clock.wall()),
    create: (settings: Partial<ScheduleOptions> = {}, steps: object[] = [{ deadlineSeconds: 1 }], keyId = 'ann', name = keyId) => {
      const specs = steps.map((step) => ({ version: 1, name: 'work', run: 'true', shards: { count: 1 }, ...step }));
      const given = specs.map((spec, n) => ({ id: jobId(n), spec, notify: [{ to: HOOK, on: 'when' in spec ? 'failure' : 'end' }] }));
      const order = {
        ...NewSchedule.parse({ cron: '*/10 * * * *', ...settings, jobs: given }),
        id: jobId(99),
        tenant: 'acme',
        name: 'often',
      };
      return saveSchedule(services, order, { keyId, tenant: 'acme', name, role: 'submitter' }, host.clock.wall());
    },
    until: (minute: number) => host.advance(start + minute * MINUTE - host.clock.wall()),
    /** No coordinator runs until then. */
    downUntil: (minute: number) => host.freeze(start + minute * MINUTE - host.clock.wall()),
    /** The minute at which each job was due, and its state. */
    runs: async () =>
      (await jobs.list(null, 99)).map(({ schedule, state }) => `${((schedule?.dueAt ?? 0) - start) / MINUTE} ${state}`).sort(),
    notices: async () => (await store.listNotices({ limit: 99 })).filter(({ job }) => job === null).map((n) => `${n.type}: ${n.reason}`),
  };
}

function play(scene: (parts: Awaited<ReturnType<typeof sceneOf>>) => Promise<void>): Promise<void> {
  return withSystem(async (stage) => {
    const parts = await sceneOf(stage);
    await scene(parts);
    await parts.grid.close();
  });
}

describe('a schedule', () => {
  it.each([30, 500])('runs on time after the clock was %i days ahead, with a key that expires in 180', (days) =>
    play(async ({ host, create, addKey, until, runs, shown, start }) => {
      await addKey('bob', { expiresAt: start + 180 * 1_440 * MINUTE });
      await create({}, undefined, 'bob');
      host.skewWall(days * 1_440 * MINUTE);
      await host.advance(20_000);
      const early = await runs();
      expect([early, (await shown())?.state]).toEqual(days === 30 ? [['10 failed'], 'active'] : [[], 'stopped']);
      host.skewWall(-days * 1_440 * MINUTE);
      await until(21);
      expect(await runs()).toEqual([...early, '10 failed', '20 failed']);
      expect(await shown()).toMatchObject({ state: 'active', reason: null });
    }),
  );

  it('stores an expression that requires both day fields if Vixie cron does', () =>
    play(async ({ create, change }) => {
      expect((await create({ cron: '0 0 */2 * MON' })).cron).toBe('0 0 */2 * +MON');
      expect((await change({ cron: '0 0 1-7 * */7' })).cron).toBe('0 0 1-7 * +*/7');
    }));

  it('does not catch up on the days by which the clock was behind', () =>
    play(async ({ host, create, until, runs }) => {
      await create({ missed: 'all' });
      await until(11);
      host.skewWall(-30 * 1_440 * MINUTE);
      await host.advance(20_000);
      host.skewWall(30 * 1_440 * MINUTE);
      await until(21);
      expect(await runs()).toEqual(['10 failed', '20 failed']);
    }));

  it.each([
    ['once', ['10 failed']],
    ['skip', []],
    ['all', ['10 failed', '20 failed', '30 failed']],
  ] as const)('after missed times with `missed: %s`', (missed, expected) =>
    play(async ({ create, downUntil, until, runs, notices, shown, start }) => {
      await expect(create({ missed: 'all', overlap: 'skip' })).rejects.toMatchObject({ path: 'overlap' });
      await create({ missed });
      await downUntil(37);
      await until(38);
      expect(await runs()).toEqual(expected);
      expect(await shown()).toMatchObject({ state: 'active', nextAt: start + 40 * MINUTE });
      expect(await notices()).toEqual(missed === 'skip' ? ['schedule.failed: an outage left out the runs from 2026-01-01 00:10'] : []);
    }),
  );

  it.each([
    [{}, { run: 'echo {date}' }, 'all', 'wait'],
    [{}, { env: { DAY: '{DATE}' } }, 'all', 'wait'],
    [{ overlap: 'allow' }, { outputs: ['{date}.csv'] }, 'all', 'allow'],
    [{ overlap: 'skip' }, { run: 'echo {date}' }, 'once', 'skip'],
    [{ missed: 'once' }, { run: 'echo {date}' }, 'once', 'skip'],
    [{}, { run: 'date' }, 'once', 'skip'],
  ] as const)('with %j and the job %j has `missed: %s` and `overlap: %s`', (settings, step, missed, overlap) =>
    play(async ({ create, change }) => {
      expect(await create(settings, [{}, step])).toMatchObject({ missed, overlap });
      expect(await change({ keep: 3 })).toMatchObject({ missed, overlap });
    }),
  );

  it('loses no day of a job with {date} to an outage or a long run', () =>
    play(async ({ create, downUntil, until, runs }) => {
      await create({ cron: '* * * * *' }, [{ run: 'echo {date}', deadlineSeconds: 70 }]);
      await downUntil(2.5);
      await until(6);
      expect((await runs()).map((run) => Number.parseInt(run)).slice(0, 3)).toEqual([1, 2, 3]);
    }));

  it('drops the times of a pause, and runs on request without moving its times', () =>
    play(async ({ create, control, until, runs, notices }) => {
      await create({ cron: '* * * * *', missed: 'all' }, [{ deadlineSeconds: 15 }]);
      await control('pause');
      await until(1.5);
      await control('run');
      await until(1.7);
      await expect(control('run')).rejects.toThrow('still going');
      await until(2.25);
      await control('resume');
      await control('run');
      await until(3.5);
      expect([await runs(), await notices()]).toEqual([['1.5 failed', '2.25 failed', '3 failed'], []]);
    }));

  it('changes only the named settings, and runs its jobs at the new times', () =>
    play(async ({ create, change, until, runs }) => {
      await create({ missed: 'all', keep: 5, timeZone: 'Europe/Berlin' });
      await expect(change({ overlap: 'skip' })).rejects.toMatchObject({ path: 'overlap' });
      await expect(change({ cron: 'at night' })).rejects.toMatchObject({ path: 'cron' });
      expect(await change({ cron: '* * * * *' })).toMatchObject({ missed: 'all', keep: 5, timeZone: 'Europe/Berlin', key: { id: 'ann' } });
      await until(2.5);
      expect(await runs()).toEqual(['1 failed', '2 failed']);
      await change({ keep: 1 });
      await until(2.9);
      expect(await runs()).toEqual(['2 failed']);
      expect((await change({ keep: null })).keep).toBeUndefined();
    }));

  it('deletes whole runs beyond `keep`, but not those of an earlier schedule of its name', () =>
    play(async ({ create, until, runs, store, shown }) => {
      await create({ cron: '* * * * *' });
      await until(1.5);
      const row = (await shown()) ?? expect.fail();
      await store.deleteSchedule('acme', 'often');
      await store.saveSchedule({ ...row, id: jobId(98), revision: 1 }, {});
      await create({ cron: '* * * * *', keep: 1, replace: true }, [{ deadlineSeconds: 1 }, { needs: [jobId(0)] }]);
      await until(4.5);
      expect(await runs()).toEqual(['1 failed', '4 failed', '4 failed']);
      expect(await shown()).toMatchObject({ needsTrim: false });
    }));

  it('is not missed by a short restart', () =>
    play(async ({ create, downUntil, until, runs }) => {
      await create({ missed: 'skip' });
      await downUntil(14);
      await until(15);
      expect(await runs()).toEqual(['10 failed']);
    }));

  it.each([
    ['skip', ['1 failed'], 1],
    ['wait', ['1 failed', '2 running'], 0],
    ['allow', ['1 failed', '2 running', '3 running'], 0],
  ] as const)('whose last run is still going with `overlap: %s`', (overlap, expected, noticeCount) =>
    play(async ({ create, until, runs, notices }) => {
      await create({ cron: '* * * * *', overlap }, [{ deadlineSeconds: 150 }]);
      await until(3.9);
      expect(await runs()).toEqual(expected);
      expect(await notices()).toHaveLength(noticeCount);
    }),
  );

  it.each(['was revoked', 'has expired'])('stops with one notice when its key %s', (end) =>
    play(async ({ create, until, store, start, addKey, runs, notices, shown }) => {
      await addKey('bob', end === 'has expired' ? { expiresAt: start + 2.2 * MINUTE } : {});
      await create({ cron: '2 * * * *' }, undefined, 'bob');
      await until(2.2);
      if (end === 'was revoked') await store.revokeApiKey('bob', start);
      await until(2.5);
      expect(await shown()).toMatchObject({ state: 'stopped' });
      expect(await notices()).toEqual([expect.stringContaining(`schedule.stopped: its key bob ${end}`)]);
      await addKey('renewed', { name: 'bob' });
      await create({ cron: '3 * * * *', replace: true }, undefined, 'renewed', 'bob');
      await until(3.5);
      expect(await runs()).toEqual(['2 failed', '3 failed']);
      expect(JSON.stringify(await store.listSchedules({}))).not.toContain('very-secret');
    }),
  );

  it('does not list a target twice if one step names it for failures only', () =>
    play(async ({ create }) => {
      const { targets } = await create({}, [{}, { needs: [jobId(0)], when: 'failed' }]);
      expect(targets).toMatchObject([{ to: 'hooks.example.com', on: 'end' }]);
    }));

  it('outlasts the browser session that created it', () =>
    play(async ({ create, addKey, start }) => {
      await addKey('browser', { session: true, issuedBy: 'ann', expiresAt: start + MINUTE });
      expect((await create({}, undefined, 'browser')).key).toEqual({ id: 'ann', name: 'ann', expiresAt: null });
    }));

  it('checks each run as a submission, reports a refusal, and leaves no step of that run', () =>
    play(async ({ create, until, store, shown, runs, notices }) => {
      await create({ cron: '* * * * *' }, [{}, { name: 'send', needs: [jobId(0)], network: { allow: ['data.example.com'] } }]);
      await store.setTenantPolicy('acme', { allowHosts: [] }, 0);
      await until(1.5);
      expect(await shown()).toMatchObject({ state: 'active' });
      expect(await runs()).toEqual(['1 cancelled']);
      expect(await notices()).toEqual([expect.stringMatching(/^schedule.failed: .* was refused: .* may not reach data.example.com/)]);
    }));

  it('completes a run after an outage, reports the delay once, and runs its last step although the first has failed meanwhile', () =>
    play(async ({ create, until, store, shown, runs, notices }) => {
      await create({ cron: '1 * * * *' }, [{ deadlineSeconds: 1 }, { needs: [jobId(0)] }, { needs: [jobId(1)], when: 'failed' }]);
      const createJob = store.createJob.bind(store);
      store.createJob = (job, epoch) =>
        job.spec.needs ? Promise.reject(new GridError('UNREACHABLE', 'disk full')) : createJob(job, epoch);
      await until(6.5);
      store.createJob = createJob;
      await until(7);
      expect(await notices()).toEqual([expect.stringContaining('is delayed: disk full')]);
      expect(await shown()).toMatchObject({ state: 'active', reason: null });
      expect(await runs()).toEqual(['1 failed', '1 failed', '1 running']);
    }));

  it('is left alone by a coordinator on standby, and by one whose clock is wrong', () =>
    play(async ({ create, until, world, store, runs }) => {
      await create({ cron: '* * * * *' });
      world.isServing = false;
      await until(1.5);
      store.clockSkew = async () => 86_400_000;
      world.isServing = true;
      await until(2);
      expect(await runs()).toEqual([]);
    }));

  it.each([
    [{ needs: [jobId(7)] }, 'needs'],
    [{ tenant: 'others' }, 'tenant'],
    [{ network: { allow: ['other.example.com'] } }, 'network.allow'],
    [{ stdin: { sha256: 'a'.repeat(64), size: 1 } }, 'stdin'],
  ] as const)('is refused at once with %j', (step, path) =>
    play(async ({ create, store }) => {
      await expect(create({}, [step])).rejects.toMatchObject({ path });
      expect(await store.listSchedules({})).toEqual([]);
    }),
  );

  it('replaces another only on request, and keeps a time that is due', () =>
    play(async ({ create, world, downUntil, start }) => {
      await create();
      world.isServing = false;
      await downUntil(11);
      await expect(create({ cron: '*/5 * * * *' })).rejects.toMatchObject({ code: 'CONFLICT' });
      expect(await create({ replace: true })).toMatchObject({ nextAt: start + 10 * MINUTE });
    }));
});
