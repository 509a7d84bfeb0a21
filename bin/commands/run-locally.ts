import { createReadStream } from 'node:fs';
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { hostname, tmpdir } from 'node:os';
import path from 'node:path';

import { preparedProcessOf } from '#agent/attempt/prepare-process.ts';
import { hashFile } from '#agent/bundle/fetch-object.ts';
import type { DriverResult, Layer } from '#agent/drivers/driver.ts';
import { createDrivers } from '#agent/drivers/registry.ts';
import { findSandbox } from '#agent/sandbox/find-sandbox.ts';
import { gpuAccess } from '#agent/sandbox/gpu-access.ts';
import { OutputPrinter } from '#bin/terminal/output-printer.ts';
import { EXIT, note, printJson } from '#bin/terminal/print.ts';
import { inputLabel, type ShardReport } from '#contract/api/shard-reports.ts';
import { environmentName } from '#contract/environments/environment-request.ts';
import { mapShardCount } from '#contract/jobs/job-spec.ts';
import { shardCommandOf, shardInputOf } from '#contract/jobs/shard-command.ts';
import { TableRow } from '#contract/jobs/shard-table.ts';
import type { ObjectRef } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';
import { extractFileSet } from '#runtime/files/extract-file-set.ts';
import { describeFile } from '#runtime/files/file-set-disk.ts';
import { realHost } from '#runtime/host.ts';
import type { PackedJob } from '#sdk/client/pack-job.ts';
import { saveResults } from '#sdk/client/results/save-results.ts';
import { protectInputs } from '#sdk/client/results/used-results.ts';

import { DEFAULT_OUT, type RunDelivery } from './finish-run.ts';
import { installBubblewrap } from './install-bubblewrap.ts';
import { interruptible } from './interruptible.ts';
import { withLocalAccess } from './run/local-access.ts';
import type { GridOptions } from './settings.ts';
import { tableLines, TO_STDOUT, writeLocalTable } from './write-table.ts';

