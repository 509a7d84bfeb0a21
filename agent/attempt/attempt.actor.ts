import { existsSync } from 'node:fs';

import { type BulkWork, describeShard } from '#agent/bulk/bulk-work.ts';
import { inputRule, outputRule } from '#agent/bulk/speed-rules.ts';
import type { Transfer } from '#agent/bundle/transfer.ts';
import type { RunningProcess } from '#agent/drivers/driver.ts';
import { WorkspaceUpload } from '#agent/sessions/workspace/workspace-upload.ts';
import type { VoteMessage } from '#contract/agent/agent-link.ts';
import { type ResourceSample, RESULT_LOG_BYTES, SAMPLE_EVERY_MS } from '#contract/agent/attempt-report.ts';
import { storedObjectsOf, type VoteObjects } from '#contract/agent/vote-objects.ts';
import { fenceText, type Body, type ObjectRef } from '#contract/primitives.ts';
import { voteBytes, type VoteStatement } from '#contract/receipts/receipt.ts';
import { type Context, defineActor, type Timer } from '#runtime/actor/actor.ts';
import { messageOf } from '#runtime/errors.ts';

import { DriverFailure, failureOf } from './attempt-failure.ts';
import { AttemptFiles } from './attempt-files.ts';
import { createAttemptReporter } from './attempt-reporter.ts';
import { AttemptProtocol, type AttemptOwner, type FinishedAttempt, type OnlyReport } from './attempt.protocol.ts';
import { createCheckpointUploader } from './checkpoint-uploader.ts';
import { buildCacheOf, execute, type ExecutionArgs } from './execution.ts';
import { FailedFilesUpload } from './failed-files-upload.ts';
import { resourceMeter } from './resource-meter.ts';
import { AttemptSuspension, type SuspensionArgs } from './suspension.ts';
import type { VoteSigner } from './vote-signer.ts';
import { withoutJobData } from './without-job-data.ts';

/** The maximum length of a failure reason, which is sent to the grid and shown to users. */
const REASON_LIMIT = 2_000;

export interface AttemptArgs extends ExecutionArgs, SuspensionArgs, Pick<Transfer, 'otherInputs'> {
  /** The attempt fetches its files, and then waits for the message `start`. */
  readonly isQueued?: boolean;
  readonly bulk?: BulkWork | undefined;
  /** The attempt will be released after its next checkpoint. */
  readonly isLeaving?: () => boolean;
  readonly owner: AttemptOwner;
  readonly onStarted?: (process: RunningProcess) => void;
  /** Unlike a watch, it is also called if the session itself is stopping. */
  readonly onStopped?: () => void;
  readonly onMemory?: (bytes: number) => void;
  readonly signer: VoteSigner;
  readonly gridUrl: () => string;
  readonly peerService?: { readonly downloads: Transfer['peers'] } | undefined;
  readonly workFolder: string;
}

function refuseCheckpoint({ command, owner, log }: AttemptArgs, { sha256, size }: Body, reason: string): void {
  const { fence, job, shard } = command;
  log.warn({ job, shard, sha256 }, 'checkpoint refused');
  const checkpoint = { sha256, size };
  owner.checkpoint({ type: 'checkpoint', fence, event: 'refused', checkpoint, steps: 1, reason: reason.slice(0, REASON_LIMIT) });
}

function claimOf({ job, shard, fence, module, inputDigest }: AttemptArgs['command'], made: VoteObjects): VoteStatement {
  return { job, shard, fence, module: module.sha256, inputDigest, ...made };
}

function afterEndConfirmed<T>(outcome: Promise<T>, { confirmEnd }: AttemptArgs): Promise<T> {
  return confirmEnd === undefined ? outcome : outcome.then(confirmEnd, confirmEnd).then(() => outcome);
}

