import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, chownSync, mkdirSync, mkdtempSync, readdirSync, realpathSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';

import type { DeviceSummary } from '#contract/api/live.ts';
import type { Grid } from '#tests/support/grid.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { pidOf } from './process-list.ts';

/** An id without an account. Tests that do not run as root use their own user. */
const OTHER_USER = process.getuid?.() === 0 ? { uid: 23_456, gid: 23_456 } : undefined;

export interface Running {
  readonly pid: number;
  /** stdout and stderr. */
  output(): string;
  readonly ended: Promise<{ code: number | null; output: string }>;
  /** Only for a line that was started with `hasInput`. */
  type(line: string): void;
  stop(): Promise<number | null>;
}

/** Another user with an empty home, whose PATH has neither Node, npm nor git. */
export interface TestMachine {
  readonly home: string;
  /** The folder that the join line installs. */
  readonly folder: string;
  /** Puts a shell script at the front of the PATH. */
  provide(name: string, script: string): void;
  start(line: string, hasInput?: boolean): Running;
  run(line: string): Running['ended'];
  files(): string[];
  /** Stops its processes and removes its files. */
  end(): Promise<void>;
}

export function createMachine(): TestMachine {
  const root = realpathSync(mkdtempSync(path.join(tmpdir(), 'corpgrid-machine-')));
  const [home, tools] = [path.join(root, "Ann's home"), path.join(root, 'tools')];
  for (const folder of [home, tools]) mkdirSync(folder);
  chmodSync(root, 0o755);
  if (OTHER_USER !== undefined) for (const folder of [home, tools]) chownSync(folder, OTHER_USER.uid, OTHER_USER.gid);
  const provide = (name: string, script: string): void => writeFileSync(path.join(tools, name), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
  // No test may reach the real service manager.
  for (const name of ['node', 'npm', 'git', 'systemctl', 'loginctl']) provide(name, `echo "${name} is not available" >&2; exit 127`);
  const started: Running[] = [];

  function start(line: string, hasInput = false): Running {
    const child: ChildProcess = spawn('/bin/sh', ['-c', `exec ${line}`], {
      ...OTHER_USER,
      cwd: home,
      env: { HOME: home, PATH: `${tools}:/usr/bin:/bin` },
      stdio: [hasInput ? 'pipe' : 'ignore', 'pipe', 'pipe'],
    });
    let output = '';
    for (const stream of [child.stdout, child.stderr]) stream?.on('data', (chunk: Buffer) => void (output += chunk.toString()));
    const ended = once(child, 'close').then(([code]) => ({ code: code as number | null, output }));
    async function stop(): Promise<number | null> {
      child.kill('SIGTERM');
      return (await ended).code;
    }
    const running = {
      pid: pidOf(child),
      output: () => output,
      ended,
      stop,
      type: (text: string) => void child.stdin?.write(`${text}\n`),
    };
    started.push(running);
    return running;
  }

  return {
    home,
    folder: path.join(home, '.local/share/corpgrid/machine'),
    provide,
    start,
    run: (line) => start(line).ended,
    files: () => readdirSync(home, { recursive: true, encoding: 'utf8' }),
    async end() {
      await Promise.all(started.map((each) => each.stop()));
      rmSync(root, { recursive: true, force: true });
    },
  };
}

export async function createToken(grid: Grid, ...args: string[]): Promise<{ token: string; join: string; joinPowerShell: string }> {
  const { code, stdout, stderr } = await grid.corpgrid('tokens', 'create', '--json', ...args);
  if (code !== 0) throw new Error(stderr);
  return JSON.parse(stdout) as { token: string; join: string; joinPowerShell: string };
}

export async function createKey(
  grid: Grid,
  ...args: string[]
): Promise<{ id: string; key: string; login: string; loginPowerShell: string }> {
  const { code, stdout, stderr } = await grid.corpgrid('keys', 'create', '--json', ...args);
  if (code !== 0) throw new Error(stderr);
  return JSON.parse(stdout) as Awaited<ReturnType<typeof createKey>>;
}

/** Waits until the installed agent of that name is connected. Fails at once if `agent` ends. */
export async function untilJoined(grid: Grid, name: string, agent?: Running): Promise<DeviceSummary> {
  let found: DeviceSummary | undefined;
  let hasEnded = false;
  void agent?.ended.then(() => (hasEnded = true));
  await waitUntil(`${name} has joined`, async () => {
    if (hasEnded) throw new Error(`the agent has ended:\n${agent?.output()}`);
    found = (await grid.plainClient.devices()).find(
      (device) => device.name === name && device.release !== undefined && device.load !== null,
    );
    return found !== undefined;
  });
  return found as DeviceSummary;
}
