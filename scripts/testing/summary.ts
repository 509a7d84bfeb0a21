import path from 'node:path';

import { describeSources, type FileResult, type Run, type Tries } from './stored-run.ts';

const SLOWEST_SHOWN = 10;
const NOT_RUN_SHOWN = 30;

export const lastResults = (tries: Tries): FileResult[] => [...tries.values()].flatMap((results) => results.slice(-1));

export function total(results: readonly FileResult[], field: 'passed' | 'failed' | 'skipped' | 'seconds' | 'cpuSeconds'): number {
  return results.reduce((sum, result) => sum + (result[field] ?? 0), 0);
}

export function slowestFiles(results: readonly FileResult[]): string {
  if (results.length <= SLOWEST_SHOWN) return '';
  const slowest = results.toSorted((a, b) => b.seconds - a.seconds).slice(0, SLOWEST_SHOWN);
  return `slowest files:\n${slowest.map(({ file, seconds }) => `${seconds.toFixed(1).padStart(7)} s  ${file}\n`).join('')}`;
}

function outcomeOf(results: readonly FileResult[] = []): string {
  const last = results.at(-1);
  if (last === undefined || last.passed + last.failed === 0) return 'did not run';
  return last.failed > 0 ? 'failed' : results.length > 1 ? 'passed only on a second try' : 'passed';
}

/** Counts the selected files by their outcome, and names those that did not simply pass. */
export function summaryOf(run: Run, selected: readonly string[], tries: Tries): string {
  const all = [...tries.values()].flat();
  const minutes = (field: 'seconds' | 'cpuSeconds'): string => `${(total(all, field) / 60).toFixed(1)} min`;
  const outcomes = Object.groupBy(new Set([...selected, ...tries.keys()]), (file) => outcomeOf(tries.get(file)));
  const lines = [`Test files of ${describeSources(run.sources)}, with TEST_SEED=${run.seed}:`];
  for (const outcome of ['passed', 'passed only on a second try', 'failed', 'did not run']) {
    const files = outcomes[outcome] ?? [];
    const shown = files.slice(0, outcome === 'passed' ? 0 : outcome === 'did not run' ? NOT_RUN_SHOWN : Infinity);
    lines.push(`  ${outcome}: ${files.length}`, ...shown.map((file) => `    ${file}`));
    if (shown.length > 0 && shown.length < files.length) lines.push(`    and ${files.length - shown.length} more`);
  }
  const edited = all.filter(({ isEdited }) => isEdited).length;
  if (edited > 0)
    lines.push(
      `The sources changed during the run, so ${edited} results are not of this commit. A new file that git does not ignore counts too. Undo the edit and use --resume, or use --commit.`,
    );
  lines.push(`The files took ${minutes('seconds')} together, and ${minutes('cpuSeconds')} of CPU time.`);
  return `${lines.join('\n')}\nEach file’s result is in ${path.relative(process.env['INIT_CWD'] ?? '', run.file)}.\n`;
}
