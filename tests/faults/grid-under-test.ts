import { existsSync } from 'node:fs';
import { readdir, readFile, readlink } from 'node:fs/promises';
import path from 'node:path';
import { expect, onTestFinished } from 'vitest';

import { startGrid, type AgentProcess, type Grid, type GridOptions } from '#tests/support/grid.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

/** A grid that is stopped and checked for leaks when the running test ends. */
export async function startTestGrid(options: GridOptions = {}): Promise<Grid> {
  const grid = await startGrid(options);
  onTestFinished(() => endWithoutLeak(grid));
  return grid;
}

/** Stops everything, and checks that neither the grid's folder nor any process that uses it is left. */
export async function endWithoutLeak(grid: Grid): Promise<void> {
  await grid.end();
  // An attempt's process exits shortly after its agent, when its standard input closes.
  let left: string[] = [];
  await waitUntil('all processes of the grid are gone', async () => (left = await processesOf(grid.folder)).length === 0, 60_000).catch(
    () => undefined,
  );
  expect(left).toEqual([]);
  expect(existsSync(grid.folder)).toBe(false);
}

/** Processes that were started with a path in the folder, or work in it: coordinator, agents, attempts, PostgreSQL and its children. */
async function processesOf(folder: string): Promise<string[]> {
  const pids = (await readdir('/proc')).filter((name) => /^\d+$/.test(name));
  const found = await Promise.all(
    pids.map(async (pid) => {
      const [command, cwd] = await Promise.all([
        readFile(`/proc/${pid}/cmdline`, 'utf8').catch(() => ''),
        readlink(`/proc/${pid}/cwd`).catch(() => ''),
      ]);
      // The grid's scratch folder has the same name.
      return `${command} ${cwd}`.includes(path.basename(folder)) ? `${pid} ${command.replaceAll('\0', ' ')}` : '';
    }),
  );
  return found.filter((line) => line !== '');
}

/** Starts agents of one slot each and waits until the grid sees them. */
export async function startAgents(grid: Grid, names: readonly string[], url?: string): Promise<AgentProcess[]> {
  const agents: AgentProcess[] = [];
  for (const name of names) agents.push(await grid.startAgent(name, url === undefined ? {} : { url }));
  await untilPresent(
    grid,
    agents.map((agent) => agent.device),
  );
  return agents;
}

/**
 * Waits until each has a session here. The record is not enough: it shows a device as present before its session accepts requests, and also
 * after a coordinator restart before the device has reconnected.
 */
export async function untilPresent(grid: Pick<Grid, 'client'> & Partial<Grid>, devices: readonly string[]): Promise<void> {
  const client = grid.plainClient ?? grid.client;
  await waitUntil(`${devices.join(', ')} present`, async () => {
    const [known, { ledgers }] = await Promise.all([client.devices(), client.cluster()]);
    const present = new Set(known.filter((d) => d.state === 'present').map((d) => d.id));
    const connected = new Set(ledgers.map((ledger) => ledger.device));
    return devices.every((device) => present.has(device) && connected.has(device));
  });
}
