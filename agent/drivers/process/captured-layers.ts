import { readFileSync } from 'node:fs';
import path from 'node:path';

import { SHARED_FOLDERS_PATH, STAND_IN_TIME, type WorkEntry } from '#agent/sandbox/process-tree.ts';
import {
  type Capture,
  CAPTURE_INDEX,
  CAPTURED_ROOT,
  CaptureIndex,
  hasRoot,
  isCapturedRoot,
  STAND_INS,
} from '#contract/environments/capture.ts';
import { parseJson } from '#contract/json-value.ts';
import { MIB } from '#contract/primitives.ts';
import { pathProblem } from '#runtime/files/relative-path.ts';

import type { Layer, PreparedProcess } from '../driver.ts';
import { isPythonLayer } from './python-mounts.ts';
import { planLayers, type WorkPlan } from './working-directory.ts';

const MAX_INDEX_BYTES = 32 * MIB;

/** Stands for the bundle of a plain job that has nothing unsent. */
const NO_BUNDLE: Layer = { folder: '', entries: [], isOwn: false };
const EMPTY_INDEX: CaptureIndex = { complete: [], importable: [], absent: [], links: [] };

/** What all shards of a job with a local view get from its bundle of captured files. Absolute paths are those of the user. */
export interface CapturedRoot {
  /** That bundle, with the times of its stand-ins. */
  readonly bundle: Layer;
  /** The layers that stand for the root (none if `hasRoot` is false), their union, and the links in it that get other targets than the bundle has. */
  readonly layers: readonly Layer[];
  readonly plan: WorkPlan;
  readonly restoredLinks: readonly string[];
  /** The stand-ins in the working directory, as at most one layer. */
  readonly standIns: readonly Layer[];
  /** The links in the working directory that its own bundles cannot have. */
  readonly links: Layer;
  /** The sandbox has a folder in the place of such a link. */
  readonly hasCopies: boolean;
  /** The working directory itself, if it has a time. */
  readonly workFolder: readonly WorkEntry[];
  readonly attributes: NonNullable<CaptureIndex['attributes']>;
  readonly changeTimes: NonNullable<CaptureIndex['changeTimes']>;
  /** Present if the command is checked. */
  readonly known: Readonly<Record<'complete' | 'importable' | 'absent', ReadonlySet<string>>> | undefined;
}

export interface CapturedLayers extends CapturedRoot {
  readonly view: Capture;
  /** The layers of the working directory, apart from `links`. */
  readonly work: readonly Layer[];
}

interface Planned {
  readonly key: readonly unknown[];
  readonly root: CapturedRoot;
}

/** The shards of a job share the plans, which have tens of thousands of entries. */
const PLANNED = { watched: new WeakMap<Layer['entries'], Planned>(), unwatched: new WeakMap<Layer['entries'], Planned>() };

/** The part of a layer that is below one of its folders. `timeOf` takes paths of the whole layer, unless it is given. */
export function below(layer: Layer, prefix: string, timeOf: Layer['timeOf'] = (name) => layer.timeOf?.(`${prefix}/${name}`)): Layer {
  const entries = layer.entries.flatMap((entry) =>
    entry.path.startsWith(`${prefix}/`) ? { ...entry, path: entry.path.slice(prefix.length + 1) } : [],
  );
  return { folder: path.join(layer.folder, prefix), entries, isOwn: false, partOf: layer, timeOf };
}

/** Why no machine can run this captured command. */
export function captureProblem(
  { layers, environment, trial, sharedFolders = [] }: PreparedProcess,
  { workdir }: Capture,
): string | undefined {
  if (sharedFolders.length > 0 && `${workdir}/`.startsWith(`${SHARED_FOLDERS_PATH}/`))
    return `--mount needs ${SHARED_FOLDERS_PATH}, so a captured job cannot work in ${workdir}: move the project`;
  const hasFiles = trial !== undefined || layers.some(({ entries }) => isCapturedRoot(entries));
  return hasFiles && environment === undefined ? undefined : 'a captured job needs its captured files, and takes no other environment';
}

function readIndex({ folder, entries }: Layer): CaptureIndex | undefined {
  const entry = entries.findLast(({ path: name }) => name === CAPTURE_INDEX);
  if (entry?.type !== 'file' || entry.size > MAX_INDEX_BYTES) return undefined;
  return CaptureIndex.safeParse(parseJson(readFileSync(path.join(folder, CAPTURE_INDEX), 'utf8'))).data;
}

const isCovered = (name: string, layers: readonly Layer[]): boolean =>
  layers.some(({ entries }) => entries.some((entry) => entry.path === name || entry.path.startsWith(`${name}/`)));

