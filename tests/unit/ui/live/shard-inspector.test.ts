import { afterEach, beforeEach, describe, expect, it } from 'vitest';

import { SHARD_STATES, type ShardState } from '#contract/jobs/job-states.ts';
import { detailOf, inventDevice, inventJob, receiptOf, type InventedJob } from '#tests/support/invented-jobs.ts';
import { manualTiming, type ManualTiming } from '#tests/support/manual-timing.ts';
import { scriptedSocket, type ScriptedSocket } from '#tests/support/scripted-socket.ts';

import { GridProblem, UNREACHABLE } from '../../../../ui/src/live/problem.ts';
import { inspectShard, type ShardInspector } from '../../../../ui/src/live/shard-inspector.ts';
import { checkReceipt } from '../../../../ui/src/worker/receipt-check.ts';

const devices = [0, 1, 2, 3].map((n) => inventDevice(n));
const jobWith = (state: ShardState): InventedJob => inventJob({ name: 'inspected', shards: 3, devices, shardState: () => state });
const byte = (state: ShardState): number => SHARD_STATES.indexOf(state);

describe('inspectShard', () => {
  let socket: ScriptedSocket;
  let timing: ManualTiming;
  let inspector: ShardInspector;
  let receipt: (shard: number) => Promise<unknown>;
  let fetched: number[];
  const first = () => {
    const [request] = socket.open;
    if (!request) throw new Error('nothing was asked');
    return request;
  };
  const untilProof = async (phase: string): Promise<void> => {
    for (let tick = 0; tick < 50 && inspector.view.get().proof.phase !== phase; tick++) await Promise.resolve();
    expect(inspector.view.get().proof.phase).toBe(phase);
  };

  beforeEach(() => {
    socket = scriptedSocket();
    timing = manualTiming();
    fetched = [];
    receipt = async () => null;
    const http = {
      receiptOrNull: (_: string, shard: number) => {
        fetched.push(shard);
        return receipt(shard);
      },
    };
    inspector = inspectShard({
      socket,
      timing,
      http,
      verify: async (raw, claim) => checkReceipt(raw, claim),
      job: jobWith('pending').summary.id,
    });
  });
  afterEach(() => {
    inspector.close();
    expect(timing.waiting).toBe(0);
  });

  it('asks for the chosen shard once', async () => {
    inspector.choose(1);
    inspector.choose(1);
    expect(socket.open).toHaveLength(1);
    expect(inspector.view.get().phase).toBe('loading');
    await first().answer(detailOf(jobWith('voting'), 1));
    expect(inspector.view.get()).toMatchObject({ phase: 'ready', detail: { index: 1, state: 'voting' }, proof: { phase: 'recorded' } });
    expect(fetched).toEqual([]);
  });

  it('asks again when the state of the shard changes, and only then', async () => {
    inspector.choose(0);
    await first().answer(detailOf(jobWith('provisional'), 0));
    inspector.touch(byte('provisional'), 2);
    inspector.touch(byte('provisional'), 9);
    expect(socket.open).toHaveLength(0);
    inspector.touch(byte('sealed'), 9);
    expect(socket.open).toHaveLength(1);
  });

  it('asks at most once a second while votes come in and the shard is open', async () => {
    inspector.choose(0);
    await first().answer(detailOf(jobWith('voting'), 0));
    for (let votes = 1; votes < 20; votes++) inspector.touch(byte('voting'), votes);
    expect(socket.open).toHaveLength(0);
    timing.advance(1_000);
    expect(socket.open).toHaveLength(1);
  });

  it('verifies the receipt of a sealed shard', async () => {
    const job = jobWith('sealed');
    receipt = async (shard) => receiptOf(job, shard);
    inspector.choose(2);
    await first().answer(detailOf(job, 2));
    await untilProof('checked');
    expect(inspector.view.get().proof).toMatchObject({ check: { valid: true, reasons: [], votes: [{ valid: true }, { valid: true }] } });
  });

  it('rejects a valid receipt of another shard', async () => {
    const job = jobWith('sealed');
    receipt = async () => receiptOf(job, 1);
    inspector.choose(2);
    await first().answer(detailOf(job, 2));
    await untilProof('checked');
    expect(inspector.view.get().proof).toMatchObject({ check: { valid: false, reasons: ['the receipt is about another shard'] } });
  });

  it('shows signatures as recorded while there is no receipt', async () => {
    inspector.choose(0);
    await first().answer(detailOf(jobWith('sealed'), 0));
    await untilProof('recorded');
    expect(fetched).toEqual([0]);
  });

  it('says so when the receipt cannot be fetched', async () => {
    receipt = async () => {
      throw new GridProblem({ code: 'BUSY', message: 'later' });
    };
    inspector.choose(0);
    await first().answer(detailOf(jobWith('sealed'), 0));
    await untilProof('unchecked');
    expect(inspector.view.get().proof).toMatchObject({ problem: { code: 'BUSY' } });
  });

  it('repeats a request that a lost connection interrupted', async () => {
    inspector.choose(0);
    socket.become({ phase: 'lost', since: 0 });
    await first().fail(new GridProblem(UNREACHABLE));
    timing.advance(2_000);
    expect([inspector.view.get().phase, socket.open.length]).toEqual(['failed', 0]);
    socket.become({ phase: 'connected', lagMs: null });
    socket.become({ phase: 'connected', lagMs: 12 });
    expect(socket.open).toHaveLength(1);
    await first().answer(detailOf(jobWith('voting'), 0));
    expect(inspector.view.get()).toMatchObject({ phase: 'ready', problem: null });
  });

  it('reads the shard again after a reconnect', async () => {
    inspector.choose(0);
    await first().answer(detailOf(jobWith('voting'), 0));
    inspector.touch(byte('voting'), 1);
    socket.become({ phase: 'lost', since: 0 });
    socket.become({ phase: 'connected', lagMs: null });
    await first().answer(detailOf(jobWith('provisional'), 0));
    expect(inspector.view.get().detail?.state).toBe('provisional');
  });

  it('checks the signatures when the receipt can be fetched again, and says meanwhile why not', async () => {
    const job = jobWith('sealed');
    receipt = async () => {
      throw new GridProblem({ code: 'DATABASE', message: 'away' });
    };
    inspector.choose(2);
    await first().answer(detailOf(job, 2));
    await untilProof('unchecked');
    receipt = async (shard) => receiptOf(job, shard);
    timing.advance(2_000);
    await first().answer(detailOf(job, 2));
    await untilProof('checked');
    expect(fetched).toEqual([2, 2]);
  });

  it('drops an answer about a shard that is not chosen any more', async () => {
    inspector.choose(0);
    const old = first();
    inspector.choose(1);
    await old.answer(detailOf(jobWith('voting'), 0));
    expect(inspector.view.get()).toMatchObject({ phase: 'loading', index: 1, detail: null });
  });

  it('asks the user to reload the page when it cannot parse the shard, as after an upgrade', async () => {
    inspector.choose(0);
    await first().answer({ ...detailOf(jobWith('voting'), 0), new: true });
    expect(inspector.view.get()).toMatchObject({ phase: 'failed', problem: { fix: 'Reload this page: the grid was updated.' } });
  });

  it("fails with the grid's message, and shows nothing when no shard is selected", async () => {
    inspector.choose(0);
    await first().fail(new GridProblem({ code: 'NOT_FOUND', message: 'no shard 0' }));
    expect(inspector.view.get()).toMatchObject({ phase: 'failed', problem: { message: 'no shard 0' } });
    inspector.choose(null);
    expect(inspector.view.get()).toMatchObject({ phase: 'none', index: null });
  });
});