/** `transfer` is for what the attempt needs, and `outgoing` for what it produces. */
function transfersOf(
  context: Context<typeof AttemptProtocol>,
  args: AttemptArgs,
  signal: AbortSignal,
): Record<'transfer' | 'outgoing', Transfer> {
  const { command, bulk, isLeaving } = args;
  const transfer: Transfer = {
    gridUrl: args.gridUrl(),
    signal,
    after: (ms, run) => context.after(ms, run),
    random: () => context.random(),
    work: command,
    otherInputs: args.otherInputs,
    peers: args.peerService?.downloads,
    pace: bulk?.pace(`the inputs of ${describeShard(command)}`, inputRule(command), command.fence),
  };
  const pace = bulk?.pace(`a checkpoint or the outputs of ${describeShard(command)}`, outputRule(command, isLeaving));
  return { transfer, outgoing: { ...transfer, pace } };
}

/** How much of stdout is logged if it is the output too, and whether the log may differ from that. */
function resultLogOf({ kind, process }: AttemptArgs['command']): { resultLogBytes: number | undefined; isMasked: boolean } {
  const isOutput = (process?.outputs ?? process?.worker) === undefined;
  return { resultLogBytes: isOutput ? RESULT_LOG_BYTES[kind] : undefined, isMasked: process?.access !== undefined };
}

/**
 * fetching ──▶ (queued) ──▶ running ──▶ signing ──▶ voted | failed
 *
 * Stopping it at any point ends the driver's process and removes the attempt's folder.
 */
