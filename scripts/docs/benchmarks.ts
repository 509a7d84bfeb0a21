import { describeTarget } from '#bench/benchmark.ts';
import { readMethods } from '#bench/results/methods.ts';
import { isMissed, readRuns, type StoredRun } from '#bench/results/runs.ts';

import { table } from './markdown.ts';

/** The text of bench/results/methods.md, with each benchmark's stored runs below its method. */
export function benchmarksPage(runs: readonly StoredRun[] = readRuns()): string[] {
  const sections = readMethods();
  const undescribed = runs.find((run) => !sections.some(({ bench }) => bench === run.bench));
  if (undescribed !== undefined) throw new Error(`bench/results/methods.md needs a section for the stored run of ${undescribed.bench}`);
  return sections.flatMap(({ text, bench }) => {
    const method = text.replaceAll('](../../docs/', '](../');
    if (bench === undefined) return [method];
    const results = runs.filter((run) => run.bench === bench).flatMap(blocksOf);
    return [method, ...(results.length > 0 ? results : ['No run is stored.'])];
  });
}

function blocksOf(run: StoredRun): string[] {
  const labels = Object.keys({ ...run.figures, ...run.targets });
  const rows = [...labels.map((label) => rowOf(run, label)), ...run.absent.map((name) => [`baseline ${name}`, '**not run**', ''])];
  const tables = rows.length > 0 ? [table(['figure', 'measured', 'target'], rows)] : [];
  return [captionOf(run), ...tables];
}

function captionOf({ bench, options, machine, origin }: StoredRun): string {
  const flags = Object.entries(options).map(([name, value]) => (value === true ? `--${name}` : `--${name} ${value}`));
  const run = `\`${[bench, ...flags].join(' ')}\` on ${machine}.`;
  return `${run} _Saved on ${origin.date} at commit ${origin.commit}${origin.uncommittedChanges ? ', with uncommitted changes' : ''}._`;
}

function rowOf(run: StoredRun, label: string): string[] {
  const measured = run.figures[label]?.toLocaleString('en', { maximumFractionDigits: 6 }) ?? 'no result';
  return [`\`${label}\``, isMissed(run, label) ? `**${measured}**` : measured, describeTarget(run.targets[label])];
}
