import { describe, expect, it, vi } from 'vitest';

import type { AttemptSpec } from '#contract/agent/agent-link.ts';
import { verifyReceipt } from '#contract/receipts/verify-receipt.ts';
import { sha256 } from '#runtime/identity/digest.ts';
import { verify } from '#runtime/identity/verify.ts';
import { unreachable } from '#runtime/objects/s3-errors.ts';
import { withSystem, type Stage } from '#tests/support/actors.ts';
import { receiptsOf } from '#tests/support/receipts-of.ts';
import type { Answer } from '#tests/support/simulated-device.ts';
import { simulatedGrid, type SimulatedGrid } from '#tests/support/simulated-grid.ts';

const JOB = '6b5d3f0a-8f5e-4b0e-9f3e-2b1d6c7a8e90';
const S3 = { endpoint: 'http://127.0.0.1:9', bucket: 'grid', region: 'us-east-1', accessKeyId: '', secretAccessKey: '' };
/** Longer than any of these jobs takes, in virtual time. */
const HORIZON_MS = 120_000;

function rightOutput(command: AttemptSpec): Uint8Array {
  return new TextEncoder().encode(`the result of shard ${command.shard}`);
}

const honest: Answer = (command) => ({ output: rightOutput(command) });

/** Advances in steps until the job has ended. `fault` runs before each step. */
async function runToEnd({ host }: Stage, grid: SimulatedGrid, fault: () => void = () => {}, horizonMs = HORIZON_MS): Promise<string> {
  for (let passed = 0; passed < horizonMs; passed += 100) {
    fault();
    await host.advance(100);
    const job = await grid.store.findJob(JOB);
    if (job !== null && ['done', 'failed', 'cancelled'].includes(job.state)) return job.state;
  }
  return 'stuck';
}

/** Every shard has one accepted output, the right one, with enough votes of different devices and a receipt that verifies. */
async function expectProven({ host }: Stage, grid: SimulatedGrid, quorum: number): Promise<void> {
  const answers = receiptsOf(grid.jobService, JOB);
  await host.settle();
  const receipts = await answers;
  for (const receipt of receipts) {
    const verdict = verifyReceipt(receipt, { sha256, verify });
    expect(verdict.checks.filter((c) => !c.ok)).toEqual([]);
    const text = new TextEncoder().encode(`the result of shard ${receipt.leaf.shard}`);
    expect(receipt.leaf.output.sha256).toBe(Buffer.from(sha256(text)).toString('hex'));
    expect(new Set(receipt.leaf.votes.map((v) => v.device)).size).toBeGreaterThanOrEqual(quorum);
  }
}

async function play(
  seed: number,
  scene: (stage: Stage, grid: SimulatedGrid) => Promise<void>,
  options: Parameters<typeof simulatedGrid>[1] = {},
): Promise<void> {
  await withSystem(
    async (stage) => {
      const grid = await simulatedGrid(stage, options);
      await scene(stage, grid);
      await stage.host.advance(1_000);
      await grid.close();
    },
    { seed },
  );
}

describe('a job over devices that are honest', () => {
  it('is sealed with the asked quorum on every shard', async () => {
    await play(1, async (stage, grid) => {
      for (const name of ['aa', 'bb', 'cc']) await grid.addDevice(name, honest);
      await grid.submit(JOB, 40, 2);
      expect(await runToEnd(stage, grid)).toBe('done');
      await expectProven(stage, grid, 2);
    });
  });

  it('waits for a second device rather than count one device twice', async () => {
    await play(2, async (stage, grid) => {
      await grid.addDevice('aa', honest);
      await grid.submit(JOB, 3, 2);
      await stage.host.advance(20_000);
      expect((await grid.store.findJob(JOB))?.state).toBe('running');
      await grid.addDevice('bb', honest);
      expect(await runToEnd(stage, grid)).toBe('done');
      await expectProven(stage, grid, 2);
    });
  });
});

