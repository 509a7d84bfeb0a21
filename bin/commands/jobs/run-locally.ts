import { createReadStream, existsSync } from 'node:fs';
import { mkdtemp, stat, writeFile } from 'node:fs/promises';
import { hostname, tmpdir } from 'node:os';
import path from 'node:path';

import { preparedProcessOf } from '#agent/attempt/prepare-process.ts';
import { hashFile } from '#agent/bundle/fetch-object.ts';
import type { DriverResult, Environment, PreparedProcess, WorkerSeat } from '#agent/drivers/driver.ts';
import { createDrivers } from '#agent/driver-registry.ts';
import { findSandbox, type FoundSandbox } from '#agent/sandbox/find-sandbox.ts';
import { gpuAccess } from '#agent/sandbox/gpu-access.ts';
import { missingProgramAdvice } from '#bin/advice/missing-program.ts';
import { movedLines } from '#bin/terminal/job-summary.ts';
import { missedField, reportMissed } from '#bin/terminal/missed-lines.ts';
import { OutputPrinter } from '#bin/terminal/output-printer.ts';
import { EXIT, note, onOneLine, printJson } from '#bin/terminal/print.ts';
import { usageOf } from '#contract/agent/attempt-report.ts';
import type { ShardWarning } from '#contract/agent/attempt-report.ts';
import { inputLabel, resultPart, type ShardReport } from '#contract/api/shard-reports.ts';
import { localViewIn } from '#contract/environments/capture.ts';
import { CMD_FIX } from '#contract/jobs/cmd-line.ts';
import type { ShardFailure } from '#contract/jobs/failure.ts';
import { hasRandomIds, mapShardCount } from '#contract/jobs/job-spec.ts';
import { needsFullSandbox } from '#contract/jobs/job-systems.ts';
import { Constraints } from '#contract/jobs/requirements.ts';
import { DEFAULT_OUT, RECORDS } from '#contract/jobs/results-layout.ts';
import { parametersOf, shardCommandOf, shardInputOf } from '#contract/jobs/shard-command.ts';
import { recordOfShard, type WatchRecord } from '#contract/agent/watch-record.ts';
import type { TableRow } from '#contract/jobs/shard-table.ts';
import { equalTimesWarning, staleOutputCheck } from '#contract/jobs/stale-outputs.ts';
import { OWN_SANDBOX_BARS } from '#contract/pools/own-sandbox.ts';
import type { ObjectRef } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';
import { readFileSet } from '#runtime/files/file-set.ts';
import { realHost } from '#runtime/host.ts';
import { removeTree } from '#runtime/os/remove-tree.ts';
import { capturedMisses, checkMerged } from '#sdk/client/capture/check-job.ts';
import type { Missed } from '#sdk/client/missed/miss.ts';
import type { PackedJob } from '#sdk/client/pack-job.ts';
import { saveResults } from '#sdk/client/results/save-results.ts';
import type { OpenOutput } from '#sdk/client/results/shard-output.ts';
import { Staging } from '#sdk/client/results/staging.ts';

import type { RunDelivery } from './finish-run.ts';
import { installForSandbox } from '../agent/install-for-sandbox.ts';
import { interruptible } from '../interruptible.ts';
import { withLocalAccess } from './run/local-access.ts';
import { type EnvironmentPlace, withLocalEnvironment } from './run/local-environment.ts';
import { rowAt, writeSettingFiles, writeShardFiles } from './run/local-files.ts';
import { emptyInputOf } from './run/standard-input.ts';
import { type GridOptions, parseWhole } from '../settings.ts';
import { TO_STDOUT } from './table-file.ts';
import { tableLines, writeLocalTable } from './write-table.ts';

export interface LocalRun extends RunDelivery {
  /** The shard as the user typed it. */
  readonly shard?: string | undefined;
  readonly shell?: ((signal: AbortSignal) => PreparedProcess['shell']) | undefined;
}

/** One shard of a packed job. */
interface Shard {
  readonly index: number;
  readonly row: TableRow | null;
}

/**
 * Runs one shard of a packed job on this machine, in the sandbox that agents use, and delivers its result. Only an environment needs a
 * grid.
 */
