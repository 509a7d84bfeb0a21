import { execFileSync } from 'node:child_process';

/** The running children of `parent`, from `ps` (Linux and macOS). Zombies are excluded. */
export function childrenOf(parent: number): number[] {
  return list()
    .filter((process) => process.parent === parent && !process.state.startsWith('Z'))
    .map((process) => process.id);
}

/** Whether the process runs. A zombie does not. */
export function isAlive(id: number): boolean {
  return list().some((process) => process.id === id && !process.state.startsWith('Z'));
}

/** The process group. Ctrl-C in a terminal interrupts all processes of the foreground group. */
export function groupOf(id: number): number {
  return Number(execFileSync('ps', ['-o', 'pgid=', '-p', String(id)], { encoding: 'utf8' }));
}

export function commandLineOf(id: number): string {
  return execFileSync('ps', ['-ww', '-o', 'args=', '-p', String(id)], { encoding: 'utf8' });
}

function list(): { id: number; parent: number; state: string }[] {
  const lines = execFileSync('ps', ['-A', '-o', 'pid=,ppid=,stat=,comm='], { encoding: 'utf8' }).trim().split('\n');
  return lines
    .map((line) => line.trim().split(/\s+/))
    .filter(([, , , command]) => command !== 'ps')
    .map(([id, parent, state]) => ({ id: Number(id), parent: Number(parent), state: state ?? '' }));
}

/** The state as `ps` reports it, such as R (running) or T (stopped). Empty if there is no such process. */
export function stateOf(id: number): string {
  return list().find((process) => process.id === id)?.state ?? '';
}