describe('a job over devices that come and go', () => {
  it.each([11, 12, 13, 14, 15, 16, 17, 18])('loses no shard and accepts each once (seed %i)', async (seed) => {
    await play(seed, async (stage, grid) => {
      for (const name of ['aa', 'bb', 'cc', 'dd']) await grid.addDevice(name, honest);
      await grid.submit(JOB, 30, 2);
      const state = await runToEnd(stage, grid, () => {
        for (const device of grid.devices) {
          const dice = stage.host.random();
          if (device.connected && dice < 0.15) device.cut({ loseWork: dice < 0.08 });
          else if (!device.connected && dice < 0.5) device.connect();
        }
      });
      expect(state).toBe('done');
      await expectProven(stage, grid, 2);
    });
  });
});

describe('a job over devices of which one is bad', () => {
  it.each([21, 22, 23])('outvotes a device that always returns wrong results (seed %i)', async (seed) => {
    await play(seed, async (stage, grid) => {
      for (const name of ['aa', 'bb', 'cc']) await grid.addDevice(name, honest);
      await grid.addDevice('liar', () => ({ output: new TextEncoder().encode('a lie') }));
      await grid.submit(JOB, 20, 2);
      expect(await runToEnd(stage, grid)).toBe('done');
      await expectProven(stage, grid, 2);
    });
  });

  it('finishes despite a device that sends heartbeats and never votes', async () => {
    await play(32, async (stage, grid) => {
      for (const name of ['aa', 'bb']) await grid.addDevice(name, honest);
      await grid.addDevice('mute', () => null);
      await grid.submit(JOB, 10, 2);
      const beat = (): void => {
        for (const device of grid.devices) device.send({ type: 'beat', load: 0, memoryFreeBytes: 0, running: 2 });
      };
      expect(await runToEnd(stage, grid, beat, 600_000)).toBe('done');
      await expectProven(stage, grid, 2);
    });
  });

  it('finishes without a device that fails every attempt', async () => {
    await play(31, async (stage, grid) => {
      for (const name of ['aa', 'bb']) await grid.addDevice(name, honest);
      await grid.addDevice('broken', () => 'fails');
      await grid.submit(JOB, 10, 2);
      expect(await runToEnd(stage, grid)).toBe('done');
      await expectProven(stage, grid, 2);
    });
  });

  it('waits for other devices rather than fail on the only one with free capacity', async () => {
    await play(33, async (stage, grid) => {
      const LONG = '6b5d3f0a-8f5e-4b0e-9f3e-2b1d6c7a8e91';
      const advance = async (seconds: number): Promise<void> => {
        for (let passed = 0; passed < seconds; passed++) {
          for (const device of grid.devices) device.send({ type: 'beat', load: 0, memoryFreeBytes: 0, running: 2 });
          await stage.host.advance(1_000);
        }
      };
      for (const name of ['aa', 'bb'])
        await grid.addDevice(name, (command, device) => (command.job === LONG ? null : honest(command, device)));
      await grid.submit(LONG, 4, 1);
      await advance(2);
      await grid.addDevice('full disk', () => 'fails');
      await grid.submit(JOB, 3, 1, { changes: { maxFailures: 3 } });
      await advance(30);
      expect((await grid.store.findJob(JOB))?.state).toBe('running');
      const failures = (await grid.store.attemptsOf(JOB, null)).filter(({ state }) => state === 'failed');
      expect(failures).toHaveLength(3);
      expect(new Set(failures.map(({ index }) => index))).toEqual(new Set([0, 1, 2]));
      const why = grid.jobService.why(JOB, 0, null);
      await stage.host.advance(10);
      expect((await why).text).toBe('no device can take it now: of 3, 2 have no free slot; 1 is in backoff after failing this shard');
      const cancelled = grid.jobService.control(LONG, 'cancel', null);
      await stage.host.advance(10);
      await cancelled;
      expect(await runToEnd(stage, grid)).toBe('done');
    });
  });

  it('records a vote with an altered signature as refused, and seals with the other votes', async () => {
    await play(41, async (stage, grid) => {
      for (const name of ['aa', 'bb']) await grid.addDevice(name, honest);
      await grid.addDevice('forger', (command) => ({
        output: rightOutput(command),
        spoil: (vote) => ({ ...vote, signature: '0'.repeat(128) }),
      }));
      await grid.submit(JOB, 6, 2);
      expect(await runToEnd(stage, grid)).toBe('done');
      await expectProven(stage, grid, 2);
      const refused = (await grid.store.votesOf(JOB, null)).filter((v) => v.refusal !== null);
      expect(refused.length).toBeGreaterThan(0);
      expect(new Set(refused.map((v) => v.refusal))).toEqual(new Set(['the signature is not valid for this vote']));
    });
  });
});

