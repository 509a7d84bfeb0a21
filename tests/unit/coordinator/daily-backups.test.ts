import { expect, it } from 'vitest';

import { maintenanceLines } from '#contract/api/words/maintenance-words.ts';
import { DailyBackups } from '#coordinator/daily-backups.ts';
import { withSystem } from '#tests/support/actors.ts';
import { logRecord } from '#tests/support/log-record.ts';

const HOUR = 3_600_000;

it('backups stay daily after a wrong clock, and a failure is shown until one succeeds', () =>
  withSystem(async ({ host }) => {
    const made: number[] = [];
    let isFull = false;
    const backups = new DailyBackups({
      host,
      log: logRecord(),
      readLast: async () => made.at(-1) ?? null,
      async backUp() {
        if (isFull) throw new Error('disk full');
        made.push(host.clock.wall());
        return { file: '', rows: 0, objects: 0, bytes: 0, copiedBytes: 0, damaged: [], missing: [] };
      },
    });
    const after = (hours: number) => host.advance(hours * HOUR).then(() => made.length);
    const disk = { freeBytes: 1, totalBytes: 1, isShort: false };
    const shown = () => maintenanceLines({ at: host.clock.wall(), disk, backup: backups.status, certificateEndsAt: null })[0];
    backups.start();
    expect([await after(23), await after(3)]).toEqual([1, 2]);
    for (const days of [500, -500, 500, -500]) {
      host.skewWall(days * 24 * HOUR);
      expect(await after(0.1)).toBe(3);
    }
    expect([await after(1), await after(22), await after(2)]).toEqual([4, 4, 5]);
    isFull = true;
    await after(24);
    expect(shown()).toMatchObject({ text: expect.stringContaining('disk full'), fix: expect.any(String) });
    isFull = false;
    expect(await after(1.1)).toBe(6);
    expect(shown()).not.toHaveProperty('fix');
    made.length = 0;
    expect(await after(2)).toBe(0);
    expect(shown()?.text).toContain('vanished');
    await backups.stop();
  }));
