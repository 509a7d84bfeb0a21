import { mkdir, readFile, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { Command } from 'commander';
import { beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';

import { readPause, writePause } from '#agent/state/pause.ts';
import { openStateFolder } from '#agent/state/state-folder.ts';
import { writeMembership } from '#agent/state/enrol.ts';
import { agentCommand } from '#bin/commands/agent/agent-command.ts';
import { pauseAgent, resumeAgent } from '#bin/commands/agent/pause-commands.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const HOUR_MS = 3_600_000;

/** The state folder of an agent that appears to be running. */
async function runningAgent(): Promise<string> {
  const folder = await temporaryFolder('agent');
  const opened = await openStateFolder(folder);
  onTestFinished(() => opened.release());
  await writeMembership(folder, { url: 'http://127.0.0.1:1', device: 'dev-0123456789', gridKey: 'ab'.repeat(32), name: 'desk' });
  return folder;
}

const output: string[] = [];
beforeEach(() => {
  output.length = 0;
  const write = vi.spyOn(process.stdout, 'write').mockImplementation((text) => output.push(String(text)) > 0);
  return () => write.mockRestore();
});

describe('the owner of a machine', () => {
  it('pauses its agent for a while or without an end, and resumes it', async () => {
    const state = await runningAgent();
    const before = Date.now();
    await pauseAgent({ state, for: '1h', json: true });
    const { paused, name } = JSON.parse(output.join('')) as { paused: { until: number }; name: string };
    expect(name).toBe('desk');
    expect(paused.until - before).toBeGreaterThanOrEqual(HOUR_MS);
    expect(await readPause(state, before)).toEqual(paused);
    expect(await readPause(state, paused.until)).toBeNull();
    await expect(pauseAgent({ state })).rejects.toMatchObject({ code: 'CONFLICT', message: expect.stringMatching(/paused .* already/) });
    await resumeAgent({ state });
    expect(await readPause(state, before)).toBeNull();
    await expect(resumeAgent({ state })).rejects.toMatchObject({ code: 'CONFLICT', message: 'desk is not paused' });
    await pauseAgent({ state });
    expect(await readPause(state, Number.MAX_SAFE_INTEGER)).toEqual({ until: null });
  });

  it('pauses the agent that is named before the word “pause”', async () => {
    const [one, other] = [await runningAgent(), await runningAgent()];
    const run = (...args: string[]): Promise<unknown> => {
      const program = new Command();
      agentCommand(program);
      return program.parseAsync(['agent', ...args], { from: 'user' });
    };
    await run('--state', one, 'pause');
    expect([await readPause(one, 0), await readPause(other, 0)]).toEqual([{ until: null }, null]);
    await run('--state', one, 'pause', '--state', other);
    expect(await readPause(other, 0)).toEqual({ until: null });
  });

  it('gets a resume command for the same agent after pausing with --state', async () => {
    const state = await runningAgent();
    await pauseAgent({ state });
    expect(output.join('')).toContain(`resume it with \`corpgrid agent resume --state ${state}\``);
    await expect(pauseAgent({ state })).rejects.toMatchObject({
      fix: expect.stringContaining(`resume --state ${state}\` first`) as string,
    });
  });

  it('is told that no agent runs there, and no file is created', async () => {
    const state = await temporaryFolder('nobody');
    await expect(pauseAgent({ state })).rejects.toMatchObject({ code: 'NOT_FOUND', path: '--state' });
    await expect(pauseAgent({ state: path.join(state, 'none') })).rejects.toMatchObject({ code: 'NOT_FOUND' });
    await expect(readFile(path.join(state, 'pause.json'))).rejects.toMatchObject({ code: 'ENOENT' });
  });

  it.runIf(process.getuid !== undefined)('is the only user who may pause it', async () => {
    const state = await runningAgent();
    const getuid = vi.spyOn(process as { getuid: () => number }, 'getuid').mockReturnValue(-1);
    onTestFinished(() => getuid.mockRestore());
    await expect(pauseAgent({ state })).rejects.toMatchObject({ code: 'FORBIDDEN' });
  });
});

it('a damaged pause file still pauses the agent', async () => {
  const folder = await temporaryFolder('damaged');
  expect(await readPause(folder, 0)).toBeNull();
  await writePause(folder, { until: 5 });
  await writeFile(path.join(folder, 'pause.json'), '{"until":');
  expect(await readPause(folder, 10)).toEqual({ until: null });
});

it('a pause file that cannot be read still pauses the agent', async () => {
  const folder = await temporaryFolder('unreadable');
  await mkdir(path.join(folder, 'pause.json'));
  expect(await readPause(folder, 0)).toEqual({ until: null });
});

it('a pause takes a duration as --time does', async () => {
  const state = await runningAgent();
  for (const text of ['', '1', 'h', '0h', '-1h', '99999d', '1 h'])
    await expect(pauseAgent({ state, for: text }), text).rejects.toMatchObject({ code: 'BAD_CONFIGURATION', path: '--for' });
  const now = vi.spyOn(Date, 'now').mockReturnValue(0);
  onTestFinished(() => now.mockRestore());
  await pauseAgent({ state, for: '1h30m' });
  expect(await readPause(state, 0)).toEqual({ until: 1.5 * HOUR_MS });
});
