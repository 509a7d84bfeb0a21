import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import path from 'node:path';
import { createInterface } from 'node:readline';

import { afterAll, beforeAll, beforeEach, expect, it, onTestFinished, vi } from 'vitest';

import { run } from '#agent/telemetry/run.ts';
import type { Vitals } from '#contract/agent/vitals.ts';
import { ROOT } from '#runtime/programs/locations.js';

/** The agent's sensors and inhibitors with Debian's logind, polkit, NetworkManager, gnome-session, gnome-shell and gsd-power. */

vi.setConfig({ testTimeout: 180_000, hookTimeout: 180_000 });
const SERVICE = 'setpriv --reuid corpgrid-agent --regid corpgrid-agent --clear-groups';
let machine: ChildProcessWithoutNullStreams;
let enter: string[];

const sh = async (line: string): Promise<string> => (await run('nsenter', [...enter, line], 60_000)).trim();
const soon = <T>(read: () => T, timeout = 30_000) => expect.poll(read, { timeout, interval: 500 });
const idleAfter = (seconds: number) => sh(`as-ann gsettings set org.gnome.desktop.session idle-delay ${seconds}`);
const sleepAfter = (seconds: number) =>
  sh(`as-ann gsettings set org.gnome.settings-daemon.plugins.power sleep-inactive-ac-timeout ${seconds}`);
const isLocked = async () => (await sh('loginctl show-session 1 -P LockedHint')) === 'yes';
const hasSlept = async () => (await sh('cat /run/units.log')).includes('suspend.target');
const sessionLocks = () => sh('as-ann gnome-session-inhibit --list');
const systemLocks = () => sh('systemd-inhibit --list');

async function idleMs(): Promise<number> {
  const monitor = 'org.gnome.Mutter.IdleMonitor';
  return Number((await sh(`as-ann busctl --user call ${monitor} /org/gnome/Mutter/IdleMonitor/Core ${monitor} GetIdletime`)).slice(2));
}

/** The program must end with its input. */
function start(line: string) {
  const child = spawn('nsenter', [...enter, line], { stdio: ['pipe', 'pipe', 'inherit'] });
  const closed = once(child, 'close');
  let last = '{}';
  createInterface({ input: child.stdout }).on('line', (text) => (last = text));
  async function end(): Promise<void> {
    child.stdin.end();
    await closed;
  }
  onTestFinished(end);
  const vitals = () => JSON.parse(last) as Partial<Vitals>;
  return { end, vitals, owner: () => vitals().owner };
}

const startAgent = (as: string, state = 'waiting') =>
  start(`${as} /run/node/bin/node /run/clone/tests/support/platforms/gnome-agent-process.ts ${state}`);

async function userReturns(): Promise<void> {
  await soon(systemLocks).toContain('gsd-power');
  await sleepAfter(0);
  await idleAfter(600);
  await sh('loginctl unlock-session 1; as-ann xdotool key shift');
  await soon(isLocked).toBe(false);
  await sh(': >/run/units.log');
}

beforeAll(async () => {
  const script = [path.join(ROOT, 'tests/support/platforms/gnome-desktop.sh'), process.env['CORPGRID_GNOME'] ?? '', process.execPath];
  const namespaces = ['--mount', '--net', '--ipc', '--pid'];
  machine = spawn('unshare', [...namespaces, '--uts', '--fork', '--kill-child', '--mount-proc', ...script], {
    env: { PATH: '/usr/bin:/bin' },
  });
  let log = '';
  machine.stderr.on('data', (text) => (log += text));
  expect(String(await Promise.race([once(machine.stdout, 'data'), once(machine, 'close')])), log).toBe('ready\n');
  const init = readFileSync(`/proc/${machine.pid}/task/${machine.pid}/children`, 'utf8').trim();
  enter = ['--target', init, ...namespaces, 'env', '-i', 'PATH=/usr/sbin:/usr/bin', 'sh', '-c'];
});
beforeEach(userReturns);
afterAll(() => void machine.kill('SIGKILL'));

it('the user is away when GNOME is idle or locked, but not while an application inhibits idleness', async () => {
  const { owner } = startAgent(SERVICE);
  const call = start('as-ann gnome-session-inhibit --app-id Call --inhibit idle cat');
  await soon(sessionLocks).toContain('Call');
  await idleAfter(1);
  await soon(idleMs).toBeGreaterThan(9_000);
  expect(owner()).toBe('present');
  await call.end();
  await soon(owner).toBe('away');
  await userReturns();
  await soon(owner).toBe('present');
  await sh('loginctl lock-session 1');
  await soon(isLocked).toBe(true);
  await soon(owner).toBe('away');
});

it('the user’s own agent keeps GNOME from suspending until its work ends, and the screen still locks', async () => {
  const agent = startAgent('as-ann', 'working');
  await soon(sessionLocks).toContain('CorpGrid');
  await sleepAfter(2);
  await idleAfter(1);
  await soon(isLocked).toBe(true);
  await soon(idleMs).toBeGreaterThan(8_000);
  expect(await hasSlept()).toBe(false);
  await agent.end();
  await soon(hasSlept).toBe(true);
});

it('the package’s agent keeps GNOME from suspending, and the screen still locks', async () => {
  startAgent(SERVICE, 'working');
  await idleAfter(1);
  await soon(systemLocks).toMatch(/corpgrid-agent .* sleep /);
  await soon(isLocked).toBe(true);
  await sh(': >/run/gnome.log');
  await sleepAfter(2);
  await soon(() => sh('cat /run/gnome.log')).toContain('Error calling suspend action');
  expect(await hasSlept()).toBe(false);
});

it('a present user can suspend the machine while both kinds of agent work', async () => {
  await sh('loginctl lock-session 1');
  for (const as of [SERVICE, 'as-ann']) startAgent(as, 'working');
  await soon(sessionLocks).toContain('CorpGrid');
  await soon(systemLocks).toMatch(/corpgrid-agent .* sleep /);
  await userReturns();
  await soon(systemLocks).not.toContain('corpgrid-agent');
  await sh('as-ann busctl call org.freedesktop.login1 /org/freedesktop/login1 org.freedesktop.login1.Manager Suspend b false');
  await soon(hasSlept).toBe(true);
});

it('a build of short processes behind the locked screen counts as use', async () => {
  await sh('loginctl lock-session 1');
  const { owner } = startAgent(SERVICE);
  await soon(owner).toBe('away');
  start(`as-ann setsid -w sh -c 'for n in 1 2 3 4; do while :; do seq 3000000 >/dev/null; done & done; cat; kill 0'`);
  await soon(owner, 60_000).toBe('present');
});

it('a connection that is metered in NetworkManager is reported', async () => {
  await sh('nmcli connection add type bridge ifname hotspot con-name hotspot stp no ip4 192.0.2.2/24 gw4 192.0.2.1 connection.metered yes');
  await soon(startAgent(SERVICE).vitals).toMatchObject({ metered: true });
});
