import { mkdir } from 'node:fs/promises';
import path from 'node:path';

import { type BundleCache, fetchTree, type Tree } from '#agent/bundle/bundle-cache.ts';
import { requireRoom } from '#agent/bundle/disk-room.ts';
import { downloadTo } from '#agent/bundle/fetch-object.ts';
import type { Transfer } from '#agent/bundle/transfer.ts';
import type { Environment, Layer, PreparedProcess } from '#agent/drivers/driver.ts';
import { stampOf } from '#agent/drivers/process/working-directory.ts';
import type { EnvironmentCache } from '#agent/environments/environment-cache.ts';
import { remoteArchive } from '#agent/environments/fetch-packs.ts';
import type { ProcessSpec } from '#contract/agent/agent-link.ts';
import type { EnvironmentOrder } from '#contract/environments/built-environment.ts';
import type { Limits } from '#contract/jobs/job-spec.ts';
import { MIB } from '#contract/primitives.ts';
import { pathProblem } from '#runtime/files/relative-path.ts';
import { diskOf } from '#runtime/os/disk-space.ts';

import { collectFailedOutputs, collectOutputs } from './collect-outputs.ts';
import { type JobTimes, readJobTimes } from './job-times.ts';

export interface ProcessPlace {
  /** The attempt's own folder. */
  readonly folder: string;
  readonly outputPath: string;
  /** Where the declared outputs of a failed program go, if they are wanted. */
  readonly failedPath?: string | undefined;
  readonly warn?: PreparedProcess['warn'];
  readonly limits: Limits;
  readonly bundles: BundleCache;
  readonly environments: EnvironmentCache;
  readonly transfer: Transfer;
}

/** Fetches the files of a process spec and calls `run` with the driver's request. What it uses stays cached until it has settled. */
export async function withPreparedProcess<T>(
  order: ProcessSpec,
  place: ProcessPlace,
  run: (request: PreparedProcess) => Promise<T>,
): Promise<T> {
  return withBundles(order, place, async (shared, times) => {
    const own = await ownTree(order, place);
    const timeOf = order.fileTimes?.own === true ? times?.submitted : times?.received;
    const layers = [...shared, ...(own === null ? [] : [{ ...own, readOnly: false, isOwn: true, timeOf }])];
    const request = preparedProcessOf(order, layers, place);
    if (order.environment === undefined) return run(request);
    return withEnvironment(order.environment, place, (environment) => run({ ...request, environment }));
  });
}

function withBundles<T>(
  { bundles, fileTimes, worker }: ProcessSpec,
  { bundles: cache, transfer }: ProcessPlace,
  use: (layers: readonly Layer[], times: JobTimes | undefined) => Promise<T>,
): Promise<T> {
  return cache.with(fileTimes === undefined ? [] : [fileTimes.body], transfer, async ([list]) => {
    const times = list && (await readJobTimes(list));
    const layerOf = (tree: Tree, n: number): Layer => ({
      ...tree,
      readOnly: bundles[n]?.readOnly === true,
      isOwn: n >= (worker?.sharedBundles ?? Infinity),
      timeOf: n < (fileTimes?.bundles ?? 0) ? times?.submitted : times?.received,
    });
    const bodies = bundles.map(({ body }) => body);
    const stamp = (tree: Tree, n: number): string | undefined => (bundles[n]?.readOnly === true ? stampOf(layerOf(tree, n)) : undefined);
    return cache.with(bodies, transfer, (trees) => use(trees.map(layerOf), times), stamp);
  });
}

function withEnvironment<T>(
  order: EnvironmentOrder,
  { environments, transfer }: ProcessPlace,
  use: (environment: Environment) => Promise<T>,
): Promise<T> {
  return environments.with({ ...order, archive: remoteArchive(order.archive, transfer), signal: transfer.signal }, use);
}

/** Keeps what a worker has mounted in the caches until it has closed. Call it while its first attempt has them in use. Never rejects. */
export async function keepWorkerFiles(order: ProcessSpec, place: ProcessPlace, until: Promise<void>): Promise<void> {
  const { bundles, environment, worker } = order;
  await Promise.allSettled([
    until,
    withBundles({ ...order, bundles: bundles.slice(0, worker?.sharedBundles) }, place, () => until),
    environment && withEnvironment(environment, place, () => until),
  ]);
}

export function preparedProcessOf(
  { argv, env, outputs: patterns, okExitCodes, cores, gpus, build }: Omit<ProcessSpec, 'bundles'>,
  layers: readonly Layer[],
  { outputPath, failedPath, limits, warn }: Pick<ProcessPlace, 'outputPath' | 'failedPath' | 'limits' | 'warn'>,
): PreparedProcess {
  const maxBytes = limits.outputMiB * MIB;
  const collect: PreparedProcess['collect'] =
    patterns &&
    ((workdir, note, tooLarge, onConverted) =>
      collectOutputs({ workdir, layers, patterns, maxBytes, outputPath, note, tooLarge, onConverted }));
  const collectFailed: PreparedProcess['collectFailed'] =
    patterns === undefined || failedPath === undefined
      ? undefined
      : (workdir, note) => collectFailedOutputs({ workdir, layers, patterns, maxBytes, outputPath: failedPath, note });
  const isCommand = argv !== undefined && build === undefined;
  return { argv, env, layers, okExitCodes, cores, gpus, build, collect, collectFailed, outputs: patterns, ...(isCommand && { warn }) };
}

async function ownTree({ file, fileSet }: ProcessSpec, { folder, transfer }: ProcessPlace): Promise<Tree | null> {
  const target = path.join(folder, 'files');
  if (fileSet !== undefined) return fetchTree(fileSet, target, transfer);
  if (file === undefined) return null;
  const { path: name, executable, body } = file;
  const problem = pathProblem(name);
  if (problem !== null) throw new Error(`the input file ${JSON.stringify(name.slice(0, 300))} cannot be created: ${problem}`);
  await requireRoom(body.size, () => diskOf(folder));
  const location = path.join(target, name);
  await mkdir(path.dirname(location), { recursive: true, mode: 0o755 });
  await downloadTo(location, body, transfer, executable ? 0o755 : 0o644);
  return { folder: target, entries: [{ type: 'file', path: name, size: body.size, sha256: body.sha256, executable }] };
}
