import { existsSync, lstatSync, unlinkSync, writeFileSync } from 'node:fs';
import { devNull } from 'node:os';

import { createProxy } from '#agent/network/proxy.ts';
import { type CommandEnd, HOME_PATH, type Observed } from '#agent/sandbox/process-tree.ts';
import { MAX_WARNING_LENGTH, type ShardWarning } from '#contract/agent/attempt-report.ts';
import type { ShardFailure } from '#contract/jobs/failure.ts';
import { MIB } from '#contract/primitives.ts';
import type { Cancellable } from '#runtime/actor/host.ts';
import { isEmptyFileSet } from '#runtime/files/file-set.ts';
import { rename } from '#runtime/os/rename.ts';

import type { UncheckedResult } from '../complete-output.ts';
import { type CheckpointStore, type DriverAttachment, type DriverHost, type PreparedAttempt } from '../driver.ts';
import { exceeded } from '../limit-reasons.ts';
import { oneLine } from '../one-line.ts';
import { createTimeLimit } from '../time-limit.ts';
import { type BackgroundState, createBackgroundWait } from './background-work.ts';
import { checksOf } from './capture-record.ts';
import { commandOf } from './command.ts';
import { environmentOf } from './environment.ts';
import { architectureLimitIn, ownLimitIn } from './failure-hints.ts';
import { type Cause, exitFailure, failureFor, reportFailure, startFailure } from './failure-reasons.ts';
import { machineDifference } from './machine-differences.ts';
import { maskText } from './mask-secrets.ts';
import { MemoryGuard } from './memory-guard.ts';
import { isOomVictim, OOM_REASON } from './oom-kills.ts';
import { leftoverSource, lostResults, tmpWarnings } from './outside/outside-results.ts';
import { OVERLAY_PROBLEMS } from './overlay-layers.ts';
import { createProgramOutput, type ProgramOutput } from './program-output.ts';
import type { Repeating } from './repeat.ts';
import type { BorrowedSandbox, SandboxNeeds } from './sandbox-pool.ts';
import { createScratchMeter } from './scratch-meter.ts';
import { writesFingerprint } from './file-writes.ts';
import { watchInstalls } from './sessions/install-hints.ts';
import { watchIdle } from './sessions/watch-idle.ts';
import { createSuspension } from './suspension.ts';
import { type CheckpointTaker, takeCheckpoints } from './take-checkpoints.ts';
import { type LimitWatch, watchLimits } from './watch-limits.ts';
import { deliverRecord, Observer } from './watch-record.ts';

/** Errors that no program can cause at will. */
const MACHINE_ERRORS: ReadonlySet<string | undefined> = new Set(['ENOSPC', 'EDQUOT', 'EIO', 'EROFS', 'EMFILE', 'ENFILE', 'ENOMEM']);

/** The time in which the program of a session may write its files after SIGTERM. */
const TERMINATION_MS = 5_000;

/** What is known about a program after it has ended. */
interface FinishedRun {
  readonly end: CommandEnd;
  readonly cause: Cause | null;
  readonly hasStarted: boolean;
  readonly seconds: number;
  readonly sampledBytes: number;
  /** The memory limit that a session had reached when it ended. */
  readonly exceededMiB?: number | undefined;
  readonly stderr: string;
  readonly stdout: string;
  /** The collection of files adds to it. */
  readonly observed: Observed[];
  /** The result's bytes, unless they were written to a file. */
  readonly bytes?: Uint8Array | undefined;
  /** The stdout of a program with declared outputs. */
  readonly attachment?: DriverAttachment | undefined;
}

/** File systems take their times from a coarse clock. */
const CLOCK_TICK_MS = 20;

/**
 * Runs one attempt's program in the borrowed sandbox. Returns null if a reused sandbox failed before the program started, as it does when
 * an earlier program left files that cannot be removed.
 *
 * @throws for a fault of the machine
 */
