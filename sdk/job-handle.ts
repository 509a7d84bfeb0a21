import { randomUUID } from 'node:crypto';
import path from 'node:path';
import { buffer, json } from 'node:stream/consumers';

import { isOver } from '#contract/api/job-status.ts';
import type { JobSummary } from '#contract/api/live.ts';
import type { ResultTable } from '#contract/api/result-table.ts';
import type { ShardAttachment, ShardReport } from '#contract/api/shard-reports.ts';
import { deliveredAttachment, Receipt } from '#contract/receipts/receipt.ts';
import { GridError } from '#runtime/errors.ts';
import { readFileSet } from '#runtime/files/file-set.ts';
import { refuseUrl } from '#runtime/files/local-path.ts';

import { openExec } from './client/open-exec.ts';
import { publishPorts } from './client/publish/publish-ports.ts';
import { followJob } from './client/follow-job.ts';
import { bytesOf, type GridClient } from './client/grid-client.ts';
import { jobUpdates } from './client/job-updates.ts';
import { followLogs, readLogs } from './client/read-logs.ts';
import { fetchResults, outputOpener, shardReportsOf } from './client/results/fetch-results.ts';
import { lazyReader } from './client/results/output-batches.ts';
import { isAccepted, partOf } from './client/results/shard-output.ts';
import { Staging } from './client/results/staging.ts';
import type { Job, LogChunk, ShardResult } from './job.ts';
import { verifyReceipt } from './verify.ts';