/** The links are placed last, so the stand-in of one must give way to what these layers have at its path, such as a shard's own file. */
function withoutCovered(links: Layer, layers: readonly Layer[]): Layer {
  return {
    ...links,
    entries: links.entries.filter((entry) => entry.type !== 'link' || entry.target !== STAND_INS || !isCovered(entry.path, layers)),
  };
}

function planRoot(given: Layer, work: readonly Layer[], view: Capture, isWatched: boolean): CapturedRoot {
  const { workdir } = view;
  const index = given === NO_BUNDLE ? EMPTY_INDEX : readIndex(given);
  const standInFiles = new Set(
    given.entries.flatMap(({ type, path: name }) => (type === 'file' && name.startsWith(`${STAND_INS}/`) ? name : [])),
  );
  const bundle = { ...given, timeOf: (name: string) => (standInFiles.has(name) ? STAND_IN_TIME : given.timeOf?.(name)) };
  const targets = new Map(index?.links);
  // Bubblewrap creates the top-level links, before the supervisor has given up its privileges.
  const isRestored = (location: string): boolean => targets.has(location) && location.lastIndexOf('/') > 0;
  const withTargets = (layer: Layer, top: string): Layer => ({
    ...layer,
    entries: layer.entries.map((entry) => {
      const location = `${top}/${entry.path}`;
      return entry.type === 'link' && isRestored(location) ? { ...entry, target: targets.get(location) ?? entry.target } : entry;
    }),
  });
  const standInsBelow = (top: string): Layer[] =>
    [below(bundle, STAND_INS + top)].filter(({ entries }) => isWatched && index && entries.length > 0);
  const files = withTargets(below(bundle, CAPTURED_ROOT), '');
  const layers = hasRoot(view) ? [...standInsBelow(''), files] : [];
  const time = given.timeOf?.(CAPTURED_ROOT + workdir);
  const inWork = below(bundle, CAPTURED_ROOT + workdir, given.timeOf);
  // Without the folders at which they end, these links count as unsent.
  const dangling = view.hasOuterNames && !hasRoot(view) ? inWork.entries.filter(({ type }) => type === 'link') : [];
  for (const { path: name } of dangling) targets.set(`${workdir}/${name}`, STAND_INS);
  const restored = work.flatMap(({ entries, isOwn }) =>
    isOwn ? [] : entries.filter(({ path: name }) => isRestored(`${workdir}/${name}`)),
  );
  const unsentLinks = (isWatched ? [...targets] : []).flatMap(([location, target]) => {
    const name = location.slice(workdir.length + 1);
    const isValid = target === STAND_INS && location.startsWith(`${workdir}/`) && pathProblem(name) === null;
    return isValid ? ({ type: 'link', path: name, target } as const) : [];
  });
  return {
    bundle,
    layers,
    plan: planLayers(layers),
    restoredLinks: files.entries.flatMap(({ type, path: name }) => (type === 'link' && isRestored(`/${name}`) ? name : [])),
    standIns: standInsBelow(workdir),
    links: withTargets(
      {
        ...inWork,
        entries: [...(dangling.length > 0 ? [] : inWork.entries), ...restored, ...unsentLinks].filter(({ type }) => type === 'link'),
      },
      workdir,
    ),
    hasCopies: dangling.some((link) => isCovered(link.path, work)),
    workFolder: view.scope !== undefined && time === undefined ? [] : [{ kind: 'folder', path: '.', mode: 0o755, time }],
    attributes: index?.attributes ?? [],
    changeTimes: index?.changeTimes ?? [],
    known:
      index && isWatched
        ? { complete: new Set(index.complete), importable: new Set(index.importable), absent: new Set(index.absent) }
        : undefined,
  };
}

/** Call it only if there is no `captureProblem`. A command that is not watched gets no stand-ins, because it would read them as empty. */
export function splitCaptured(layers: readonly Layer[], view: Capture, isWatched: boolean): CapturedLayers {
  const given = layers.findLast(({ entries }) => isCapturedRoot(entries)) ?? NO_BUNDLE;
  const work = layers.filter((layer) => layer !== given);
  const planned = isWatched ? PLANNED.watched : PLANNED.unwatched;
  const key = [
    given.timeOf,
    view.workdir,
    hasRoot(view),
    ...work.flatMap((layer) => (layer.isOwn || isPythonLayer(layer) ? [] : layer.folder)),
  ];
  let cached = planned.get(given.entries);
  if (cached?.key.length !== key.length || cached.key.some((each, n) => each !== key[n])) {
    const root = planRoot(given, work, view, isWatched);
    const shared = work.filter(({ isOwn }) => !isOwn);
    cached = { key, root: { ...root, links: withoutCovered(root.links, shared) } };
    planned.set(given.entries, cached);
  }
  const own = work.filter(({ isOwn }) => isOwn);
  return { ...cached.root, view, links: withoutCovered(cached.root.links, own), work: [...cached.root.standIns, ...work] };
}
