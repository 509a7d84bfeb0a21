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

  it('tells wrong usage from a broken promise', () => {
    expect(simulate('--seeds', '9..1')).toMatchObject({ status: 2, stdout: '', stderr: expect.stringContaining('--seeds 9..1') });
  });
});
