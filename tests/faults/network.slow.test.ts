import { loadavg } from 'node:os';

import { beforeAll, describe, expect, it } from 'vitest';

import { sampledFaults, selectedFaults } from '#tests/support/network/faults.ts';
import { withStaleRead } from '#tests/support/network/porcupine.ts';
import { type Rig, startRig } from '#tests/support/network/rig.ts';
import { FAULT_BUDGET_MS, RUN_SEED } from '#tests/support/run-seed.ts';

describe('the grid of docs/operate/production.md', () => {
  let rig: Rig;
  beforeAll(async () => {
    rig = await startRig();
    return () => rig.end();
  });

  it('names why a new coordinator cannot be reached, and admits it after the repair', async () => {
    const { log, readyz, refusal, cluster, doctor } = await rig.addUnreachableCoordinator();
    const cause = 'https://one.example.com:7070 cannot reach it at https://three.example.com:7070: name resolution fails';
    for (const text of [log, readyz, refusal]) expect(text).toContain(cause);
    expect(cluster).toMatch(/three\.example\.com:7070 +standby/);
    for (const text of [cluster, doctor]) expect(text).toContain('https://three.example.com:7070 (name resolution fails)');
  });

  async function expectSurvived(fault: string): Promise<void> {
    const { history, hasResumed, longestWaitMs, problems, logs } = await rig.runFault(fault);
    // The times are reported, as by `npm run bench -- partitions`, and not asserted.
    const waits = Object.entries(longestWaitMs).map(([client, ms]) => `${client} ${(ms / 1_000).toFixed(1)} s`);
    process.stdout.write(`${fault}: ${history.length} calls; longest waits: ${waits.join(', ')}; load ${loadavg()[0]}\n`);
    expect({ fault, verdict: rig.check(history), hasResumed, problems }, logs).toEqual({
      fault,
      verdict: 'Ok',
      hasResumed: true,
      problems: [],
    });
    expect(rig.check(withStaleRead(history))).toBe('Illegal');
  }

  it.for(FAULT_BUDGET_MS === undefined ? selectedFaults() : [])('stays linearizable, and finishes a job and a stream: %s', expectSurvived);
  if (FAULT_BUDGET_MS !== undefined)
    it(`stays linearizable under the faults of seed ${RUN_SEED}`, { timeout: FAULT_BUDGET_MS + 600_000 }, async () => {
      for (const fault of sampledFaults()) await expectSurvived(fault);
    });
});
