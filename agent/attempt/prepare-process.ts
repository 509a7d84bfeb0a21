import { mkdirSync } from 'node:fs';
import path from 'node:path';

import type { BuildCache } from '#agent/bundle/build-cache.ts';
import type { BundleCache } from '#agent/bundle/bundle-cache.ts';
import { fetchTree, type Tree } from '#agent/bundle/extract-tree.ts';
import { isListed } from '#agent/bundle/fetch-listed.ts';
import { FileSnapshot } from '#agent/bundle/file-snapshot.ts';
import type { Transfer } from '#agent/bundle/transfer.ts';
import type { Environment, Layer, PreparedProcess } from '#agent/drivers/driver.ts';
import { stampOf } from '#agent/drivers/process/overlay-layers.ts';
import type { EnvironmentCache } from '#agent/environments/environment-cache.ts';
import { remoteArchive } from '#agent/environments/fetch-packs.ts';
import type { RestoredSession } from '#agent/sessions/restore-session.ts';
import type { ProcessSpec } from '#contract/agent/agent-link.ts';
import type { EnvironmentOrder } from '#contract/environments/built-environment.ts';
import { localViewIn } from '#contract/environments/capture.ts';
import type { Limits } from '#contract/jobs/spec/limits.ts';
import { MIB } from '#contract/primitives.ts';
import { foldersAbove } from '#runtime/files/file-entry.ts';
import { pathProblem } from '#runtime/files/relative-path.ts';
import { windowsNamesProblem } from '#runtime/files/windows-names.ts';

import { collectOutputs, collectPartialOutputs } from './collect-outputs.ts';
import { type JobTimes, readJobTimes } from './job-times.ts';

export interface ProcessContext {
  /** The attempt's own folder. */
  readonly folder: string;
  readonly outputPath: string;
  readonly attachmentPath?: string | undefined;
  /** Where the files of a failed program go, if they are wanted. */
  readonly failedPath?: string | undefined;
  readonly warn?: PreparedProcess['warn'];
  readonly limits: Limits;
  readonly bundles: BundleCache;
  readonly environments: EnvironmentCache;
  readonly buildCache?: BuildCache | undefined;
  readonly transfer: Transfer;
  /** The transfer settings for the outputs. `transfer` is for the inputs. */
  readonly outgoing?: Transfer | undefined;
  readonly onCollect?: (() => void) | undefined;
  readonly session?: RestoredSession | undefined;
  /** Makes `session` from the job's inputs. */
  readonly restoreSession?: ((layers: readonly Layer[]) => Promise<RestoredSession>) | undefined;
}

/** Fetches the files of a process spec and calls `use` with the driver's request. The files stay cached until `use` has settled. */
export async function withPreparedProcess<T>(
  order: ProcessSpec,
  place: ProcessContext,
  use: (request: PreparedProcess) => Promise<T>,
): Promise<T> {
  const { fileSet, fileTimes, settingFiles, environment: wanted } = order;
  const run = (request: PreparedProcess): Promise<T> =>
    settingFiles === undefined || process.platform !== 'linux'
      ? use(request)
      : place.bundles.with([settingFiles], place.transfer, ([tree]) =>
          use({ ...request, settingFiles: tree && { ...tree, isOwn: false } }),
        );
  return withBundles(order, place, async (shared, times) => {
    const timeOf = fileTimes?.own === true ? times?.submitted : times?.received;
    async function runWith(own: readonly Tree[]): Promise<T> {
      const layers = [...shared, ...own.map((tree) => ({ ...tree, isOwn: true, timeOf }))];
      const request = preparedProcessOf(
        order,
        layers,
        place.restoreSession ? { ...place, session: await place.restoreSession(layers) } : place,
      );
      const isOfServer = order.server !== undefined;
      return wanted === undefined
        ? run(request)
        : withEnvironment({ ...wanted, isOfServer }, place, (environment) => run({ ...request, environment }));
    }
    // In the cache, the chunks of a large file set outlive the attempt.
    if (fileSet !== undefined && isListed(fileSet, place.transfer))
      return place.bundles.with([fileSet], place.transfer, runWith, (tree) => stampOf({ ...tree, isOwn: true, timeOf }));
    return withOwnTrees(order, place, runWith);
  });
}

function withBundles<T>(
  { bundles, fileTimes, worker, server }: ProcessSpec,
  { bundles: cache, transfer }: ProcessContext,
  use: (layers: readonly Layer[], times: JobTimes | undefined) => Promise<T>,
): Promise<T> {
  return cache.with(fileTimes === undefined ? [] : [fileTimes.body], transfer, async ([list]) => {
    const times = list && (await readJobTimes(list));
    const layerOf = (tree: Tree, n: number): Layer => ({
      ...tree,
      isInput: bundles[n]?.readOnly,
      isOwn: n >= (worker?.sharedBundles ?? Infinity),
      timeOf: n < (fileTimes?.bundles ?? 0) ? times?.submitted : times?.received,
    });
    const bodies = bundles.map(({ body, partList }) => ({ ...body, partList, isOfServer: server !== undefined }));
    // Only Linux has overlays.
    const stamp = (tree: Tree, n: number): string | undefined => (process.platform === 'linux' ? stampOf(layerOf(tree, n)) : undefined);
    return cache.with(bodies, transfer, (trees) => use(trees.map(layerOf), times), stamp);
  });
}

