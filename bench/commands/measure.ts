import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';

import type { Grid } from '#tests/support/grid.ts';
import { LAUNCHER } from '#tests/support/run-corpgrid.ts';

export interface Measured {
  readonly seconds: number;
  /** CPU time of the whole machine meanwhile, so that of the database and the kernel too. */
  readonly cpuMs: number;
  /** Peak resident memory of the process itself. */
  readonly peakMiB: number;
  readonly stdout: string;
}

/** /proc/stat counts in hundredths of a second. */
function machineCpuMs(): number {
  const [user = 0, nice = 0, system = 0, , , irq = 0, softirq = 0] = readFileSync('/proc/stat', 'utf8')
    .split(/\s+/, 8)
    .slice(1)
    .map(Number);
  return 10 * (user + nice + system + irq + softirq);
}

/** 0 if the process has ended. */
export function peakMiB(pid: number | undefined): number {
  try {
    return Number(/^VmHWM:\s*(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1] ?? 0) / 1024;
  } catch {
    return 0;
  }
}

interface Options {
  readonly cwd: string;
  readonly env?: Readonly<Record<string, string>>;
  readonly onStdout?: (text: string) => void;
}

/** Runs a program to its end. @throws unless it exits with 0 */
export async function measure(program: string, args: readonly string[], { cwd, env, onStdout }: Options): Promise<Measured> {
  const startedAt = performance.now();
  const cpuBefore = machineCpuMs();
  const child = spawn(program, args, { cwd, env: { ...process.env, ...env }, stdio: ['ignore', 'pipe', 'pipe'] });
  let stdout = '';
  let stderr = '';
  let peak = 0;
  child.stdout.setEncoding('utf8').on('data', (text: string) => {
    stdout += text;
    onStdout?.(text);
  });
  child.stderr.setEncoding('utf8').on('data', (text: string) => (stderr += text));
  const sampling = setInterval(() => (peak = Math.max(peak, peakMiB(child.pid))), 50);
  try {
    const [code] = (await once(child, 'close')) as [number | null];
    if (code !== 0) throw new Error(`${program} ${args.join(' ')} ended with ${code}:\n${stderr.slice(-2_000)}`);
  } finally {
    clearInterval(sampling);
  }
  return { seconds: (performance.now() - startedAt) / 1_000, cpuMs: machineCpuMs() - cpuBefore, peakMiB: peak, stdout };
}

let bundled: Promise<unknown> | undefined;

/** The CLI as a shell starts it, from the start of its process to its end. Under npm, or without its bundle, it would take a second process. */
export async function measureCorpgrid(grid: Grid, args: readonly string[], options: Options): Promise<Measured> {
  const env = {
    CORPGRID_URL: grid.url,
    CORPGRID_KEY: grid.adminKey,
    ...(grid.pin !== undefined && { CORPGRID_PIN: grid.pin }),
    npm_lifecycle_script: '',
  };
  await (bundled ??= measure(process.execPath, [LAUNCHER, '--version'], { cwd: options.cwd, env }));
  return measure(process.execPath, [LAUNCHER, ...args], { ...options, env: { ...env, ...options.env } });
}