export async function runProgram(
  host: DriverHost,
  borrowed: BorrowedSandbox,
  needs: SandboxNeeds,
  store?: CheckpointStore,
): Promise<UncheckedResult | null> {
  const { process } = needs.request;
  const difference = process?.warn && process.session === undefined ? machineDifference(process, host.clock.wall()) : 0;
  if (typeof difference === 'string') return { ok: false, reason: reportFailure(needs.request, difference), seconds: 0 };
  if (difference > 0) await new Promise<void>((resolve) => host.scheduler.after(difference + CLOCK_TICK_MS, resolve));
  const { idsProblem } = borrowed.tree;
  if (idsProblem !== undefined)
    noteWriterFor(needs.request)(
      `warning: this machine gives shards equal process ids (${idsProblem}), so seed random numbers with the shard’s index`,
    );
  // The record shows whether the command has looked for an input at its absolute path.
  for (const { relative, place } of borrowed.tree.unplaced?.filter((tree) => !tree.relative.startsWith('/')) ?? [])
    noteWriterFor(needs.request)(`warning: this machine cannot put an input at ${relative}, so the command finds it only as ${place}`);
  if (process?.session?.workspace.home !== undefined && environmentOf(borrowed.tree, needs.request, needs.gpus)['HOME'] !== HOME_PATH)
    noteWriterFor(needs.request)(`warning: the job sets HOME, but the next session gets only the working directory and ${HOME_PATH}`);
  const ran = await supervise(host, borrowed, needs, store);
  const hasSucceeded = ran.cause === null && isSuccess(ran.end, needs.request);
  const saveLast = (hasResult: boolean) => process?.session?.workspace.saveLast(borrowed.tree.files(), hasResult, needs.request.signal);
  if (ran.hasStarted) await saveLast(hasSucceeded);
  if (ran.cause === 'stopped') return { ok: false, reason: 'stopped', seconds: ran.seconds };
  if (!ran.hasStarted && borrowed.isWarm) return null;
  if (hasSucceeded) await holdForShell(borrowed, needs, false);
  const outcome = await outcomeOf(ran, borrowed, needs);
  if (hasSucceeded && !outcome.ok) await saveLast(false);
  deliverRecord(ran.observed, borrowed, needs.request, !outcome.ok);
  if (!outcome.ok) await holdForShell(borrowed, needs, true);
  if (!outcome.ok && outcome.machineFailed !== true && ran.hasStarted) await collectFailed(borrowed, needs.request);
  return outcome;
}

/** If the user asked for a shell, keeps the sandbox open with an empty command until the shell ends. */
async function holdForShell({ tree }: BorrowedSandbox, { request, gpus }: SandboxNeeds, hasFailed: boolean): Promise<void> {
  const { shell, network } = request.process ?? {};
  if (shell === undefined) return;
  let shellEnded: Promise<void> | undefined;
  const started = (): void => void (shellEnded = shell(tree, hasFailed).finally(() => tree.kill()));
  const emptyCommand = { argv: [], entries: [], stdinPath: devNull, maxFileBytes: Number.MAX_SAFE_INTEGER, output: () => undefined };
  const proxy = network && createProxy({ ...network, note: noteWriterFor(request) });
  await tree.run({ ...commandOf(request), ...emptyCommand, env: environmentOf(tree, request, gpus), started, proxy });
  await (shellEnded ?? noteWriterFor(request)('there is no shell, because the sandbox has ended with the program'));
}