/** @param reportedKey the grid's key as the coordinator reported it */
export function jobHandle(client: GridClient, reportedKey: string, id: string, warnings: readonly string[] = []): Job {
  const untilOver = (signal: AbortSignal | undefined): Promise<JobSummary> => followJob(client, id, {}, signal);

  async function finalReports(signal: AbortSignal | undefined): Promise<ShardReport[]> {
    const reports: ShardReport[] = [];
    for await (const page of shardReportsOf(client, await untilOver(signal))) {
      signal?.throwIfAborted();
      reports.push(...page);
    }
    return reports;
  }

  let hasCheckedMissed = false;
  const missed: Job['missed'] = async ({ signal } = {}) => {
    const { missedBy } = await import('./client/missed/job-misses.ts');
    const { withFieldsOfFlags } = await import('./client/run-flags/job-of-flags.ts');
    const found = await missedBy(client, await untilOver(signal), signal);
    hasCheckedMissed = true;
    return { warnings: found.warnings.map(withFieldsOfFlags), notes: found.notes.map(withFieldsOfFlags) };
  };

  /** A program that has called `missed` knows what it reads. */
  async function requireLocalResult(signal: AbortSignal | undefined): Promise<void> {
    if (hasCheckedMissed) return;
    const { warnings } = await missed(signal && { signal });
    hasCheckedMissed = warnings.length === 0;
    if (!hasCheckedMissed)
      throw new GridError('CONFLICT', warnings.join('; '), { fix: 'to read the results anyway, call `missed()` first' });
  }

  return {
    id,
    warnings,
    missed,
    status: () => client.job(id),
    describe: () => client.describeJob(id),
    wait: ({ signal } = {}) => untilOver(signal),
    async *progress({ signal } = {}) {
      let last = '';
      for await (const { job } of jobUpdates(client, id, { signal })) {
        const text = JSON.stringify(job);
        if (text !== last) yield job;
        last = text;
      }
    },
    logs: (options = {}) =>
      iterate<LogChunk>(options.signal, (emit, signal) =>
        (options.follow === true ? followLogs : readLogs)(client, id, { ...options, signal }, ({ shard, attempt, stream, base64 }) => {
          signal.throwIfAborted();
          return emit({ shard, attempt, stream, bytes: Buffer.from(base64, 'base64') });
        }),
      ),
    async results({ signal } = {}) {
      const reports = await finalReports(signal);
      await requireLocalResult(signal);
      return resultsOf(client, id, reports);
    },
    async *stream({ signal } = {}) {
      for await (const { reports } of jobUpdates(client, id, { reports: true, signal })) yield* resultsOf(client, id, reports);
      await requireLocalResult(signal);
    },
    async apply(folder, options = {}) {
      refuseUrl(folder, 'folder');
      const job = await untilOver(options.signal);
      await requireLocalResult(options.signal);
      return (await import('./client/results/apply-job.ts')).applyJob(client, job, path.resolve(folder), options);
    },
    async download(given, { signal } = {}) {
      refuseUrl(given, 'folder');
      const folder = path.resolve(given);
      const staging = new Staging(folder);
      try {
        for await (const { job, reports } of jobUpdates(client, id, { reports: true, signal })) {
          if (isOver(job)) break;
          await staging.addEarly(reports, outputOpener(client, id, signal), signal);
        }
        const { outputs, missing = 0 } = await fetchResults(client, id, folder, { partial: true, signal, staging });
        await requireLocalResult(signal);
        return { folder, outputs, missing };
      } finally {
        await staging.remove();
      }
    },
    export: (prefix, { signal, prune } = {}) => untilOver(signal).then(() => client.exportResults(id, prefix, signal, prune)),
    async table({ signal } = {}) {
      await untilOver(signal);
      await requireLocalResult(signal);
      const table = (await json(bytesOf(await client.openTable(id, 'json', signal), signal))) as ResultTable;
      const columns = table.columns.map(({ name }) => name);
      return { columns, rows: table.rows.map((row) => Object.fromEntries(columns.map((name, n) => [name, row[n] ?? null]))) };
    },
    whyNotReused: async () => (await client.reuse(id)).why,
    async receipts({ signal } = {}) {
      await untilOver(signal);
      return client.receipts(id);
    },
    async verify({ signal, gridKey = reportedKey } = {}) {
      const reports = await finalReports(signal);
      return verifyOutputs(id, reports, await client.receipts(id), gridKey);
    },
    publish: (ports, options) => publishPorts(client, id, ports, options),
    exec: (options = {}) => openExec(client, id, options),
    cancel: () => client.control(id, 'cancel'),
    pause: ({ now = false } = {}) => (now ? client.suspendJob(id) : client.control(id, 'pause')),
    resume: () => client.control(id, 'resume'),
    setTimeLimit: (seconds) => client.setTimeLimit(id, seconds),
    setPriority: (priority) => client.setPriority(id, priority),
    restartShard: async (shard) => void (await client.restartShard(id, shard)),
    resources: (shard) => client.shardResources(id, shard),
    async retry({ failed = false, update = false, cwd = '.', id: retryId = randomUUID(), limits, resources, out, workdir } = {}) {
      refuseUrl(cwd, 'cwd');
      refuseUrl(workdir, 'workdir');
      const { retryJob } = await import('./client/retry/retry-job.ts');
      const place = { folder: cwd, workdir, outFolders: [path.resolve(cwd, 'results')] };
      const { job, notes } = await retryJob(client, id, { id: retryId, failed, update, limits, resources, out, ...place });
      return jobHandle(client, reportedKey, job.id, notes);
    },
    erase: () => client.eraseJob(id),
    delete: async () => void (await client.deleteJob(id)),
  };
}

function resultsOf(client: GridClient, job: string, reports: readonly ShardReport[]): ShardResult[] {
  const open = outputOpener(client, job);
  const readerOf = (kind: ShardAttachment['kind']) =>
    lazyReader(
      reports.flatMap((each) => partOf(each, kind) ?? []),
      open,
    );
  const read = { stdout: readerOf('stdout'), files: readerOf('files') };
  return reports.map((report) => resultOf(report, read));
}