export async function runLocally(job: PackedJob, options: LocalRun, grid: GridOptions): Promise<void> {
  const { out, table, json } = options;
  const count = mapShardCount(job.spec);
  const index = parseWhole(options.shard ?? '0', '--shard', 0, count - 1);
  const found = await findSandboxFor(job, options);
  for (const { label, contents } of job.parts) if (label.startsWith('brought ')) note(onOneLine(`${label}: ${contents}`));
  const folder = await mkdtemp(path.join(tmpdir(), 'corpgrid-local-'));
  try {
    await interruptible(async (signal) => {
      const shard = { index, row: await rowAt(job, index) };
      const label = inputLabel(shardInputOf(job.spec, index, shard.row));
      const place = { folder, outputPath: path.join(folder, 'output'), failedPath: path.join(folder, 'failed'), signal, grid };
      const attachmentPath = path.join(folder, 'attachment');
      const stdoutLog = stdoutLogOf(job, options);
      const relocates = found.sandbox.own !== undefined;
      const { result, missed } = await withLocalEnvironment(job, { ...place, relocates }, (environment) => {
        note(`running shard ${index} of ${count}${label === '' ? '' : ` (${label})`} on this machine`);
        return runShard(job, shard, { ...place, attachmentPath, stdoutLog, found, environment, shell: options.shell?.(signal) });
      });
      signal.throwIfAborted();
      const file = result.ok ? place.outputPath : place.failedPath;
      const outputRef = existsSync(file) ? { sha256: await hashFile(file), size: (await stat(file)).size } : null;
      const report = { ...reportOf(job, shard, result, outputRef), ...(await attachmentOf(job, result, attachmentPath)) };
      const open: OpenOutput = async (_shard, _size, _earlier, part) =>
        createReadStream(part === 'attachment' && result.ok ? attachmentPath : file);
      if (json !== true && table !== TO_STDOUT && stdoutLog !== process.stdout) await new OutputPrinter(open, signal).print([report]);
      const savesStdout = job.spec.outputs === undefined && (json === true || out !== undefined);
      const hasFiles = (resultPart(report, 'files') ?? report.failedOutput) !== undefined;
      if (hasFiles || (savesStdout && result.ok)) {
        const target = targetOf(options);
        const source = { job: job.id, mergeShard: null, pages: [[report]], open };
        const saved = await saveResults(target, source, { staging: new Staging(target, savesStdout) });
        if (saved.failedFiles !== undefined) note(`the files that it left are in ${saved.failedFiles.first}`);
        else note(`${hasFiles ? `${saved.files} output files are` : 'the output is'} in ${target}; a local run has no receipts`);
        for (const line of movedLines(saved)) note(line);
      }
      if (table !== undefined)
        for (const line of tableLines(await writeLocalTable(job.spec, report, place.outputPath, table, signal))) note(line);
      if (!result.ok) note(`shard ${index} failed: ${result.reason}`);
      const advice = result.ok || missed.warnings.length > 0 ? null : missingProgramAdvice(result.facts ?? {});
      if (advice !== null) note(onOneLine(advice));
      if (json === true) printJson({ ...report, ...missedField(missed) });
      if (!result.ok) process.exitCode = EXIT.failed;
      reportMissed(missed);
    });
  } finally {
    await removeTree(folder);
  }
}

/** Where stdout is shown while the command runs. The log can replace the result only if it is neither masked nor decoded. */
function stdoutLogOf({ spec }: PackedJob, { json, table }: LocalRun): NodeJS.WriteStream | undefined {
  if (spec.outputs === undefined) return spec.worker && process.stderr;
  if (json === true || table === TO_STDOUT) return process.stderr;
  return spec.secrets === undefined && process.platform !== 'win32' ? process.stdout : undefined;
}

async function attachmentOf({ spec }: PackedJob, result: DriverResult, file: string): Promise<Pick<ShardReport, 'attachment'>> {
  if (!result.ok || result.attachment === undefined) return {};
  const { size, bytes } = result.attachment;
  if (bytes !== undefined) await writeFile(file, bytes);
  return { attachment: { kind: spec.outputs === undefined ? 'files' : 'stdout', sha256: await hashFile(file), size } };
}

/** Without the full sandbox, a local run uses the weaker grade `own` (Landlock, no namespaces). @throws GridError BAD_CONFIGURATION */
async function findSandboxFor({ spec }: PackedJob, { shell }: LocalRun): Promise<FoundSandbox> {
  const found = await findSandbox({ installForSandbox, own: 'fallback' });
  if (found.sandbox.own === undefined) return found;
  const grade = 'this machine has the sandbox grade "own"';
  const fix = '`corpgrid doctor` says how to get the full sandbox';
  if (needsFullSandbox(spec))
    throw new GridError('BAD_CONFIGURATION', `${grade}, which ${OWN_SANDBOX_BARS.needs}`, { path: '--local', fix });
  if ((spec.resources?.sandbox ?? 'weak') !== 'weak')
    throw new GridError('BAD_CONFIGURATION', `${grade}, but the job requires at least "${spec.resources?.sandbox}"`, {
      path: '--local',
      fix,
    });
  if (shell !== undefined) throw new GridError('BAD_CONFIGURATION', `${grade}, which has no interactive shell`, { path: '--local', fix });
  note(`${grade}: ${fix}`);
  return found;
}

/** The folder for the outputs. A shard that is repeated locally must not overwrite the downloaded results of its job. */
function targetOf({ out, shard }: LocalRun): string {
  const hasJob = [RECORDS.receipts, RECORDS.partial].some((name) => existsSync(path.join(DEFAULT_OUT, name)));
  return path.resolve(out ?? (shard !== undefined && hasJob ? path.join(DEFAULT_OUT, 'local') : DEFAULT_OUT));
}

interface LocalPlace extends EnvironmentPlace {
  readonly outputPath: string;
  readonly attachmentPath: string;
  readonly failedPath: string;
  readonly stdoutLog: NodeJS.WriteStream | undefined;
  readonly environment: Environment | undefined;
  readonly found: FoundSandbox;
  readonly shell: PreparedProcess['shell'];
}

