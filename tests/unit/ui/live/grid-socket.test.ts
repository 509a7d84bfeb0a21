import { afterEach, beforeEach, describe, expect, it } from 'vitest';

import { startFakeGrid, type FakeGrid } from '#tests/support/fake-grid.ts';
import { inventDevice, inventJob } from '#tests/support/invented-jobs.ts';
import { manualTiming } from '#tests/support/manual-timing.ts';

import { createGridHttp } from '../../../../ui/src/live/grid-http.ts';
import { connectGrid, type Connection, type GridSocket } from '../../../../ui/src/live/grid-socket.ts';
import { watchJob } from '../../../../ui/src/live/job-watch.ts';
import type { GridProblem } from '../../../../ui/src/live/problem.ts';
import type { Source } from '../../../../ui/src/live/source.ts';
import type { Timing } from '../../../../ui/src/live/timing.ts';

/** The sockets are real here, so the time is too. */
const timing: Timing = {
  now: () => performance.now(),
  after(ms, run) {
    const id = setTimeout(run, ms);
    return () => clearTimeout(id);
  },
  nextFrame: (run) => void setImmediate(run),
};

function until<T>(source: Source<T>, holds: (value: T) => boolean): Promise<T> {
  return new Promise((resolve) => {
    const look = (): void => {
      if (!holds(source.get())) return;
      off();
      resolve(source.get());
    };
    const off = source.subscribe(look);
    look();
  });
}
const phase = (wanted: Connection['phase']) => (connection: Connection) => connection.phase === wanted;

describe('connectGrid, over real sockets', () => {
  const devices = [inventDevice(0), inventDevice(1)];
  let grid: FakeGrid;
  let socket: GridSocket;
  const job = () => inventJob({ name: 'real-sockets', shards: 5, devices, shardState: () => 'sealed', state: 'done' });

  beforeEach(async () => {
    grid = await startFakeGrid({ jobs: [job()], devices: devices.map((device) => device.summary) });
    socket = connectGrid({ url: grid.url, key: grid.key, timing, probeEveryMs: 0 });
  });
  afterEach(async () => {
    socket.close();
    await grid.close();
  });

  it('connects, sends a request, and measures the round trip', async () => {
    expect(socket.connection.get()).toEqual({ phase: 'connecting', problem: null });
    await until(socket.connection, phase('connected'));
    expect(await socket.request('jobs')).toMatchObject([{ name: 'real-sockets' }]);
    const now = socket.connection.get();
    expect(now.phase === 'connected' && now.lagMs !== null && now.lagMs >= 0 && now.lagMs < 5_000).toBe(true);
  });

  it('reports the coordinator’s error for a wrong key', async () => {
    const outsider = connectGrid({ url: grid.url, key: 'wrong', timing, probeEveryMs: 0 });
    const refused = await until(outsider.connection, phase('refused'));
    expect(refused).toMatchObject({ problem: { code: 'UNAUTHENTICATED', message: 'This key is unknown or was revoked.' } });
    outsider.close();
  });

  it('does not take a database outage for a refused key', async () => {
    const isBack = grid.loseDatabase();
    const phases: string[] = [];
    const early = connectGrid({
      url: grid.url,
      key: grid.key,
      timing: { ...timing, after: (_, run) => timing.after(1, run) },
      probeEveryMs: 0,
    });
    early.connection.subscribe(() => phases.push(early.connection.get().phase));
    await until(early.connection, (now) => now.phase === 'connecting' && now.problem?.code === 'DATABASE');
    isBack();
    await until(early.connection, phase('connected'));
    expect(phases).not.toContain('refused');
    early.close();
  });

  it('stops retrying once it is closed', async () => {
    grid.loseDatabase();
    const clock = manualTiming();
    const failed = connectGrid({ url: grid.url, key: grid.key, timing: clock, probeEveryMs: 0 });
    failed.connection.subscribe(() => failed.close());
    await until(failed.connection, (now) => now.phase === 'connecting' && now.problem?.code === 'DATABASE');
    expect(clock.waiting).toBe(0);
  });

  it('rejects with the coordinator’s error', async () => {
    await until(socket.connection, phase('connected'));
    const problem = await socket
      .request('watch', { job: '6f1f8a52-0000-4000-8000-000000000000' })
      .catch((error: GridProblem) => error.problem);
    expect(problem).toMatchObject({ code: 'NOT_FOUND', fix: 'Look at the list of jobs.' });
  });

  it('reports an unreachable coordinator, and connects later', async () => {
    grid.cut();
    const early = connectGrid({ url: grid.url, key: grid.key, timing, probeEveryMs: 0 });
    await until(early.connection, (now) => now.phase === 'connecting' && now.problem?.code === 'UNREACHABLE');
    grid.restore();
    await until(early.connection, phase('connected'));
    early.close();
  });

  it('reconnects, and resyncs a watched job', async () => {
    await until(socket.connection, phase('connected'));
    const { id } = job().summary;
    const watch = watchJob({ socket, timing, job: id });
    await until(watch.view, (view) => view.phase === 'live');
    grid.cut();
    await until(socket.connection, phase('lost'));
    expect(watch.view.get().phase).toBe('behind');
    grid.restore();
    grid.move(id, [[2, 'failed']]);
    await until(watch.view, (view) => view.phase === 'live');
    expect([...watch.view.get().states]).toEqual([4, 4, 5, 4, 4]);
    watch.close();
  });

  it.each(['an answer', 'an event'])(
    'says when it last heard the grid, by %s: after a night asleep old figures were called fresh',
    async (what) => {
      const clock = manualTiming();
      const asleep = connectGrid({ url: grid.url, key: grid.key, timing: clock, probeEveryMs: 0 });
      await until(asleep.connection, phase('connected'));
      clock.advance(60_000);
      if (what === 'an answer') await asleep.request('jobs');
      else
        await new Promise<void>((received) => {
          asleep.on('jobs:changed', () => received());
          grid.add(job());
        });
      const since = clock.now();
      clock.advance(8 * 3_600_000);
      grid.cut();
      expect(await until(asleep.connection, phase('lost'))).toEqual({ phase: 'lost', since });
      asleep.close();
    },
  );

  it('reconnects when requests time out on a dead connection', async () => {
    const resume = grid.holdAnswers();
    const dead = connectGrid({ url: grid.url, key: grid.key, timing, probeEveryMs: 1, answerWithinMs: 50 });
    await until(dead.connection, phase('connected'));
    await until(dead.connection, phase('lost'));
    resume();
    await until(dead.connection, (now) => now.phase === 'connected' && now.lagMs !== null);
    dead.close();
  });

  it('resyncs after a gap in the deltas', async () => {
    await until(socket.connection, phase('connected'));
    const { id } = job().summary;
    const watch = watchJob({ socket, timing, job: id });
    await until(watch.view, (view) => view.phase === 'live');
    grid.move(id, [[0, 'failed']], 'unheard');
    grid.move(id, [[1, 'failed']]);
    await until(watch.view, (view) => view.phase === 'live' && view.states[0] === 5);
    expect([...watch.view.get().states]).toEqual([5, 5, 4, 4, 4]);
    expect(grid.asked.filter((what) => what === 'watch')).toHaveLength(2);
    watch.close();
  });
});

