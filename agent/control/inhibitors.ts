import { spawn } from 'node:child_process';
import { existsSync, statSync } from 'node:fs';
import path from 'node:path';

import { isGraphical, isInUse, isUnlockedUser, readSessions } from '#agent/telemetry/logind.ts';
import { linuxPids } from '#agent/telemetry/process-tables.ts';
import { run } from '#agent/telemetry/run.ts';
import { isWsl, windowsCommand } from '#agent/telemetry/wsl.ts';
import { readKernelFile } from '#runtime/os/processes.ts';
import { loadWin32, type Win32 } from '#runtime/os/windows/win32.ts';

/**
 * Stops the system from sleeping because it is idle, until the returned function is called or this process ends. The screen still locks,
 * and a closed lid still suspends the machine. `onLost` is called if the system refuses or ends the inhibitor.
 */
export type Inhibit = (onLost: (reason: string) => void) => () => void;

/** The inhibitors that keep the machine awake in its present state, by name. `wall` is in ms since 1970. */
export type Inhibitors = (wall: number) => Promise<Readonly<Record<string, Inhibit>>>;

const INHIBIT_REASON = 'This machine is working for the grid';
const logindLock = (what: string): Inhibit =>
  inhibitWithProgram('systemd-inhibit', [`--what=${what}`, '--mode=block', '--who=CorpGrid', `--why=${INHIBIT_REASON}`, 'cat']);

/**
 * Keyed by the name of the process that suspends an idle desktop, which the kernel cuts to 15 characters. Only the session's user can take
 * these locks.
 */
const SESSION_LOCKS = new Map([
  [
    'gsd-power',
    inhibitWithProgram('gnome-session-inhibit', ['--app-id', 'CorpGrid', '--reason', INHIBIT_REASON, '--inhibit', 'suspend', 'cat']),
  ],
  // kde-inhibit does not pass its input on.
  ['org_kde_powerde', inhibitWithProgram('sh', ['-c', 'exec kde-inhibit --power -- sh -c "cat <&3" 3<&0'])],
]);

const ES_CONTINUOUS = 0x80000000;
const ES_SYSTEM_REQUIRED = 0x1;

/** The program holds its lock while `cat` runs. `cat` ends with its input, so even a killed agent leaves no lock behind. */
function inhibitWithProgram(program: string, args: readonly string[]): Inhibit {
  return (onLost) => {
    const child = spawn(program, args, { stdio: ['pipe', 'ignore', 'pipe'] });
    let isHeld = true;
    let stderr = '';
    const end = (reason: string): void => {
      if (isHeld) onLost(reason);
      isHeld = false;
    };
    child.on('error', ({ message }) => end(message));
    child.on('close', (code, signal) => end(stderr.trim() || `${program} ended with ${signal ?? code}`));
    // The pipes are missing if the process has no file descriptors left.
    child.stderr?.on('data', (text: Buffer) => {
      stderr = `${stderr}${text.toString()}`.slice(0, 500);
      // The programs of GNOME and KDE continue without their lock.
      if (/Failed to (?:call|connect)|Inhibit failed/.test(stderr)) child.stdin?.end();
    });
    child.stdin?.on('error', () => undefined);
    return () => {
      isHeld = false;
      child.stdin?.end();
    };
  };
}

/** The execution state belongs to the calling thread, which is the agent's main thread. */
function executionState(load: () => Win32): Inhibit {
  return (onLost) => {
    try {
      const win32 = load();
      if (win32.call('SetThreadExecutionState', ES_CONTINUOUS + ES_SYSTEM_REQUIRED) === 0) onLost('SetThreadExecutionState failed');
      return () => void win32.call('SetThreadExecutionState', ES_CONTINUOUS);
    } catch (error) {
      onLost((error as Error).message);
      return () => undefined;
    }
  };
}

/** A container may have logind's folder without the bus on which logind answers. */
function hasLogind(root: string | undefined): boolean {
  const hasBus = root !== undefined || process.env['DBUS_SYSTEM_BUS_ADDRESS'] !== undefined || existsSync('/run/dbus/system_bus_socket');
  return hasBus && existsSync(path.join(root ?? '/', 'run/systemd/sessions'));
}

function powerDaemons(root: string): { pid: number; name: string; lock: Inhibit; isOwn: boolean }[] {
  return linuxPids(root).flatMap((pid) => {
    const file = `${root}/proc/${pid}/comm`;
    const name = readKernelFile(file).trim();
    const lock = SESSION_LOCKS.get(name);
    return lock === undefined ? [] : { pid, name, lock, isOwn: statSync(file, { throwIfNoEntry: false })?.uid === process.getuid?.() };
  });
}

async function linuxInhibitors(root: string, wall: number): ReturnType<Inhibitors> {
  const sessions = (await readSessions(root)) ?? [];
  const locks: Record<string, Inhibit> = {};
  // logind and KDE obey the idle lock, but it also keeps them from locking the screen.
  if (!sessions.some((each) => isUnlockedUser(each) && (isGraphical(each) || each.Seat !== ''))) locks['idle'] = logindLock('idle');
  if (!sessions.some(isGraphical)) return locks;
  const logind = await run('loginctl', ['show-session', '--property=LidClosed', '--property=Docked', '--property=BlockInhibited']);
  // With LidSwitchIgnoreInhibited=no, logind acts on a closed lid only when the other locks have ended.
  if (logind.includes('LidClosed=yes') && logind.includes('Docked=no')) return locks;
  const daemons = powerDaemons(root);
  for (const { pid, lock, isOwn } of daemons) if (isOwn) locks[`session ${pid}`] = lock;
  if (daemons.length > 0 && daemons.every(({ isOwn }) => isOwn)) return locks;
  // Only the sleep lock stops another user's GNOME. It would also block a present user's command, and a desktop that suspends for the lid.
  const isGnome = daemons.length > 0 && daemons.every(({ name }) => name === 'gsd-power');
  const isAttended = sessions.some((each) => each.Seat !== '' && isInUse(each, root, wall));
  if (!isAttended && (isGnome || !logind.includes('handle-lid-switch'))) locks['sleep'] = logindLock('sleep');
  return locks;
}

/** @param root the root of /run and /proc; tests pass a fake tree */
export function inhibitorsOf(platform: NodeJS.Platform, root?: string, load: () => Win32 = loadWin32): Inhibitors {
  return async (wall) => {
    if (platform === 'win32') return { system: executionState(load) };
    if (platform === 'darwin') return { system: inhibitWithProgram('caffeinate', ['-i', 'cat']) };
    const windows = windowsCommand('StayAwake', root);
    if (windows !== undefined) return { system: inhibitWithProgram(windows.program, windows.args) };
    return !isWsl(root) && hasLogind(root) ? linuxInhibitors(root ?? '/', wall) : {};
  };
}
