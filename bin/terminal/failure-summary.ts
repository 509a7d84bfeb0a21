import { missingProgramAdvice } from '#bin/advice/missing-program.ts';
import type { LogStream } from '#contract/agent/attempt-report.ts';
import type { JobSummary } from '#contract/api/live.ts';
import { shardLabel, type ShardReport } from '#contract/api/shard-reports.ts';
import { headlineOf, plainFailure } from '#contract/jobs/failure-words.ts';
import type { LimitName, ShardFailure } from '#contract/jobs/failure.ts';
import { shortId } from '#contract/jobs/short-id.ts';
import { GridError } from '#runtime/errors.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';
import { readLogs } from '#sdk/client/read-logs.ts';
import { shardReportsOf } from '#sdk/client/results/fetch-results.ts';

import { CLI } from './cli-name.ts';
import { onOneLine } from './print.ts';

/** What a user needs after a job has failed: which shards, what their programs said, and the commands that help. */

const MAX_NAMED_FAILURES = 20;
const MAX_NAMED_SHARDS = 5;
/** Distinct failures are sought among this many. */
const MAX_READ_FAILURES = 5_000;
const TAIL = { lines: 5, bytes: 4_096, lineLength: 300 };

/** The flag that raises each limit, with its unit and its maximum. */
const RAISABLE: Readonly<Record<LimitName, readonly [flag: string, unit: string, max: number]>> = {
  memoryMiB: ['--memory', 'M', 1024 * 1024],
  timeoutSeconds: ['--time', 's', 14 * 86_400],
  processes: ['--processes', '', 32_768],
  scratchMiB: ['--scratch', 'M', 16 * 1024 * 1024],
  outputMiB: ['--max-output', 'M', 1024 * 1024],
};

/** The flags of `retry` that at least double each limit that these failures have exceeded. Without them the retry would fail in the same way. */
function raisedLimits(failures: readonly ShardFailure[]): string {
  const raised = new Map<string, string>();
  const limits = failures.flatMap(({ limit }) => limit ?? []);
  for (const { name, value, needed = 0 } of limits.sort((a, b) => (a.needed ?? 0) - (b.needed ?? 0))) {
    // A later coordinator may know other limits.
    if (!Object.hasOwn(RAISABLE, name)) continue;
    const [flag, unit, max] = RAISABLE[name];
    if (value < max) raised.set(flag, ` ${flag} ${Math.min(Math.max(2 * value, needed), max)}${unit}`);
  }
  return [...raised.values()].join('');
}

/** The last lines of each stream of the shard's failed attempt, except the one that its reason quotes, unless `quotesLog`. */
async function logTailLines(client: GridClient, job: string, report: ShardReport, quotesLog: boolean): Promise<string[]> {
  const quote = report.failure?.quote;
  let last = -1;
  const tails = new Map<LogStream, Buffer>();
  await readLogs(client, job, { shard: report.shard }, ({ attempt, stream, base64 }) => {
    if (attempt !== (report.attempt ?? attempt)) return;
    if (attempt !== last) tails.clear();
    last = attempt;
    tails.set(stream, Buffer.concat([tails.get(stream) ?? Buffer.alloc(0), Buffer.from(base64, 'base64')]).subarray(-TAIL.bytes));
  });
  return [...tails].flatMap(([stream, bytes]) => {
    const lines = bytes
      .toString()
      .split(/[\r\n]+/)
      .filter((line) => line.trim() !== '');
    if (lines.length === 0 || bytes.includes(0) || (stream === quote?.stream && !quotesLog)) return [];
    const tail = lines.slice(-TAIL.lines).map((line) => line.slice(-TAIL.lineLength));
    // Stack frames may follow the error, which the quote has.
    const hidesError = stream === quote?.stream && !tail.join('').replaceAll(/\s/g, '').includes(quote.text.replaceAll(/\s/g, ''));
    return [
      `  the ${stream} of shard ${report.shard} ends:`,
      ...(hidesError ? [quote.text] : tail).map((line) => `    ${onOneLine(line)}`),
    ];
  });
}