describe('createGridHttp, over real HTTP', () => {
  const job = inventJob({
    name: 'real http',
    shards: 3,
    devices: [inventDevice(0), inventDevice(1)],
    shardState: (i) => (i === 2 ? 'provisional' : 'sealed'),
    hasMerge: true,
  });
  const { id } = job.summary;
  let grid: FakeGrid;
  beforeEach(async () => {
    grid = await startFakeGrid({ jobs: [job] });
  });
  afterEach(() => grid.close());
  const http = (key = grid.key) => createGridHttp({ base: grid.url, key, fetch: (url, init) => fetch(url, init) });

  it('acts on a job', async () => {
    await http().control(id, 'pause');
    expect(grid.asked).toEqual([`POST /api/jobs/${id}/pause`]);
  });

  it('downloads the result under the name that the grid gives', async () => {
    const file = await http().resultFile(id, 'fallback');
    expect(file.name).toBe('real http.txt');
    expect(Buffer.from(file.bytes).toString()).toBe('real http 2\n');
  });

  it('fetches the output of a shard', async () => {
    expect(Buffer.from(await http().outputBytes(id, 1)).toString()).toBe('real http 1\n');
  });

  it('returns null for a receipt that does not exist yet', async () => {
    expect(await http().receiptOrNull(id, 2)).toBeNull();
    expect(await http().receiptOrNull(id, 1)).toMatchObject({ version: 1, leaf: { shard: 1 } });
  });

  it('rejects with the error of the response', async () => {
    await expect(http('wrong').control(id, 'pause')).rejects.toMatchObject({ problem: { code: 'UNAUTHENTICATED' } });
    await expect(
      http()
        .receiptOrNull('6f1f8a52-0000-4000-8000-000000000000', 0)
        .then((receipt) => receipt ?? 'none'),
    ).resolves.toBe('none');
  });

  it('rejects with UNREACHABLE when nothing responds, and with the abort when it was aborted', async () => {
    grid.cut();
    await expect(http().outputBytes(id, 0)).rejects.toMatchObject({ problem: { code: 'UNREACHABLE' } });
    const abort = new AbortController();
    abort.abort();
    await expect(http().outputBytes(id, 0, abort.signal)).rejects.toMatchObject({ name: 'AbortError' });
  });
});
