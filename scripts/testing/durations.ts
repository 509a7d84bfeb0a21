import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';

/** How long test files take. The figures decide the order of the files, their division into parts, and which are in the short tier. */

const ROOT = path.resolve(import.meta.dirname, '../..');
const FILE = path.join(ROOT, 'tests', 'durations.json');
const SHORTEST_RECORDED = 3;
/** The short tier has these whatever they take, so that it runs each kind of work on a real grid. */
const ALWAYS_RUN = ['tests/integration/commands.test.ts', 'tests/integration/quick-start.test.ts'];
const recorded = JSON.parse(readFileSync(FILE, 'utf8')) as Record<string, number>;

export const isSlow = (file: string): boolean => file.endsWith('.slow.test.ts');

/** The recorded time, or else a typical one for the file's suite. */
export function secondsOf(file: string): number {
  const typicalIfSlow = file.startsWith('tests/unit/') ? 20 : file.startsWith('tests/faults/') ? 120 : 60;
  return recorded[file] ?? (isSlow(file) ? typicalIfSlow : 0.3);
}

export const isShort = (file: string): boolean => secondsOf(file) < SHORTEST_RECORDED || ALWAYS_RUN.includes(file);

export function recordDurations(measured: Readonly<Record<string, number>>): void {
  const kept = Object.entries({ ...recorded, ...measured })
    .filter(([file, seconds]) => (isSlow(file) || seconds >= SHORTEST_RECORDED) && existsSync(path.join(ROOT, file)))
    .map(([file, seconds]) => [file, Math.ceil(seconds)] as const)
    .sort(([a], [b]) => (a < b ? -1 : 1));
  writeFileSync(FILE, `${JSON.stringify(Object.fromEntries(kept), null, 2)}\n`);
}