async function firstFailures(client: GridClient, job: JobSummary): Promise<ShardReport[]> {
  const count = job.counts.failed;
  if (count === 0) {
    // A job that stops at its first failure does not count that shard as failed, but names it in the job's reason.
    const shard = job.failure?.shard;
    const page = shard === undefined ? [] : await client.shardReports(job.id, shard, 1);
    return page.filter(({ reason }) => reason !== null);
  }
  const failed: ShardReport[] = [];
  for await (const page of shardReportsOf(client, job)) {
    failed.push(...page.filter(({ state }) => state === 'failed'));
    if (failed.length >= Math.min(count, MAX_READ_FAILURES)) break;
  }
  return failed;
}

/** Names shards that failed in the same way, with their device if they share it. */
function shardsText(shards: readonly ShardReport[]): string {
  const [device, other] = new Set(shards.map(({ deviceName }) => deviceName));
  const more = shards.length > MAX_NAMED_SHARDS ? ` and ${shards.length - MAX_NAMED_SHARDS} more` : '';
  return `${shards.slice(0, MAX_NAMED_SHARDS).map(shardLabel).join(', ')}${more}${other === undefined ? ` on ${device}` : ''}`;
}

export interface FailureSummary {
  readonly lines: readonly string[];
  /** Whether one of the first failed shards left declared files. */
  readonly hasFiles: boolean;
}

interface Hints {
  /** An error about missed files follows, whose options also supply a missing program. */
  readonly hasAdvice?: boolean;
  /** Gives the command that runs a shard on this machine, if the caller knows one. */
  readonly localCommand?: ((shard: number) => string | undefined) | undefined;
  /** A step of a pipeline gets no hint to retry it, because the later steps would stay failed. */
  readonly isStep?: boolean;
  /** The caller prints the job's reason without the program's text, so the first failure's log is quoted with its line breaks. */
  readonly quotesLog?: boolean;
}

export async function failureSummary(
  client: GridClient,
  job: JobSummary,
  { localCommand, isStep = false, quotesLog = false, hasAdvice = false }: Hints = {},
): Promise<FailureSummary> {
  const failed = job.state === 'failed' ? await firstFailures(client, job) : [];
  const [first] = failed;
  if (first === undefined) return { lines: [], hasFiles: false };
  const count = Math.max(job.counts.failed, 1);
  const failure = first.failure ?? plainFailure(first.reason ?? '');
  const groups = [...Map.groupBy(failed, ({ reason }) => reason)].slice(0, MAX_NAMED_FAILURES);
  // The job's reason or the quoted log has the first failure's error already.
  const isQuoted = quotesLog || job.failure?.shard === first.shard;
  const named = groups.map(([reason, shards], n) =>
    onOneLine(`  ${shardsText(shards)}: ${n === 0 && isQuoted ? headlineOf(failure) : reason}`),
  );
  const unnamed = count - groups.flatMap(([, shards]) => shards).length;
  // A viewer may see a job whose log is private.
  const words = await logTailLines(client, job.id, first, quotesLog).catch((error: unknown) =>
    error instanceof GridError && error.code === 'FORBIDDEN' ? [] : Promise.reject(error),
  );
  const quote = quotesLog && words.length === 0 ? (failure.quote?.text ?? '') : '';
  const local = localCommand?.(first.shard);
  const advice = hasAdvice || job.isCaptured === true ? null : missingProgramAdvice(failure);
  const lines = [
    // The reason of the job already names a single failed shard.
    count === 1 ? [] : [`${count} failed shards:`, ...named],
    unnamed > 0 || groups.some(([, shards]) => shards.length > MAX_NAMED_SHARDS)
      ? `  ${unnamed > 0 ? `and ${unnamed} more; ` : ''}all: ${CLI} results ${shortId(job.id)} --partial --table -`
      : [],
    quote === '' ? words : `  the output of shard ${first.shard} ends: ${onOneLine(quote)}`,
    advice === null ? [] : `  ${onOneLine(advice)}`,
    `  logs:  ${CLI} logs ${shortId(job.id)} --stdout --stderr --shard ${first.shard}`,
    local === undefined ? [] : `  here:  ${local}`,
    isStep
      ? []
      : `  retry: ${CLI} retry ${shortId(job.id)} --failed${job.session ? ' --update' : ''}${raisedLimits(failed.flatMap((each) => each.failure ?? []))}`,
  ];
  return {
    lines: lines.flat(),
    hasFiles: failed.some(({ failedOutput }) => failedOutput !== undefined),
  };
}