/** Runs the first shard of a packed job on this machine, in the sandbox that agents use, and delivers its result. It needs no grid. */
export async function runLocally(job: PackedJob, { out, table, json }: RunDelivery, grid: GridOptions): Promise<void> {
  const folder = await mkdtemp(path.join(tmpdir(), 'corpgrid-local-'));
  try {
    refuseEnvironment(job);
    await interruptible(async (signal) => {
      const row = await firstRow(job);
      const label = inputLabel(shardInputOf(job.spec, 0, row));
      note(`running shard 0 of ${mapShardCount(job.spec)}${label === '' ? '' : ` (${label})`} on this machine`);
      const outputPath = path.join(folder, 'output');
      const result = await runShard(job, row, { folder, outputPath, signal, grid });
      signal.throwIfAborted();
      const report = reportOf(job, row, result, result.ok ? { sha256: await hashFile(outputPath), size: result.size } : null);
      const open = (): Promise<AsyncIterable<Uint8Array>> => Promise.resolve(createReadStream(outputPath));
      const prints = job.spec.outputs === undefined && json !== true;
      if (prints && table !== TO_STDOUT) await new OutputPrinter(open, signal).print([report]);
      if (result.ok && (!prints || out !== undefined)) {
        const target = path.resolve(out ?? DEFAULT_OUT);
        await protectInputs(job.locations, [job.id]);
        const { files } = await saveResults(target, { job: job.id, mergeShard: null, pages: [[report]], open });
        note(`${job.spec.outputs === undefined ? 'the output is' : `${files} output files are`} in ${target}; a local run has no receipts`);
      }
      if (table !== undefined) for (const line of tableLines(await writeLocalTable(report, outputPath, table, signal))) note(line);
      if (!result.ok) note(`shard 0 failed: ${result.reason}`);
      if (json === true) printJson(report);
      if (!result.ok) process.exitCode = EXIT.failed;
    });
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
}

/** Without its environment the command would run with this machine's programs, and its result would say nothing about the grid's. */
function refuseEnvironment({ spec: { environment } }: PackedJob): void {
  if (environment === undefined) return;
  throw new GridError('BAD_CONFIGURATION', `only a grid can build the job’s environment (${environmentName(environment)})`, {
    path: '--local',
    fix: 'leave out --local. To use this machine’s programs instead, leave out the environment’s options, or ignore a script’s header with --no-environment',
  });
}

function bytesOf({ objects }: PackedJob, { sha256 }: ObjectRef): AsyncIterable<Uint8Array> {
  const object = objects.find(({ ref }) => ref.sha256 === sha256);
  if (object === undefined) throw new Error(`the packed job lacks its object ${sha256}`);
  return object.open();
}

async function firstRow(job: PackedJob): Promise<TableRow | null> {
  const { shards } = job.spec;
  if (!('table' in shards)) return null;
  const parts: Uint8Array[] = [];
  for await (const chunk of bytesOf(job, shards.table.object)) {
    const end = chunk.indexOf(0x0a);
    parts.push(Buffer.from(end < 0 ? chunk : chunk.subarray(0, end)));
    if (end >= 0) break;
  }
  return TableRow.parse(JSON.parse(Buffer.concat(parts).toString('utf8')));
}

async function* rowData(job: PackedJob, row: TableRow | null): AsyncGenerator<Uint8Array> {
  const { shards } = job.spec;
  const pack = row?.data && 'table' in shards ? shards.table.packs[row.data.pack] : undefined;
  if (row?.data === undefined || pack === undefined) return;
  const { offset, size } = row.data;
  let at = 0;
  for await (const chunk of bytesOf(job, pack)) {
    yield chunk.subarray(Math.max(0, offset - at), offset + size - at);
    at += chunk.length;
    if (at >= offset + size) return;
  }
}

async function layersOf(job: PackedJob, row: TableRow | null, folder: string): Promise<Layer[]> {
  const { bundles = [], shards } = job.spec;
  const layers: Layer[] = [];
  for (const [n, { object, readOnly = false }] of bundles.entries()) {
    const target = path.join(folder, `bundle-${n}`);
    await mkdir(target);
    layers.push({ folder: target, entries: await extractFileSet(bytesOf(job, object), target), readOnly, isOwn: false });
  }
  if (row?.path === undefined || !('table' in shards) || shards.table.placeFiles !== true) return layers;
  const own = path.join(folder, 'files');
  if (row.extract === true) {
    await mkdir(own);
    return [...layers, { folder: own, entries: await extractFileSet(rowData(job, row), own), readOnly: false, isOwn: true }];
  }
  const file = path.join(own, row.path);
  await mkdir(path.dirname(file), { recursive: true });
  await writeFile(file, rowData(job, row), { mode: row.executable === true ? 0o755 : 0o644 });
  return [...layers, { folder: own, entries: [await describeFile(file, row.path)], readOnly: false, isOwn: true }];
}

interface LocalPlace {
  readonly folder: string;
  readonly outputPath: string;
  readonly signal: AbortSignal;
  readonly grid: GridOptions;
}

async function runShard(job: PackedJob, row: TableRow | null, { folder, outputPath, signal, grid }: LocalPlace): Promise<DriverResult> {
  const { limits, okExitCodes = [0], resources = {}, outputs } = job.spec;
  const { sandbox, problem } = await findSandbox({ installBubblewrap });
  const driver = createDrivers({ host: realHost(), sandbox, gpus: gpuAccess(), trialFolder: folder }).find(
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
  try {
    const layers = await layersOf(job, row, folder);
    const inputPath = path.join(folder, 'input');
    const shared = job.spec.stdin && bytesOf(job, job.spec.stdin);
    await writeFile(inputPath, row?.text ?? shared ?? (layers.some(({ isOwn }) => isOwn) ? '' : rowData(job, row)));
    const order = { ...shardCommandOf(job.spec, 0, row), okExitCodes, cores: resources.cores ?? 1, gpus: resources.gpu?.count ?? 0 };
    return await driver.run({
      modulePath: '',
      args: [],
      inputPath,
      outputPath,
      limits,
      process: withLocalAccess(preparedProcessOf(order, layers, { outputPath, limits }), job.spec, grid),
      log: (stream, bytes) => void (stream === 'stderr' || outputs !== undefined ? process.stderr.write(Buffer.from(bytes)) : undefined),
      signal,
    });
  } finally {
    await driver.close?.();
  }
}

function reportOf({ spec }: PackedJob, row: TableRow | null, result: DriverResult, output: ObjectRef | null): ShardReport {
  const outputPatterns = shardCommandOf(spec, 0, row).outputs;
  return {
    shard: 0,
    state: result.ok ? 'provisional' : 'failed',
    input: shardInputOf(spec, 0, row),
    device: null,
    deviceName: hostname(),
    exitCode: result.exitCode ?? null,
    seconds: result.seconds ?? null,
    peakMemoryBytes: result.peakMemoryBytes ?? null,
    progress: null,
    reason: result.ok ? null : result.reason,
    output,
    ...(outputPatterns && { outputPatterns }),
  };
}