function resultOf(report: ShardReport, read: Record<ShardAttachment['kind'], ReturnType<typeof lazyReader>>): ShardResult {
  const { shard, input, exitCode, entered, attachment } = report;
  const error = isAccepted(report) ? null : (report.reason ?? `the job ended while the shard was ${report.state}`);
  const noOutput = (): GridError => new GridError('CONFLICT', `shard ${shard} has no output: ${error}`, { fix: 'check `ok` first' });
  async function bytes(): Promise<Buffer> {
    const stdout = partOf(report, 'stdout');
    if (stdout !== undefined) return read.stdout(stdout);
    if (!isAccepted(report)) throw noOutput();
    if (report.session === true) {
      throw new GridError('BAD_REQUEST', `the result of shard ${shard} is a set of files`, { fix: 'call job.download(folder)' });
    }
    return Buffer.alloc(0);
  }
  async function files(): Promise<Map<string, Uint8Array>> {
    if (!isAccepted(report)) throw noOutput();
    const set = partOf(report, 'files');
    const contents = new Map<string, Uint8Array>();
    if (set === undefined) return contents;
    return readFileSet([await read.files(set)], async (reader) => {
      for (const entry of reader.entries) if (entry.type === 'file') contents.set(entry.path, await buffer(reader.contents(entry)));
      const links = reader.entries.filter((entry) => entry.type === 'link');
      // Each pass follows one more link of a chain.
      for (let size = 0; size < contents.size;) {
        size = contents.size;
        for (const { path: name, target } of links) {
          const linked = contents.get(path.posix.join(name, '..', target));
          if (linked !== undefined) contents.set(name, linked);
        }
      }
      return contents;
    });
  }
  const unverified = error === null && attachment?.unverified && { unverified: attachment.kind };
  const failure = error !== null && report.failure && { failure: report.failure };
  const text = async (): Promise<string> => (await bytes()).toString();
  return { shard, input, ok: error === null, exitCode, error, ...failure, ...(entered && { entered }), ...unverified, bytes, text, files };
}

/** A valid receipt counts only for the job, the shard and the output that it names. */
export function verifyOutputs(
  job: string,
  reports: readonly Pick<ShardReport, 'shard' | 'output' | 'attachment'>[],
  receipts: readonly unknown[],
  gridKey: string,
): Awaited<ReturnType<Job['verify']>> {
  const byShard = new Map(receipts.flatMap((each) => Receipt.safeParse(each).data ?? []).map((receipt) => [receipt.leaf.shard, receipt]));
  const problems: string[] = [];
  const warnings = new Set<string>();
  const accepted = reports.filter(({ output }) => output !== null);
  for (const { shard, output, attachment } of accepted) {
    const receipt = byShard.get(shard);
    if (receipt?.manifest.job !== job || receipt.leaf.output.sha256 !== output?.sha256) {
      problems.push(`shard ${shard}: no receipt covers its output`);
      continue;
    }
    if (deliveredAttachment(receipt.leaf.votes)?.ref.sha256 !== attachment?.sha256)
      problems.push(`shard ${shard}: its receipt covers another attachment`);
    const verdict = verifyReceipt(receipt, { gridKey });
    for (const { ok, name, detail } of verdict.checks) if (!ok) problems.push(`shard ${shard}: ${name}: ${detail}`);
    for (const warning of verdict.warnings) warnings.add(warning);
    if (receipt.manifest.shards > accepted.length)
      warnings.add(`only ${accepted.length} of ${receipt.manifest.shards} shards have an output`);
  }
  if (accepted.length === 0) problems.push('the job has no outputs');
  return { ok: problems.length === 0, problems, warnings: [...warnings] };
}

/** Yields what `produce` emits. It waits for the consumer, and its signal is aborted when the consumer leaves the loop. */
async function* iterate<T>(
  signal: AbortSignal | undefined,
  produce: (emit: (value: T) => Promise<void>, signal: AbortSignal) => Promise<unknown>,
): AsyncGenerator<T> {
  const consumerLeft = new AbortController();
  const { readable, writable } = new TransformStream<T, T>();
  const writer = writable.getWriter();
  produce((value) => writer.write(value), signal === undefined ? consumerLeft.signal : AbortSignal.any([signal, consumerLeft.signal]))
    .then(
      () => writer.close(),
      (error: unknown) => writer.abort(error),
    )
    // Both fail if the consumer has left.
    .catch(() => {});
  try {
    yield* readable;
  } finally {
    consumerLeft.abort();
  }
}
