import { fstatSync } from 'node:fs';

/**
 * Whether the command's output has a place to go after a hangup: stdout and stderr are files or /dev/null, as `nohup` leaves them. Node
 * resets the SIGHUP that `nohup` ignores before any script runs, so this is the only sign of it.
 */
export function outlivesTerminal(): boolean {
  return [process.stdout, process.stderr].every(({ fd, isTTY }) => {
    const stats = fstatSync(fd);
    return !isTTY && (stats.isFile() || stats.isCharacterDevice());
  });
}

/** Makes `nohup` work. Windows ends a process whose console has closed, whatever its handler does. */
export function ignoreHangupUnderNohup(): void {
  if (process.platform !== 'win32' && outlivesTerminal()) process.on('SIGHUP', () => {});
}
