import { mkdir, rename, writeFile } from 'node:fs/promises';
import path from 'node:path';

import type { AgentStatus } from '#agent/control/agent-status.ts';
import { askAgent } from '#agent/control/requests.ts';

import type { AgentStart, Grid } from './grid.ts';
import { laptop } from './laptop.ts';

export type Desktop = Awaited<ReturnType<typeof startDesktop>>;

/** Starts the agent of a Linux laptop whose user, power source and kind of network come from files. Its user is away. */
export async function startDesktop(grid: Grid, name: string, options: AgentStart = {}) {
  const [state, systemRoot] = [path.join(grid.folder, name), path.join(grid.folder, `${name}-system`)];
  async function put(file: string, text: string): Promise<void> {
    await mkdir(path.dirname(path.join(systemRoot, file)), { recursive: true });
    await writeFile(path.join(systemRoot, 'new'), text, { mode: 0o755 });
    await rename(path.join(systemRoot, 'new'), path.join(systemRoot, file));
  }
  const prints = (program: string, text: string): Promise<void> => put(`bin/${program}`, `#!/bin/sh\necho '${text}'\n`);
  const user = (is: 'present' | 'away') =>
    prints('loginctl', `Seat=seat0\nClass=user\nActive=yes\nIdleHint=${is === 'away' ? 'yes' : 'no'}`);
  const meter = (isMetered: boolean) => prints('busctl', isMetered ? 'u 1' : 'u 2');
  const { plug } = await laptop(systemRoot);
  for (const file of ['run/systemd/sessions/1', 'run/NetworkManager/resolv.conf']) await put(file, '');
  await user('away');
  await meter(false);
  const environment = { PATH: `${path.join(systemRoot, 'bin')}:${process.env['PATH']}` };
  const agent = await grid.startAgent(name, { ...options, hasUser: true, systemRoot, environment });
  /** Runs `corpgrid agent`, and returns its output. */
  async function command(...args: string[]): Promise<string> {
    const { code, stdout, stderr } = await grid.corpgrid('agent', ...args, '--state', state);
    if (code !== 0) throw new Error(stderr);
    return stdout;
  }
  return { agent, state, user, meter, plug, command, status: async () => (await askAgent(state, 'status')) as AgentStatus };
}
