import { spawnSync } from 'node:child_process';
import path from 'node:path';

import { describe, expect, it } from 'vitest';

const SIMULATE = path.join(import.meta.dirname, '../../scripts/simulate.ts');
const simulate = (...args: string[]) => spawnSync(process.execPath, [SIMULATE, ...args], { encoding: 'utf8' });

describe('npm run simulate', () => {
  const few = ['--world', 'link', '--seeds', '1..3', '--threads', '1'];

  it('ends with a line of JSON, which is all that --json prints', () => {
    const [plain, json] = [simulate(...few), simulate(...few, '--json')];
    expect([plain.status, json.status]).toEqual([0, 0]);
    for (const text of [plain.stdout.trimEnd().split('\n').at(-1) ?? '', json.stdout])
      expect(JSON.parse(text)).toMatchObject({ schedules: 3, violations: [] });
  });

  it('simulates a fault-free hour for each given seed', () => {
    // The exit code is not checked, because it depends on how long the run took.
    const report: unknown = JSON.parse(simulate('--hour', '--seeds', '2..3', '--json').stdout);
    expect(report).toMatchObject({ schedules: 2, violations: [], worlds: ['hour'], from: 2, to: 3, virtualHours: 2 });
  });

  it('distinguishes wrong usage from a violated invariant', () => {
    expect(simulate('--seeds', '9..1')).toMatchObject({ status: 2, stdout: '', stderr: expect.stringContaining('--seeds 9..1') });
  });
});
