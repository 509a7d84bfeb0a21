import { execFileSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import os from 'node:os';
import path from 'node:path';

import { GridError } from '#runtime/errors.ts';
import { ROOT } from '#runtime/programs/locations.js';

import type { Findings } from '../benchmark.ts';
import { readMethods } from './methods.ts';
import { readRuns, RUNS_FILE, StoredRun } from './runs.ts';

type RunContext = Pick<StoredRun, 'bench' | 'options' | 'machine' | 'origin'>;

/** Call it before the run, which can take hours: it fails if the run could not be published, and the commit may change meanwhile. */
export function describeRun(bench: string, options: StoredRun['options']): RunContext {
  if (!readMethods().some((section) => section.bench === bench)) {
    throw new GridError('BAD_SPEC', `${bench} has no method text`, { fix: `add a section "### \`${bench}\`" to bench/results/methods.md` });
  }
  const git = (...args: string[]): string => execFileSync('git', args, { cwd: ROOT, encoding: 'utf8' }).trim();
  const processor = `${os.availableParallelism()} cores of ${os.cpus()[0]?.model.trim() ?? os.machine()}`;
  return {
    bench,
    options: { ...options, trace: options.trace && path.basename(options.trace) },
    machine: `${processor}, ${Math.round(os.totalmem() / 2 ** 30)} GiB, ${os.type()}, Node ${process.versions.node}`,
    origin: {
      date: new Date().toISOString().slice(0, 10),
      commit: git('rev-parse', '--short', 'HEAD'),
      uncommittedChanges: git('status', '--porcelain', '--', ':!*.md', ':!bench/results/runs.json') !== '',
    },
  };
}

/** Whether a run measures all that an earlier one did. A part does not replace the whole, nor a quick run a full one. */
function replaces({ bench, options }: StoredRun, earlier: StoredRun): boolean {
  if (bench !== earlier.bench) return false;
  if (options.trace !== earlier.options.trace || options.machines !== earlier.options.machines) return false;
  if (options.quick && !earlier.options.quick) return false;
  if (options.against === undefined && earlier.options.against !== undefined) return false;
  return options.part === undefined || options.part === earlier.options.part;
}

/** Stores a run in place of those that it replaces. The reasons for absent baselines are left out, because they can contain local paths. */
export function saveRun(context: RunContext, { figures, ratios, targets, absent }: Findings, file = RUNS_FILE): void {
  const measured = Object.entries({ ...figures, ...ratios }).filter(([, value]) => Number.isFinite(value));
  if (measured.length === 0) {
    throw new GridError('BAD_SPEC', `${context.bench} measured nothing, so it was not saved`, {
      fix: 'install what its table lists as not run, or choose a larger --part',
    });
  }
  const run = StoredRun.parse({ ...context, figures: Object.fromEntries(measured), targets, absent: Object.keys(absent) });
  const kept = readRuns(file).filter((earlier) => !replaces(run, earlier));
  const runs = [run, ...kept].toSorted((a, b) => a.bench.localeCompare(b.bench, 'en'));
  writeFileSync(file, `${JSON.stringify(runs, null, 2)}\n`);
}
