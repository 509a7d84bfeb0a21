import { beforeAll, describe, expect, it } from 'vitest';

import { selectedFaults } from '#tests/support/network/faults.ts';
import { withStaleRead } from '#tests/support/network/porcupine.ts';
import { type Rig, startRig } from '#tests/support/network/rig.ts';

describe('the grid of docs/operate/production.md', () => {
  let rig: Rig;
  beforeAll(async () => {
    rig = await startRig();
    return () => rig.end();
  });

  it('names why a new coordinator cannot be reached, and admits it after the repair', async () => {
    const { log, readyz, refusal, cluster, doctor } = await rig.admitStranger();
    const cause = 'https://one.example.com:7070 cannot reach it at https://three.example.com:7070: name resolution fails';
    for (const text of [log, readyz, refusal]) expect(text).toContain(cause);
    expect(cluster).toMatch(/three\.example\.com:7070 +standby/);
    for (const text of [cluster, doctor]) expect(text).toContain('https://three.example.com:7070 (name resolution fails)');
  });

  it.for(selectedFaults())('stays linearizable, and finishes a job and a stream: %s', async (fault) => {
    const { history, hasResumed, problems, logs } = await rig.suffer(fault);
    expect({ verdict: rig.judge(history), hasResumed, problems }, logs).toEqual({ verdict: 'Ok', hasResumed: true, problems: [] });
    expect(rig.judge(withStaleRead(history))).toBe('Illegal');
  });
});