describe('an object store outage', () => {
  it('delays votes and restarts no job', async () => {
    await play(71, async (stage, grid) => {
      // Their outputs are uploaded, as large ones are.
      const uploads: Answer = (command) => {
        const output = grid.objects.keep(rightOutput(command));
        return { output: rightOutput(command), spoil: ({ bytes: _bytes, ...vote }) => ({ ...vote, output }) };
      };
      for (const name of ['aa', 'bb', 'cc']) await grid.addDevice(name, uploads);
      const activated = vi.spyOn(grid.store, 'activateJob');
      await grid.submit(JOB, 20, 2);
      const away = vi.spyOn(grid.objects, 'head').mockRejectedValue(unreachable(new Error('ECONNREFUSED'), S3));
      const beat = { type: 'beat', load: 0, memoryFreeBytes: 0, running: 1 } as const;
      for (let seconds = 0; seconds < 90; seconds++) {
        for (const device of grid.devices) device.send(beat);
        await stage.host.advance(1_000);
      }
      expect((await grid.store.findJob(JOB))?.state).toBe('running');
      expect(await grid.store.votesOf(JOB, null)).toEqual([]);
      away.mockRestore();
      expect(await runToEnd(stage, grid)).toBe('done');
      await expectProven(stage, grid, 2);
      expect(activated).toHaveBeenCalledTimes(1);
    });
  });
});

describe('a disconnection that ends more attempts than the commit queue holds', () => {
  it('has all of them written eventually, and restarts no job', async () => {
    const scene = async (stage: Stage, grid: SimulatedGrid): Promise<void> => {
      for (let n = 0; n < 8; n++) await grid.addDevice(`d${n}`, honest);
      const activated = vi.spyOn(grid.store, 'activateJob');
      await grid.submit(JOB, 60, 2);
      await stage.host.advance(100);
      for (const device of grid.devices) device.cut({ loseWork: true });
      await stage.host.advance(2_000);
      const attempts = await grid.store.attemptsOf(JOB, null);
      expect(attempts.filter(({ state }) => state === 'expired').length).toBeGreaterThan(8);
      for (const device of grid.devices) device.connect();
      expect(await runToEnd(stage, grid)).toBe('done');
      await expectProven(stage, grid, 2);
      expect(activated).toHaveBeenCalledTimes(1);
    };
    await play(72, scene, { commitMs: 50, maxQueued: 3 });
  });
});

describe('a shard whose command is larger than a message may be', () => {
  it('fails with the reason, and its device’s session continues', async () => {
    await play(61, async (stage, grid) => {
      const device = await grid.addDevice('aa', honest);
      // Submission refuses this today, but a job stored by an earlier version may have it.
      const changes = { args: ['x'.repeat(9_600_000)], maxFailures: 2 };
      await grid.submit(JOB, 1, 1, { changes });
      expect(await runToEnd(stage, grid)).toBe('failed');
      expect((await grid.store.findJob(JOB))?.reason).toMatch(/2 attempts failed, the last one: .* exceed the size limit of a message/);
      expect(device.connected).toBe(true);
    });
  });
});

it('a device that votes for shards that it was not given restarts no job', async () => {
  await play(31, async (stage, grid) => {
    for (const name of ['aa', 'bb']) await grid.addDevice(name, honest);
    await grid.addDevice('zz', (command) => ({ output: rightOutput(command), spoil: (vote) => ({ ...vote, shard: 999_999 }) }));
    await grid.submit(JOB, 60, 2);
    expect(await runToEnd(stage, grid)).toBe('done');
    await expectProven(stage, grid, 2);
  });
});
