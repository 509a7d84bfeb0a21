import { readdir } from 'node:fs/promises';
import path from 'node:path';

import { afterAll, beforeAll, expect, it } from 'vitest';

import type { AgentStatus } from '#agent/control/agent-status.ts';
import { askAgent } from '#agent/control/requests.ts';
import { untilOver } from '#tests/support/fault-job.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { endWithoutLeak } from './grid-under-test.ts';

let grid: Grid;
beforeAll(async () => void (grid = await startGrid()));
afterAll(() => endWithoutLeak(grid));

async function corpgrid(...args: string[]): Promise<string> {
  const ended = await grid.corpgrid(...args);
  expect(ended).toMatchObject({ code: 0 });
  return ended.stdout;
}
const submit = async (...args: string[]): Promise<string> =>
  JSON.parse(await corpgrid('run', '--no-wait', '--json', '--no-workdir', ...args)).id;

async function temporary(name: string, ...more: string[]) {
  const { token } = JSON.parse(await corpgrid('tokens', 'create', '--temporary', 'test', '--json'));
  const agent = await grid.startAgent(name, { environment: { CORPGRID_TOKEN: token }, more });
  const parent = path.join(grid.folder, name);
  async function retired(): Promise<void> {
    await waitUntil('it has retired', async () => (await grid.client.device(agent.device)).retired === true);
    await waitUntil('its folder is gone', async () => (await readdir(parent)).length === 0);
    expect(await grid.client.devices()).toEqual([]);
  }
  return { ...agent, retired, state: path.join(parent, (await readdir(parent))[0] ?? '') };
}

it('saves a checkpoint at the end of its lifetime, from which an agent continues that then ends when idle', async () => {
  const program = `$file = "$ENV{CORPGRID_CHECKPOINT_DIR}/state"; if (-e $file) { print "resumed"; exit }
    $SIG{USR1} = sub { open $out, ">", $file; print $out 1; close $out }; sleep 1 while 1`;
  const job = await submit('--checkpoint', '1h', '--checkpoint-signal', 'SIGUSR1', '--', 'perl', '-e', program);
  await (await temporary('short', '--lifetime', '25s')).retired();
  const idle = await temporary('idle', '--idle-exit', '5s');
  await idle.retired();
  expect(idle.output()).toContain('the agent ends, because it has had no work for 5 s');
  expect(await untilOver(grid.client, job)).toMatchObject({ state: 'done' });
  // The shard counts as suspended while its checkpoint is stored, which may take a second.
  expect(await corpgrid('logs', job)).toMatch(
    /short +released( \(suspended .*\))?: .* it left a checkpoint\n.*idle +running\n.*idle +done/,
  );
  expect(await corpgrid('usage', '--by', 'device')).toContain('idle');
});

it('delivers a finished result when its host ends it', async () => {
  const agent = await temporary('cancelled');
  await corpgrid('agent', 'set', '--bandwidth', '8Mbit', '--state', agent.state);
  const job = await submit('--', 'head', '-c', '8M', '/dev/urandom');
  const transfers = async () => ((await askAgent(agent.state, 'status')) as AgentStatus).transfers ?? [];
  await waitUntil('it uploads', async () => (await transfers()).some(({ activity }) => activity === 'upload'));
  expect(await agent.stop()).toBe(0);
  await agent.retired();
  expect(await untilOver(grid.client, job)).toMatchObject({ state: 'done' });
});
