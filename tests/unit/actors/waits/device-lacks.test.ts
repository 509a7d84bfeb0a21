import { expect, it } from 'vitest';

import { Capabilities } from '#contract/agent/agent-link.ts';
import { lacksOf, type UnsuitableDevice } from '#actors/waits/device-lacks.ts';
import { plainCapabilities } from '#tests/support/plain-capabilities.ts';

const device = (name: string, changes: object, reason: UnsuitableDevice['reason'] = 'kind'): UnsuitableDevice => ({
  name,
  reason,
  capabilities: Capabilities.parse({ ...plainCapabilities(), sandbox: 'weak', ...changes }),
});
const linesOf = (...devices: UnsuitableDevice[]): string[] => lacksOf(devices, 'process').map(({ text }) => text);

it('names each device with what it lacks and how to supply it, the largest group first', () => {
  const desks = ['a', 'b', 'c', 'd', 'e'].map((name) => device(name, { withoutCommands: 'forbidden' }));
  expect(
    linesOf(
      device('bare', { withoutCommands: 'bubblewrap' }),
      ...desks,
      device('models', { slots: 0 }),
      device('wasm', { sandbox: 'limited' }),
      device('small', {}, 'memoryTotal'),
    ),
  ).toEqual([
    expect.stringMatching(/^a, b, c and 2 more have a system that forbids the sandbox of commands: `corpgrid doctor`/),
    expect.stringMatching(/^bare has no bubblewrap.*: run `sudo apt-get install bubblewrap` there .*, and restart the agent$/),
    'models accepts no jobs: start the agent without `--slots 0`',
    expect.stringMatching(/^wasm does not run commands: allow `process` in the agent’s `--jobs`/),
    'small has too little memory: ask for less, or add a larger machine',
  ]);
});

it('points to `doctor` if the agent names no known obstacle', () => {
  expect(linesOf(device('a', {}), device('b', { withoutCommands: 'later' }))).toEqual([
    'a and b do not run commands: allow `process` in the agent’s `--jobs`; otherwise `corpgrid doctor` there prints the cause and the fix',
  ]);
});

it('shows no part of a name as a command or as a line of its own', () => {
  expect(linesOf(device('x\n`rm`', {}))[0]).toMatch(/^x\ufffd\ufffdrm\ufffd does not /);
});
