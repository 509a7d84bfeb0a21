import { posix as path } from 'node:path';

import type { ProcessTree, WorkEntry } from '#agent/sandbox/process-tree.ts';
import { followLinks, type InputLinks } from '#contract/data/input-links.ts';
import { CAPTURED_ROOT } from '#contract/environments/capture.ts';
import { SYSTEM_PATH } from '#contract/environments/machine-paths.ts';
import type { Entry } from '#runtime/files/file-entry.ts';
import { parentsOf, pathProblem } from '#runtime/files/relative-path.ts';

import type { OwnLinks } from '../driver.ts';
import type { CapturedLayers } from './captured-layers.ts';
import { planLayers, type WorkPlan } from './working-directory.ts';

/**
 * Gives a shard's own files the links that lead to them on its user's disk. The files are then at their real paths, which may be outside
 * the working directory (decision 0113).
 */

export interface LinkedInputs extends OwnLinks {
  /** The entries of `layer` as a sandbox creates them, by their paths from the working directory. */
  readonly plan: WorkPlan;
  /** The entries of the root itself, which a sandbox must have from its start. */
  readonly tops: readonly WorkEntry[];
  /** The deeper folders outside the working directory, from the root. */
  readonly outerFolders: readonly WorkEntry[];
  /** Some files are copies in place of their links. */
  readonly hasCopies?: true;
}

const isWithin = (folder: string, location: string): boolean => `${location}/`.startsWith(path.join(folder, '/'));

/** The best plan first. The second one is for a sandbox whose system folders are its machine's, and cannot take the user's files. */
export function* plansOfLinkedInputs(captured: CapturedLayers, given: InputLinks): Generator<LinkedInputs> {
  const whole = planLinkedInputs(captured, given);
  if (whole === undefined) return;
  yield whole;
  const others = given.filter(([link]) => !SYSTEM_PATH.test(whole.realOf(link) ?? ''));
  const partial = others.length < given.length ? planLinkedInputs(captured, others) : undefined;
  if (partial !== undefined) yield { ...partial, hasCopies: true };
}

/** Undefined if there are no links, or if a link or its end is a folder that the sandbox has for itself. */
function planLinkedInputs({ work, view: { workdir, home } }: CapturedLayers, given: InputLinks): LinkedInputs | undefined {
  const own = work.findLast(({ isOwn }) => isOwn);
  const targets = new Map(given);
  const entries = new Map<string, Entry>();
  const sources = new Map<string, string>();
  const outerTargets = new Map<string, string>();
  const realOf = (location: string): string | undefined => followLinks(location, (step) => targets.get(step));
  function pass(step: string): string | undefined {
    const target = targets.get(step);
    const name = step.slice(1);
    if (!entries.has(name)) entries.set(name, target === undefined ? { type: 'folder', path: name } : { type: 'link', path: name, target });
    return target;
  }
  for (const entry of own?.entries ?? []) {
    const real = followLinks(`${workdir}/${entry.path}`, pass)?.slice(1) ?? '';
    entries.set(real, { ...entry, path: real });
  }
  // Those that lead to none of its files, as to a shared folder. What a command needs there is a miss.
  const others = [...targets.keys()].filter((link) => !entries.has(link.slice(1)));
  for (const link of others) pass(path.join(followLinks(path.dirname(link), pass) ?? '', path.basename(link)));
  for (const name of new Set(own?.entries.flatMap((entry) => parentsOf(`${entry.path}/`)))) {
    const link = path.join(realOf(path.join(workdir, name, '..')) ?? '', path.basename(name));
    const real = realOf(link) ?? '/';
    sources.set(real.slice(1), name);
    if (targets.has(link) && !isWithin(workdir, real)) outerTargets.set(link, real);
  }
  const isShared = (real: string): boolean => [workdir, home, '/tmp'].some((folder) => isWithin(real, folder));
  for (const link of others.filter((each) => sources.has(path.dirname(each).slice(1)))) {
    const real = realOf(link) ?? '/';
    if (!isWithin(workdir, real) && !isShared(real)) outerTargets.set(link, real);
  }
  const links = [...targets.keys()];
  if (!own || links.length === 0 || [...links, ...outerTargets.values()].some(isShared) || entries.keys().some((name) => pathProblem(name)))
    return undefined;

  const timeOf = (name: string): number | undefined =>
    own.timeOf?.(targets.has(`/${name}`) ? `${CAPTURED_ROOT}/${name}` : (sources.get(name) ?? path.relative(workdir, `/${name}`)));
  const layer = { folder: own.folder, entries: [...entries.values()], isOwn: true, timeOf };
  const { entries: planned, bytes } = planLayers([layer]);
  const needed = [...planned.values()].filter((entry) => !isShared(`/${entry.path}`));
  const { tops = [], lower = [] } = Object.groupBy(needed, (entry) => (entry.path.includes('/') ? 'lower' : 'tops'));
  const created = lower.map((entry): [string, WorkEntry] => {
    const name = path.relative(workdir, `/${entry.path}`);
    return [name, { ...entry, path: name, ...(entry.kind === 'file' && { source: sources.get(entry.path) }) }];
  });
  const outerFolders = lower.filter((entry) => entry.kind === 'folder' && !isWithin(workdir, `/${entry.path}`));
  return { layer, plan: { entries: new Map(created), bytes }, tops, outerFolders, outerTargets, realOf };
}

/** What a command gets in a sandbox that has none of the shard's own files yet. Undefined if there is no room for them. */
export function fitLinkedInputs(
  { tree, shared, own }: { readonly tree: ProcessTree; readonly shared: WorkPlan; readonly own: WorkPlan },
  linked: LinkedInputs,
  workdir: string,
): { readonly own: WorkPlan; readonly linked: LinkedInputs } | undefined {
  const { layer, plan, tops } = linked;
  const isFolder = ({ kind }: WorkEntry): boolean => kind === 'folder';
  function fits(entry: WorkEntry): boolean {
    if (entry.path.startsWith('../')) return isFolder(entry) || tree.hasRoomFor?.(path.join(workdir, entry.path)) === true;
    return isFolder(shared.entries.get(entry.path) ?? entry) === isFolder(entry);
  }
  const hasTops = tops.every(({ path: name }) => tree.hasRoomFor?.(`/${name}`));
  if (tree.environment['PWD'] !== workdir || !hasTops || !plan.entries.values().every(fits)) return undefined;
  // The job's folders stay as they are.
  const added = plan.entries.entries().filter(([name, entry]) => !isFolder(entry) || !shared.entries.has(name));
  const entries = layer.entries.map((entry) => {
    const kept = shared.entries.get(path.relative(workdir, `/${entry.path}`));
    return entry.type === 'folder' && kept?.kind === 'folder' ? { ...entry, mode: kept.mode } : entry;
  });
  const others = own.entries.entries().filter(([name]) => !plan.entries.has(name));
  return {
    own: { entries: new Map([...added, ...others]), bytes: own.bytes + plan.bytes },
    linked: { ...linked, layer: { ...layer, entries } },
  };
}