async function outcomeOf(ran: FinishedRun, borrowed: BorrowedSandbox, { request, limits, own }: SandboxNeeds): Promise<UncheckedResult> {
  const hintContext = { ...request.process, own };
  const { end, cause, seconds, sampledBytes, bytes } = ran;
  const exit = end.kind === 'exit' ? end : undefined;
  // A cgroup kills at the limit, which is then the best figure.
  const killedAtBytes = exit === undefined && cause === 'memory' ? limits.memoryMiB * MIB : 0;
  const peakMemoryBytes = Math.max(sampledBytes, exit?.maxResidentBytes ?? 0, killedAtBytes) || undefined;
  const measured = { seconds, exitCode: exit?.code ?? undefined, peakMemoryBytes };
  const failed = (failure: ShardFailure | string, machineFailed = false): UncheckedResult => ({
    ok: false,
    reason: reportFailure(request, failure),
    machineFailed,
    ...measured,
  });

  if (cause !== null)
    return failed(
      failureFor(cause, { ...limits, memoryMiB: ran.exceededMiB ?? limits.memoryMiB }),
      cause === 'disk' || cause === 'diskLimit',
    );
  if (end.kind === 'lost') return failed(`the sandbox ended unexpectedly: ${end.reason}`, true);
  if (end.startError !== null)
    return failed(startFailure(end.startError, request.process?.argv && commandOf(request).argv[0], hintContext));
  if (!isSuccess(end, request)) {
    if (borrowed.tree.files().changes !== undefined && /Interrupted system call|\bEINTR\b/i.test(ran.stderr))
      noteWriterFor(request)(OVERLAY_PROBLEMS.interrupted);
    // Everyone in the tenant sees a failure, but not the log of a session that keeps its home folder.
    const quotable = request.process?.session?.workspace.home === undefined ? ran : { stderr: '' };
    return isOomVictim(end, borrowed.oomKills) ? failed(OOM_REASON, true) : failed(exitFailure(end, quotable, limits, hintContext));
  }
  // A script without `set -e` carries on after a step that the sandbox has broken.
  const limit = (own && ownLimitIn(ran.stderr, true)) ?? architectureLimitIn(end, ran.stderr);
  if (limit !== undefined && request.process?.session !== undefined) noteWriterFor(request)(`warning: ${limit}`);
  const problem = (request.process?.session ? undefined : limit) ?? (await collectAll(borrowed, request, ran));
  if (problem !== null) return keepStdout(ran, request).then(() => failed(problem));
  const { process, outputPath, attachmentPath = '' } = request;
  const changes = process?.collectChanges && lstatSync(attachmentPath, { throwIfNoEntry: false });
  const attachment = changes ? { size: changes.size } : ran.attachment;
  if (process?.warn !== undefined) {
    const hasResult = process.collect === undefined ? ran.stdout !== '' || changes !== undefined : !isEmptyFileSet(lstatSync(outputPath));
    for (const warning of await tmpWarnings(borrowed, process, ran, hasResult)) warn(request, warning);
  }
  return { ok: true, ...measured, ...(bytes && { bytes }), ...(attachment && { attachment }) };
}

function isSuccess(end: CommandEnd, { process }: PreparedAttempt): boolean {
  return end.kind === 'exit' && end.code !== null && (process?.okExitCodes ?? [0]).includes(end.code);
}