async function runShard(job: PackedJob, { index, row }: Shard, place: LocalPlace): Promise<{ result: DriverResult; missed: Missed }> {
  const { folder, outputPath, attachmentPath, failedPath, stdoutLog, environment, shell, signal, grid } = place;
  const { limits, okExitCodes = [0], resources = {} } = job.spec;
  const { sandbox, problem } = place.found;
  const settingsFolder = path.join(folder, 'public-settings');
  const gpus = gpuAccess();
  if (resources.gpu !== undefined && process.platform === 'linux' && gpus.devices.length === 0)
    note('warning: this machine has no GPU, so --local runs the command without one');
  const driver = createDrivers({ host: realHost(), sandbox, gpus, trialFolder: folder, settingsFolder }).find(
    ({ kind }) => kind === 'process',
  );
  const fingerprint = await driver?.fingerprint();
  if (driver === undefined || fingerprint?.state !== 'healthy') {
    const reason = problem?.reason ?? (fingerprint?.state === 'healthy' ? undefined : fingerprint?.reason);
    throw new GridError('BAD_CONFIGURATION', `this machine has no sandbox for commands: ${reason}`, {
      path: '--local',
      fix: problem?.fix ?? 'run the command on the grid instead',
    });
  }
  const seat: WorkerSeat = { worker: null };
  try {
    const { layers, inputPath } = await writeShardFiles(job, row, folder);
    const { refusal, ...command } = shardCommandOf({ ...job.spec, constraints: Constraints.parse({ os: process.platform }) }, index, row);
    if (refusal !== undefined) throw new GridError('BAD_SPEC', refusal, { path: 'run', fix: CMD_FIX });
    const order = { ...command, changes: job.spec.changes, okExitCodes, cores: resources.cores ?? 1, gpus: resources.gpu?.count ?? 0 };
    const worker = job.spec.worker && { ...job.spec.worker, index, values: Object.fromEntries(parametersOf(job.spec, index, row)), seat };
    const warn = ({ code, text }: ShardWarning): void =>
      code === 'logged' ? undefined : note(onOneLine(code === 'caches' ? text : `warning: ${text}`));
    let watched: WatchRecord | undefined;
    const record = job.spec.watch === false ? undefined : (given: WatchRecord): void => void (watched = given);
    const facts: Partial<ShardFailure> = {};
    const result = await driver.run({
      modulePath: '',
      args: [],
      inputPath,
      outputPath,
      attachmentPath,
      limits,
      process: withLocalAccess(
        {
          ...preparedProcessOf({ ...order, links: row?.links }, layers, { outputPath, attachmentPath, failedPath, limits, warn }),
          environment,
          settingFiles: await writeSettingFiles(job, path.join(folder, 'user-settings')),
          worker,
          shell,
          record,
          randomIds: hasRandomIds(job.spec),
        },
        job.spec,
        grid,
      ),
      log: (stream, bytes) => void (stream === 'stderr' ? process.stderr : stdoutLog)?.write(Buffer.from(bytes)),
      explain: (more) => void Object.assign(facts, more),
      signal,
    });
    const missed = await missedLocally(job, index, watched, result.seconds ?? 0);
    const given = job.spec.fileTimes === undefined && result.ok ? layers.flatMap(({ entries }) => entries) : [];
    const check = staleOutputCheck(job.spec, given)(order.outputs ?? [], []);
    const unchanged = check && (await readFileSet(createReadStream(outputPath), ({ entries }) => check(entries)));
    const stale = unchanged ?? equalTimesWarning(job.spec);
    if (stale !== null) note(onOneLine(`warning: ${stale}`));
    return { result: result.ok ? result : { ...result, facts }, missed };
  } finally {
    await seat.worker?.close();
    await driver.close?.();
  }
}

async function missedLocally(
  { spec, origin }: PackedJob,
  shard: number,
  watched: WatchRecord | undefined,
  seconds: number,
): Promise<Missed> {
  if (spec.watch === false || origin === undefined || localViewIn(spec.env) === undefined) return { warnings: [], notes: [] };
  const record = recordOfShard(shard, watched, seconds);
  const emptyInput = record.observations.some(({ kind }) => kind === 'input') ? await emptyInputOf() : undefined;
  return capturedMisses(record, await checkMerged(record, { ...origin, emptyInput }), origin);
}

function reportOf({ spec }: PackedJob, { index, row }: Shard, result: DriverResult, outputRef: ObjectRef | null): ShardReport {
  const outputPatterns = shardCommandOf(spec, index, row).outputs;
  const [left, keptStdout] = result.ok ? [] : [outputRef, result.facts?.keptStdout];
  return {
    shard: index,
    state: result.ok ? 'provisional' : 'failed',
    input: shardInputOf(spec, index, row),
    device: null,
    deviceName: hostname(),
    ...usageOf(result),
    progress: null,
    reason: result.ok ? null : result.reason,
    output: result.ok ? outputRef : null,
    ...(left && (keptStdout ? { attachment: { kind: 'stdout', ...left } } : { failedOutput: left })),
    ...(outputPatterns && { outputPatterns }),
  };
}
