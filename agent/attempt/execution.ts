import { mkdirSync } from 'node:fs';
import { mkdir, open } from 'node:fs/promises';
import path from 'node:path';

import { type BuildCache, openBuildCache } from '#agent/bundle/build-cache.ts';
import type { BundleCache } from '#agent/bundle/bundle-cache.ts';
import { appendObject } from '#agent/bundle/fetch-object.ts';
import { FileSnapshot } from '#agent/bundle/file-snapshot.ts';
import type { LayerCache } from '#agent/bundle/layer-cache.ts';
import { cachedObject } from '#agent/bundle/object-cache.ts';
import { AddressError, type Transfer, TransferError } from '#agent/bundle/transfer.ts';
import type {
  DriverCheckpoints,
  DriverResult,
  JobRunner,
  LeasedCalls,
  PreparedAttempt,
  PreparedProcess,
  PreparedSession,
  PreparedWorker,
  WorkerSeat,
} from '#agent/drivers/driver.ts';
import { isSystemError } from '#agent/drivers/wasm/standard-streams.ts';
import type { EnvironmentCache } from '#agent/environments/environment-cache.ts';
import type { Holdings } from '#agent/erasure/holdings.ts';
import { sessionRestorer } from '#agent/sessions/restore-session.ts';
import type { WorkspaceUpload } from '#agent/sessions/workspace/workspace-upload.ts';
import type { AttemptSpec } from '#contract/agent/agent-link.ts';
import { scratchMiBOf } from '#contract/jobs/process-fields.ts';
import { maxCheckpointBytes } from '#contract/jobs/spec/limits.ts';
import { type Body, MIB } from '#contract/primitives.ts';
import type { Log } from '#runtime/observe/log.ts';

import type { AttemptFiles } from './attempt-files.ts';
import { runChecked } from './checked-run.ts';
import { moduleInWorkdir } from './module-in-workdir.ts';
import { keepWorkerFiles, withPreparedProcess } from './prepare-process.ts';
import { withServerHome } from './server-home.ts';
import { withoutJobData } from './without-job-data.ts';
import { workerOwnerOf, type WorkerSeats } from './worker-seats.ts';

export interface ExecutionArgs {
  readonly command: AttemptSpec;
  readonly runner: JobRunner;
  readonly log: Log;
  readonly cacheFolder: string;
  readonly bundles: BundleCache;
  readonly environments: EnvironmentCache;
  readonly layers?: LayerCache | undefined;
  readonly jobData?: { readonly holdings: Pick<Holdings, 'use' | 'addObject' | 'homeOf'> } | undefined;
  readonly seats?: Pick<WorkerSeats, 'take'> | undefined;
  /** Present if the attempt is the lease of a worker. */
  readonly calls?: LeasedCalls | undefined;
  readonly user?: Pick<PreparedSession, 'inputs' | 'isConnected' | 'growth' | 'changedTimeLimit' | 'lendCores'>;
  /** The command has succeeded, and its output files are being packed. */
  readonly onCollect?: (() => void) | undefined;
  /** Must resolve before the session is told how the program has ended (host-signal.ts). */
  readonly confirmEnd?: (() => Promise<void>) | undefined;
}

/** What an execution gets from its actor. */
interface ExecutionContext extends Required<Pick<PreparedAttempt, 'buildCache' | 'log' | 'started'>> {
  readonly files: AttemptFiles;
  readonly transfer: Transfer;
  readonly outgoing: Transfer;
  /** Resolves when the attempt has a slot, or is stopped. */
  readonly mayStart: Promise<void>;
  readonly now: () => number;
  readonly warn: PreparedProcess['warn'];
  readonly record: PreparedProcess['record'];
  readonly recordSoFar: PreparedProcess['recordSoFar'];
  readonly checkpoints: Pick<DriverCheckpoints, 'made' | 'started'>;
  readonly workspaceUpload: WorkspaceUpload;
  readonly possibleLosses: () => number;
  /** Tells the grid that no other attempt shall start from this checkpoint. */
  readonly refuse: (from: Body, reason: string) => void;
}

/** Undefined if the attempt has no use for it. */
export function buildCacheOf(args: ExecutionArgs, transfer: Transfer, now: () => number): BuildCache | undefined {
  const { job, terms, process } = args.command;
  if ((process?.build ?? process?.environment ?? process?.server) === undefined) return undefined;
  return openBuildCache({ folder: args.cacheFolder, now, layers: args.layers }, terms.scope, transfer, (name, cache) =>
    args.jobData?.holdings.addObject(job, terms, name, cache),
  );
}