async function supervise(host: DriverHost, borrowed: BorrowedSandbox, needs: SandboxNeeds, store?: CheckpointStore): Promise<FinishedRun> {
  const { request, limits, gpus } = needs;
  const { tree } = borrowed;
  const { signal, checkpoints: order } = request;
  if (signal.aborted) {
    const end = { kind: 'lost', reason: 'stopped', exceeded: null } as const;
    return { end, cause: 'stopped', hasStarted: false, seconds: 0, sampledBytes: 0, stderr: '', stdout: '', observed: [] };
  }
  let cause = null as Cause | null;
  function endFor(why: Cause): void {
    if (cause === null) tree.kill();
    cause ??= why;
  }
  const stop = (): void => endFor('stopped');
  const { session, network, okExitCodes = [] } = request.process ?? {};
  const timeoutSeconds = (): number => session?.changedTimeLimit?.() ?? limits.timeoutSeconds;
  const time = createTimeLimit(
    host,
    () => timeoutSeconds() * 1000,
    () => (session === undefined ? endFor('time') : finish('the session ended at its time limit (--time)')),
  );
  const suspension = createSuspension(time);
  const output = createProgramOutput(request, limits, endFor);
  const scratch = createScratchMeter(host.clock, borrowed, needs, output.stdoutPath);
  const memory = memoryGuardOf(host, borrowed, needs);
  const shown = session && watchInstalls(noteWriterFor(request));
  const background = createBackgroundWait(host.scheduler, request, { tree, time, suspension, output });
  const observer = new Observer(host.scheduler, borrowed, request);
  let watch: LimitWatch | undefined;
  let checkpointTaker: CheckpointTaker | undefined;
  let idleWatch: Repeating | undefined;
  let killTimer: Cancellable | undefined;

  function finish(reason?: string): void {
    if (killTimer !== undefined || suspension.sandbox?.() === null) return;
    if (reason !== undefined) noteWriterFor(request)(reason);
    const kill = (): void => tree.kill();
    killTimer = host.scheduler.after(suspension.isPaused() ? 0 : TERMINATION_MS, kill);
    tree.signalHandlers('SIGTERM').then((handlers) => handlers === 0 && kill(), kill);
  }

  function evict(): boolean {
    if (suspension.sandbox?.() === null) return false;
    if (killTimer === undefined) stop();
    else tree.kill();
    return cause === 'stopped';
  }

  function started(): void {
    borrowed.copied?.();
    observer.start();
    watch = watchLimits(host, {
      tree,
      limits,
      memory,
      scratch,
      output,
      oomKills: borrowed.oomKills,
      end: endFor,
      hold: () => suspension.hold(),
      isPaused: () => suspension.isPaused(),
    });
    const note = (text: string): void => output.note(text);
    const workspace = session?.workspace.start(tree.files(), noteWriterFor(request));
    const saved = workspace ?? store;
    if (order !== undefined && saved !== undefined)
      checkpointTaker = takeCheckpoints(host, {
        order,
        store: saved,
        tree,
        suspension,
        note,
        warn: (code, text) => warn(request, { code, text }),
      });
    if (session !== undefined)
      idleWatch = watchIdle(host.scheduler, {
        ...session,
        timeoutSeconds,
        ranSeconds: () => time.seconds(),
        cpuSeconds: async () => (await tree.sample(true)).cpuSeconds ?? 0,
        isGpuBusy: needs.isGpuBusy,
        // Servers keep their own state in hidden files, and rewrite them whenever an open browser tab polls.
        writes: () => writesFingerprint(tree.files().changes ?? tree.files().workdir, { skipsHidden: true }),
        note,
        end: finish,
      });
    suspension.attach(tree);
    request.started?.({ ...suspension, save: checkpointTaker?.save, ...(session && { finish, shown, evict }) });
    order?.started?.(() => checkpointTaker?.request());
  }

  signal.addEventListener('abort', stop);
  try {
    // If this rejects, the program has not started and nothing watches it.
    let end = await tree.run({
      ...commandOf(request),
      env: environmentOf(tree, request, gpus),
      entries: [...borrowed.own.entries.values(), ...(borrowed.captured?.workFolder ?? [])],
      deleted: session?.workspace.deleted,
      stdinPath: request.input === undefined ? request.inputPath : devNull,
      stdoutPath: output.stdoutPath,
      // A file that reaches this size exceeds a limit, even if the program then ignores the failed write.
      maxFileBytes: Math.max(scratch.maxBytes, output.stdoutPath === undefined ? 0 : limits.outputMiB * MIB) + 1,
      started,
      outlived: background.outlived,
      observed: (each) => observer.add(each),
      checks: checksOf(borrowed, request),
      // To end a session would lose what its user has in memory.
      onStaleFolder: () => (session ? noteWriterFor(request)(`warning: ${OVERLAY_PROBLEMS.staleFolder}`) : endFor('staleFolder')),
      proxy: network && createProxy({ ...network, bulk: request.bulk, note: (text) => output.note(text) }),
      output(stream, bytes) {
        shown?.(bytes);
        return output.write(stream, bytes);
      },
    });
    suspension.attach(null);
    observer.stop();
    killTimer?.cancel();
    const exceededMiB = memory?.justExceededMiB();
    // A session that was told to finish succeeds, however its program exited.
    if (killTimer !== undefined && end.kind === 'exit') end = { ...end, code: okExitCodes[0] ?? 0, signal: null, leftovers: 0 };
    const idleStopped = idleWatch?.stop().catch(() => undefined);
    const [sampledBytes = 0] = await Promise.all([watch?.stop(), checkpointTaker?.stop(), idleStopped, background.stop()]);
    const hasStarted = watch !== undefined;
    await output.follow();
    output.flush();
    cause ??= end.exceeded;
    if (exceededMiB !== undefined && !isSuccess(end, request)) cause ??= 'memory';
    if (hasStarted) cause ??= await scratch.check('ended', output.resultBytes());
    if (end.kind === 'exit' && end.signal === 'SIGXFSZ') cause ??= 'scratch';
    if (end.kind === 'exit' && end.leftovers > 0) cause ??= judgeLeftovers(end.leftovers, background.state(), output);
    return {
      end,
      cause,
      hasStarted,
      seconds: time.seconds(),
      sampledBytes,
      exceededMiB,
      stderr: output.tail('stderr'),
      stdout: output.tail('stdout'),
      observed: observer.observed,
      bytes: output.bytes(),
      attachment: output.attachment(),
    };
  } finally {
    signal.removeEventListener('abort', stop);
    await output.close();
  }
}

/** Reports the processes that outlived the main one and were killed. Unless they were idle, the attempt fails. */
function judgeLeftovers(count: number, state: BackgroundState, output: ProgramOutput): Cause | null {
  if (state === 'busy') return 'background';
  output.note(`stopped ${count === 1 ? '1 background process' : `${count} background processes`} that the program left behind`);
  return null;
}

