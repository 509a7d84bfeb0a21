import { spawn } from 'node:child_process';
import { existsSync } from 'node:fs';
import path from 'node:path';

import { loadWin32, type Win32 } from '#runtime/os/windows/win32.ts';

/**
 * Stops the system from sleeping because it is idle, until the returned function is called or this process ends. The display still turns
 * off, and a closed lid or the user's command still suspends the machine. `lost` is called if the system refuses or ends the inhibitor.
 */
export type Inhibit = (lost: (reason: string) => void) => () => void;

/** logind's `sleep` lock is not taken, because it would also block the user's own command. */
const LOGIND = ['--what=idle', '--mode=block', '--who=CorpGrid', '--why=This machine is working for the grid'];

const ES_CONTINUOUS = 0x80000000;
const ES_SYSTEM_REQUIRED = 0x1;

/** The program holds its lock while `cat` runs. `cat` ends with its input, so even a killed agent leaves no lock behind. */
function heldBy(program: string, args: readonly string[]): Inhibit {
  return (lost) => {
    const child = spawn(program, [...args, 'cat'], { stdio: ['pipe', 'ignore', 'pipe'] });
    let isHeld = true;
    let stderr = '';
    const end = (reason: string): void => {
      if (isHeld) lost(reason);
      isHeld = false;
    };
    child.on('error', ({ message }) => end(message));
    child.on('close', (code, signal) => end(stderr.trim() || `${program} ended with ${signal ?? code}`));
    // The pipes are missing if the process has no file descriptors left.
    child.stderr?.on('data', (text: Buffer) => (stderr = `${stderr}${text.toString()}`.slice(0, 500)));
    child.stdin?.on('error', () => undefined);
    return () => {
      isHeld = false;
      child.stdin?.end();
    };
  };
}

/** The execution state belongs to the calling thread, which is the agent's main thread. */
function executionState(load: () => Win32): Inhibit {
  return (lost) => {
    try {
      const win32 = load();
      if (win32.call('SetThreadExecutionState', ES_CONTINUOUS + ES_SYSTEM_REQUIRED) === 0) lost('SetThreadExecutionState failed');
      return () => void win32.call('SetThreadExecutionState', ES_CONTINUOUS);
    } catch (error) {
      lost((error as Error).message);
      return () => undefined;
    }
  };
}

/** A container may have logind's folder without the bus on which logind answers. */
function hasLogind(root: string | undefined): boolean {
  const hasBus = root !== undefined || process.env['DBUS_SYSTEM_BUS_ADDRESS'] !== undefined || existsSync('/run/dbus/system_bus_socket');
  return hasBus && existsSync(path.join(root ?? '/', 'run/systemd/sessions'));
}

/**
 * The system's own inhibitor; undefined if it has none.
 *
 * @param root the root of /run; tests pass a fake tree
 */
export function inhibitorOf(platform: NodeJS.Platform, root?: string, load: () => Win32 = loadWin32): Inhibit | undefined {
  if (platform === 'win32') return executionState(load);
  if (platform === 'darwin') return heldBy('caffeinate', ['-i']);
  return platform === 'linux' && hasLogind(root) ? heldBy('systemd-inhibit', LOGIND) : undefined;
}
