import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import path from 'node:path';

import { GridError, ifPossible } from '#runtime/errors.ts';
import { ROOT } from '#runtime/programs/locations.js';

import { type Checkout, type Findings, median, rounded } from '../benchmark.ts';

/** `--against CHECKOUT`. Unless a benchmark `runsOtherCheckout`, each checkout runs its own, so only figures whose method has not changed are comparable. */

type Printed = Pick<Findings, 'figures' | 'ratios' | 'targets'> & { readonly missed: readonly string[] };

/** In this order, a machine that becomes steadily slower affects both checkouts alike. */
const TURNS = ['other', 'this', 'this', 'other'] as const;

function runIn(cwd: string, args: readonly string[]): Printed {
  const env = { ...process.env, NODE_COMPILE_CACHE: undefined };
  const launch = ['bin/launcher/with-node.js', 'bench/bench.ts', ...args];
  const { stdout } = spawnSync(process.execPath, launch, { cwd, env, encoding: 'utf8', stdio: ['ignore', 'pipe', 'inherit'] });
  const printed = ifPossible(() => JSON.parse(stdout.trimEnd().split('\n').at(-1) ?? '') as Printed);
  if (printed !== undefined) return printed;
  throw new GridError('BAD_SPEC', `${args[0]} gave no figures in ${cwd}`, { fix: 'the lines above say why' });
}

function medians(runs: readonly Printed[], kind: 'figures' | 'ratios'): Record<string, number> {
  const byName = Map.groupBy(
    runs.flatMap((run) => Object.entries(run[kind])),
    ([name]) => name,
  );
  return Object.fromEntries([...byName].map(([name, entries]) => [name, rounded(median(entries.map(([, value]) => value)))]));
}

/** This checkout's findings, and each figure over the other checkout's as the ratio `NAMEToOther`. */
export function compared(own: readonly Printed[], other: readonly Printed[]): Findings {
  const figures = medians(own, 'figures');
  const others = medians(other, 'figures');
  const toOther = Object.entries(figures).flatMap(([name, value]) =>
    others[name] ? [[`${name}ToOther`, rounded(value / others[name])]] : [],
  );
  const baselines = own.flatMap(({ missed }) => missed).flatMap((text) => /^baseline (.+)/.exec(text)?.[1] ?? []);
  return {
    figures,
    ratios: { ...medians(own, 'ratios'), ...(Object.fromEntries(toOther) as Record<string, number>) },
    targets: own[0]?.targets ?? {},
    absent: Object.fromEntries(baselines.map((name) => [name, 'a run without --against says why'])),
  };
}

function folderOf(checkout: string): string {
  const folder = path.resolve(process.env['INIT_CWD'] ?? '', checkout);
  if (existsSync(path.join(folder, 'bench', 'bench.ts'))) return folder;
  throw new GridError('BAD_SPEC', `${folder} is no checkout of CorpGrid`, { fix: 'create one with `git worktree add FOLDER COMMIT`' });
}

/** Has the checkout's launcher install its packages. @throws GridError BAD_SPEC if the folder is no checkout */
export function installCheckout(checkout: string): Checkout {
  const cwd = folderOf(checkout);
  execFileSync(process.execPath, ['bin/launcher/with-node.js', 'bin/corpgrid.ts', '--version'], {
    cwd,
    stdio: ['ignore', 'ignore', 'inherit'],
  });
  return { folder: cwd, commit: execFileSync('git', ['rev-parse', 'HEAD'], { cwd, encoding: 'utf8' }).slice(0, 9) };
}

/** @throws GridError BAD_SPEC if the folder is no checkout, or a run gives no figures */
export function runAgainst(checkout: string, args: readonly string[], note: (text: string) => void): Findings {
  const folders = { this: ROOT, other: folderOf(checkout) };
  const runs: Record<'this' | 'other', Printed[]> = { this: [], other: [] };
  for (const [n, turn] of TURNS.entries()) {
    note(`run ${n + 1} of ${TURNS.length}, in ${folders[turn]}`);
    runs[turn].push(runIn(folders[turn], args));
  }
  return compared(runs.this, runs.other);
}