/** Fetches what an attempt needs, waits for its slot and for room for its worker process (a seat), and runs it. */
export async function execute(args: ExecutionArgs, context: ExecutionContext): Promise<DriverResult> {
  const { command, bundles, environments, onCollect } = args;
  const { job, kind, limits, kernel, gpus, process: order } = command;
  const { files, transfer, log, warn, started, outgoing, buildCache } = context;
  const { folder, inputPath, outputPath, attachmentPath, failedPath } = files;
  const paths = { folder, outputPath, attachmentPath, failedPath };
  const processContext = { ...paths, warn, limits, bundles, environments, transfer, outgoing, buildCache, onCollect };

  async function runWhenStarted(process?: PreparedProcess): Promise<DriverResult> {
    await context.mayStart;
    transfer.signal.throwIfAborted();
    const seat = args.seats?.take(command);
    try {
      if (seat?.vacated !== undefined) await seat.vacated;
      const { exactCores, randomIds } = command;
      const { record, recordSoFar } = context;
      return await run(process && { ...process, record, recordSoFar, exactCores, randomIds, worker: seat && workerIn(seat) });
    } finally {
      seat?.leave();
    }
  }

  function runProcess(process: PreparedProcess): Promise<DriverResult> {
    if (order?.server === undefined) return runWhenStarted(process);
    // A stopped attempt must not wait for the home folder of its successor.
    transfer.signal.throwIfAborted();
    const { model, sha256 } = order.server;
    const onLost = (error: unknown): void =>
      args.log.warn({ model, error: withoutJobData(error) }, 'the home folder of a model server was not kept');
    const holdings = args.jobData?.holdings;
    const id = holdings?.homeOf(sha256) ?? sha256;
    const onKept = (name: string): void => holdings?.addObject(id, command.terms, name, 'builds');
    const place = { id, folder: files.serverFolder, cache: buildCache, maxBytes: scratchMiBOf(limits) * MIB, onKept, onLost };
    // A server has no successful end.
    return withServerHome(place, (home) => runWhenStarted({ ...process, okExitCodes: [], server: { home, growth: args.user?.growth } }));
  }

  function workerIn(seat: WorkerSeat): PreparedWorker | undefined {
    if (order?.worker === undefined) return undefined;
    const keepFiles = (until: Promise<void>): void => {
      const kept = keepWorkerFiles(order, processContext, until);
      // An erasure waits until the job's files are unused. A worker that a group of jobs shares therefore holds them for the group.
      args.jobData?.holdings.use({ ...command, job: workerOwnerOf(command) })(() => kept);
    };
    return {
      index: command.shard,
      values: Object.fromEntries(order.worker.values),
      startSeconds: order.worker.startSeconds,
      seat,
      keepFiles,
      calls: args.calls,
    };
  }

  async function run(process?: PreparedProcess): Promise<DriverResult> {
    const cache = { folder: args.cacheFolder, now: context.now };
    using cached = process?.argv === undefined ? await cachedObject(command.module, cache, transfer) : undefined;
    const modulePath = cached?.file ?? '';
    const module = { ...command.module, file: modulePath, args: command.args };
    const request = {
      job,
      kind,
      modulePath,
      args: command.args,
      inputPath,
      input: files.isPiped ? Buffer.concat(command.input.flatMap(({ bytes }) => bytes ?? [])) : undefined,
      outputPath,
      attachmentPath,
      limits,
      kernel,
      gpus,
      access: order?.access,
      process: process && (await moduleInWorkdir(process, module, path.join(folder, 'module'))),
      log,
      signal: transfer.signal,
      bulk: transfer.pace?.bulk,
      buildCache,
      started,
    };
    const runner: JobRunner = { run: (each) => runChecked(args.runner, each, { module: cached?.snapshot, input }) };
    return await runWithCheckpoints(request, { ...args, runner }, context);
  }

  // A disk cleaner may have removed the parent folder.
  mkdirSync(path.dirname(folder), { recursive: true, mode: 0o700 });
  if (!files.isPiped) await files.writeInput(command, transfer, bundles);
  const input = files.isPiped ? undefined : await FileSnapshot.take(inputPath);
  const restoreSession =
    order?.session?.workspace &&
    args.user &&
    sessionRestorer(
      command,
      order.session.workspace,
      { ...args.user, idleSeconds: order.session.idleSeconds },
      { ...context, folder, mayDiscardResult: args.confirmEnd !== undefined },
    );
  return order === undefined ? runWhenStarted() : withPreparedProcess(order, { ...processContext, restoreSession }, runProcess);
}

/** Runs a request with the checkpoints that its command asks for, and from the command's checkpoint if that is valid. */
async function runWithCheckpoints(
  request: Parameters<JobRunner['run']>[0],
  { command, runner, confirmEnd }: ExecutionArgs,
  context: ExecutionContext,
): Promise<DriverResult> {
  const { files, transfer, refuse } = context;
  const { checkpoint } = command;
  if (checkpoint === undefined) return runner.run(request);
  const kept = path.join(files.folder, 'checkpoints');
  await mkdir(kept, { mode: 0o700 });
  const checkpoints = {
    everyMs: checkpoint.everySeconds * 1_000,
    signal: checkpoint.signal,
    folder: kept,
    module: command.module.sha256,
    inputDigest: command.inputDigest,
    ...context.checkpoints,
  };
  if (request.process?.session !== undefined) return runner.run({ ...request, checkpoints });
  const from = checkpoint.from === undefined ? null : await fetchCheckpoint(checkpoint.from, command, context);
  if (checkpoint.from === undefined || from === null) return runner.run({ ...request, checkpoints });
  const result = await runner.run({ ...request, checkpoints: { ...checkpoints, from } });
  if (result.ok || result.machineFailed === true || transfer.signal.aborted) return result;
  if (confirmEnd !== undefined) await confirmEnd();
  // The checkpoint may be the cause of the failure.
  refuse(checkpoint.from, result.reason);
  return result.checkpointRefused === true ? runner.run({ ...request, checkpoints }) : result;
}

/** Null if the checkpoint is invalid; the attempt then starts from the beginning. */
async function fetchCheckpoint(from: Body, command: AttemptSpec, { files, transfer, refuse }: ExecutionContext): Promise<string | null> {
  const file = path.join(files.folder, 'from');
  await using handle = await open(file, 'wx', 0o600);
  try {
    if (from.size > maxCheckpointBytes(command.limits)) throw new TransferError('it is larger than the limits of the job');
    await appendObject(from, handle, transfer);
    return file;
  } catch (error) {
    // A full disk, an unavailable store or an expired URL does not show that the checkpoint is bad.
    const isItsFault = error instanceof TransferError && !(error instanceof AddressError) && !isSystemError(error.cause);
    if (transfer.signal.aborted || !isItsFault) throw error;
    refuse(from, error.message);
    return null;
  }
}