export const attemptActor = defineActor({
  protocol: AttemptProtocol,
  start(context, args: AttemptArgs) {
    const { command, owner } = args;
    const { fence, job, shard } = command;
    const files = new AttemptFiles(command, args.workFolder);
    const mayStart = Promise.withResolvers<void>();
    if (args.isQueued !== true) mayStart.resolve();
    const abort = new AbortController();
    const { transfer, outgoing } = transfersOf(context, args, abort.signal);
    const uploader = createCheckpointUploader({
      fence,
      transfer: outgoing,
      tell: (message) => owner.checkpoint(message),
      pipe: (work, then) => context.pipe(work, then),
      onIdle: () => suspension.reportIfSaved(),
      warn: (error) => args.log.warn({ job, shard, error: withoutJobData(error) }, 'a checkpoint could not be stored'),
    });
    const workspaceUpload = new WorkspaceUpload(fence, outgoing, (message) => owner.checkpoint(message));
    const failedFiles = new FailedFilesUpload(fence, outgoing, (offer) => owner.report(offer));
    const reporter = createAttemptReporter({
      fence,
      after: (ms, run) => context.after(ms, run),
      send: (message, taken) => owner.report(message, taken),
      ...resultLogOf(command),
    });
    const suspension: AttemptSuspension = new AttemptSuspension(context, args, () => uploader.isIdle());
    let finished = false;
    let isHashing = false;
    let sampling: Timer | undefined;
    /** Set while the report waits for the vote. */
    let report: OnlyReport | undefined;

    const endUse = args.jobData?.holdings.use(command);

    context.onStop(async () => {
      // Aborting costs more than a small attempt's other steps, and nothing listens after the end.
      if (!finished || isHashing || command.checkpoint !== undefined) abort.abort();
      mayStart.resolve();
      if (report !== undefined) owner.report(report.message);
      const removal = files.remove();
      // A download or a process that is still ending may write to the folder meanwhile.
      endUse?.(() => Promise.allSettled([finishing, removal]).then(() => files.removeAll()));
      // The grid gives the attempt's licences to another program once this actor has stopped. A server returns its home folder.
      if ((command.confirmsStop ?? command.process?.server) !== undefined && !finished) await Promise.allSettled([finishing, removal]);
      await removal.finally(args.onStopped);
    });

    function fail(error: unknown): void {
      const failure = failureOf(error);
      // The reason may quote the job's output and file names, so only the grid gets it.
      const kind = { fault: failure.fault, cause: error instanceof DriverFailure ? undefined : withoutJobData(error).message };
      args.log.warn({ job, shard, fence: fenceText(fence), ...kind }, 'attempt failed; the grid has the reason');
      reporter.end(null);
      owner.failed({ fence, job, shard, ...failure });
      context.stop();
    }

    /** The failure is reported whether or not this succeeds. */
    async function storeFailedFiles(): Promise<ObjectRef | undefined> {
      const { failedPath } = files;
      if (failedPath === undefined || !existsSync(failedPath)) return undefined;
      return failedFiles.store(failedPath).catch((error: unknown) => {
        reporter.log('stderr', Buffer.from(`\ncorpgrid: the declared outputs could not be uploaded: ${messageOf(error)}\n`));
        return undefined;
      });
    }

    function recordSample(sample: ResourceSample | undefined): void {
      if (sample !== undefined) args.onMemory?.(sample.memoryBytes);
      reporter.sample(sample);
    }

    async function finish(): Promise<FinishedAttempt> {
      const buildCache = buildCacheOf(args, transfer, () => context.clock.wall());
      const result = await execute(args, {
        buildCache,
        files,
        transfer,
        outgoing,
        mayStart: mayStart.promise,
        now: () => context.clock.wall(),
        log: (stream, bytes) => reporter.log(stream, bytes),
        warn: (warning) => reporter.warn(warning),
        record: command.watch && ((record) => reporter.record(record)),
        recordSoFar: command.watch && ((record) => reporter.recordSoFar(record)),
        started(process) {
          suspension.started(process);
          args.onStarted?.(process);
          if (process.sample === undefined) return;
          // A build starts several commands in turn.
          sampling?.cancel();
          const measure = resourceMeter(process, () => context.clock.now());
          sampling = context.every(SAMPLE_EVERY_MS, () => {
            if (suspension.needsSample()) context.pipe(measure(), (read) => void (read.ok && recordSample(read.value)));
          });
        },
        checkpoints: {
          made: (file, steps) => void context.self.checkpointMade({ file, steps }),
          started: (makeOne) => void (suspension.makeCheckpoint = makeOne),
        },
        workspaceUpload,
        possibleLosses: uploader.possibleLosses,
        refuse: (from, reason) => refuseCheckpoint(args, from, reason),
      });
      const stored = result.ok ? undefined : await storeFailedFiles();
      finished = true;
      files.recordResult(result);
      owner.vacated(fence);
      report = reporter.end(result, stored);
      if (!result.ok) throw new DriverFailure(result);
      isHashing = true;
      const made = await files.describe(result, outgoing);
      isHashing = false;
      if (command.process?.build !== undefined) await buildCache?.keep(made.output.sha256, files.outputPath, made.output.sha256);
      const needsUpload = storedObjectsOf(made).length > 0;
      const signed = await args.signer.sign(job, voteBytes(claimOf(command, made)), needsUpload ? result.seconds : 0);
      const vote: VoteMessage = { type: 'vote', fence, job, shard, ...made, seconds: result.seconds, ...signed };
      return needsUpload ? { vote, report, output: files.outputPath } : { vote, report };
    }

    const finishing = afterEndConfirmed(finish(), args);
    context.pipe(finishing, (result) => {
      if (!result.ok) return fail(result.error);
      owner.finished(result.value);
      report = undefined;
      // Otherwise the session stops this actor once the output has been moved out of its folder.
      if (result.value.output === undefined) context.stop();
    });

    return {
      start: () => mayStart.resolve(),
      checkpointMade(checkpoint) {
        if (!finished) uploader.made(checkpoint);
        suspension.checkpointMade();
      },
      suspend: () => suspension.suspend(),
      resume: () => suspension.resume(),
      checkpointNow: () => suspension.makeCheckpoint(),
      uploadCheckpoint({ sha256, put, missing }) {
        if (missing !== undefined) return workspaceUpload.receive(sha256, missing);
        uploader.upload(sha256, put);
        failedFiles.receivePermission(sha256, put);
      },
      offerAgain() {
        uploader.offerAgain();
        failedFiles.offer();
        reporter.resume();
        suspension.sampleAgain();
      },
    };
  },
});