function memoryGuardOf({ clock }: DriverHost, { tree }: BorrowedSandbox, { request, limits }: SandboxNeeds): MemoryGuard | undefined {
  const { session, server } = request.process ?? {};
  const growing = session ?? server;
  const terms = { tree, memoryMiB: limits.memoryMiB, isServer: !session, warn: noteWriterFor(request) };
  return growing && new MemoryGuard(clock, { ...terms, growth: growing.growth });
}

function warn({ process }: PreparedAttempt, { code, text }: ShardWarning): void {
  process?.warn?.({
    code,
    text: oneLine(maskText(text, process.secrets ?? []))
      .slice(0, MAX_WARNING_LENGTH)
      .toWellFormed(),
  });
}

function logLine({ log, process }: PreparedAttempt, text: string): void {
  log?.('stderr', Buffer.from(`corpgrid: ${oneLine(maskText(text, process?.secrets ?? []))}\n`));
}

function noteWriterFor(request: PreparedAttempt): (text: string) => void {
  return (text) => {
    logLine(request, text);
    // The line also becomes a warning, because users do not read the logs of many shards.
    warn(request, { code: 'logged', text: text.replace(/^warning: /, '') });
  };
}

async function collectFailed({ tree, linked }: BorrowedSandbox, request: PreparedAttempt): Promise<void> {
  const { process } = request;
  try {
    // The file exists if stdout was kept.
    if (!existsSync(process?.failedPath ?? '')) await process?.collectFailed?.({ ...tree.files(), linked }, noteWriterFor(request));
  } catch {
    // The attempt has failed for another reason, which is the one to report.
  }
}

/** Like `collect`, but results outside the working directory are a problem too, unless the job has narrowed its files and gets some. */
async function collectAll(borrowed: BorrowedSandbox, request: PreparedAttempt, ran: FinishedRun): Promise<string | null> {
  const { process, outputPath } = request;
  const lost = process && (process.collect ?? process.collectChanges) ? await lostResults(borrowed, process, ran) : null;
  if (lost === null) return collect(borrowed, request, ran);
  if (process?.session !== undefined) {
    warn(request, { code: 'outside', text: lost.text });
    return collect(borrowed, request, ran);
  }
  if (process?.collect === undefined || lost.isDeclared) return lost.text;
  return (await collect(borrowed, request, ran)) ?? (isEmptyFileSet(lstatSync(outputPath)) ? lost.text : null);
}

/** Returns why the result could not be made from the program's files, or null. */
async function collect(borrowed: BorrowedSandbox, request: PreparedAttempt, ran: FinishedRun): Promise<string | null> {
  const { tree, linked } = borrowed;
  const discards = (): void => void ran.observed.push({ kind: 'discarded', subject: '', detail: '' });
  const { process, outputPath, limits, explain } = request;
  if (process?.collect !== undefined) unlinkSync(outputPath);
  const tooLarge = (bytes: number): void => explain?.(exceeded('outputMiB', limits.outputMiB, Math.ceil(bytes / MIB)));
  try {
    const collecting = {
      note: noteWriterFor(request),
      tooLarge,
      discards: process?.record && discards,
      warn: (warning: ShardWarning) => warn(request, warning),
    };
    const leftovers = process && leftoverSource(borrowed, process, ran, (text) => logLine(request, text));
    return (await (process?.collect ?? process?.collectChanges)?.({ ...tree.files(), linked, leftovers }, collecting)) ?? null;
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    if (MACHINE_ERRORS.has(code)) throw error;
    return `the outputs cannot be read: ${message}`;
  }
}

/** A failed attempt stores one object. Its files would be incomplete, so a stdout that is not empty takes their place. */
async function keepStdout(
  { stdout, bytes, attachment }: FinishedRun,
  { process, outputPath, attachmentPath, explain }: PreparedAttempt,
): Promise<void> {
  const [kept, file] = process?.collect === undefined ? [bytes, outputPath] : [attachment?.bytes, attachment && attachmentPath];
  // A session continues from the files of its failed attempt.
  if (process?.failedPath === undefined || process.session !== undefined || stdout === '' || file === undefined) return;
  if (kept === undefined) await rename(file, process.failedPath);
  else writeFileSync(process.failedPath, kept, { mode: 0o600 });
  explain?.({ keptStdout: true });
}