function withEnvironment<T>(
  order: EnvironmentOrder & { readonly isOfServer?: boolean },
  { environments, bundles, buildCache, transfer }: ProcessContext,
  use: (environment: Environment) => Promise<T>,
): Promise<T> {
  const archive = remoteArchive(order.archive, transfer, bundles, buildCache);
  return environments.with({ ...order, archive, signal: transfer.signal, pace: transfer.pace }, use);
}

/**
 * Keeps a worker's mounted files in the caches until the worker has closed. Call it while the worker's first attempt still uses them. Never
 * rejects.
 */
export async function keepWorkerFiles(order: ProcessSpec, place: ProcessContext, until: Promise<void>): Promise<void> {
  const { bundles, environment, worker } = order;
  await Promise.allSettled([
    until,
    withBundles({ ...order, bundles: bundles.slice(0, worker?.sharedBundles) }, place, () => until),
    environment && withEnvironment(environment, place, () => until),
  ]);
}

export function preparedProcessOf(
  { argv, env, outputs: patterns, changes, okExitCodes, cores, gpus, build, links }: Omit<ProcessSpec, 'bundles'>,
  layers: readonly Layer[],
  {
    outputPath,
    attachmentPath,
    failedPath,
    limits,
    warn,
    outgoing,
    onCollect,
    session,
  }: Omit<ProcessContext, 'folder' | 'bundles' | 'environments' | 'transfer'>,
): PreparedProcess {
  const maxBytes = session?.maxBytes ?? limits.outputMiB * MIB;
  const restored = session?.restored;
  const search = { layers, restored, patterns, capture: localViewIn(env), keepsCaches: session !== undefined, maxBytes, outgoing };
  const collectTo =
    (target: string): PreparedProcess['collect'] =>
    (files, collecting) => {
      onCollect?.();
      // A local run reads its output as one file.
      const movable = outgoing && files.movable;
      const collection = { ...files, ...search, ...collecting, movable, outputPath: target, skipsEmpty: patterns === undefined };
      if (session?.savesAll !== true) return collectOutputs(collection);
      const note = (text: string): void => collecting.note(`${text} (of the download only, not of --continue)`);
      return collectOutputs({ ...collection, isPartial: true, note, warn: () => undefined });
    };
  const collect = patterns && collectTo(outputPath);
  const collectChanges = changes && attachmentPath !== undefined ? collectTo(attachmentPath) : undefined;
  const collectFailed: PreparedProcess['collectFailed'] =
    (collect ?? collectChanges) === undefined || failedPath === undefined
      ? undefined
      : (files, note) => collectPartialOutputs({ ...files, ...search, outputPath: failedPath, note });
  const isCommand = argv !== undefined && build === undefined;
  const prepared = {
    argv,
    env,
    layers,
    links,
    okExitCodes,
    cores,
    gpus,
    build,
    collect,
    collectChanges,
    collectFailed,
    failedPath,
    outputs: patterns,
  };
  return {
    ...prepared,
    ...(isCommand && { warn }),
    ...(session && { session, layers: layers.concat(restored ?? []) }),
  };
}

async function withOwnTrees<T>(
  { file, fileSet }: ProcessSpec,
  { folder, bundles, transfer }: ProcessContext,
  use: (trees: readonly Tree[]) => Promise<T>,
): Promise<T> {
  const target = path.join(folder, 'files');
  async function useTree(place: string, entries: Tree['entries']): Promise<T> {
    // A sandbox links to these files while it runs, so with their hashes they would be read again after every shard.
    const expected = entries.map((entry) => ({ ...entry, sha256: undefined }));
    return use([{ folder: place, entries, snapshot: await FileSnapshot.take(place, expected) }]);
  }
  if (fileSet !== undefined) return useTree(target, await fetchTree({ body: fileSet, listed: null }, target, transfer));
  if (file === undefined) return use([]);
  const { path: name, executable, mode, folderModes, body } = file;
  const problem = pathProblem(name) ?? (process.platform === 'win32' ? windowsNamesProblem([name]) : null);
  if (problem !== null) throw new Error(`the input file ${JSON.stringify(name.slice(0, 300))} cannot be created: ${problem}`);
  const location = path.join(target, name);
  mkdirSync(path.dirname(location), { recursive: true, mode: 0o755 });
  const entries = [
    ...foldersAbove(name, folderModes),
    { type: 'file', path: name, size: body.size, sha256: body.sha256, executable, mode },
  ] as const;
  return bundles.withFile({ folder: target, name, mode: executable ? 0o755 : 0o644 }, body, transfer, (place) => useTree(place, entries));
}
