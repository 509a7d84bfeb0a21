import { stripVTControlCharacters } from 'node:util';

import type { JobSummary } from '#contract/api/live.ts';
import { inputLabel, type LogEntry, MAX_SHARD_REPORTS, type ShardReport } from '#contract/api/shard-reports.ts';
import { shortId } from '#contract/jobs/short-id.ts';
import { statusOf } from '#runtime/errors.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';

import { CLI } from './cli-name.ts';
import { onOneLine } from './print.ts';

/** What the successful shards of a job have written to stderr. A job that has written and reused nothing costs one request. */

const MAX_REQUESTS = 20;
/** Only these first shards are searched for reused results, which leaves half of the requests for logs. */
const MAX_ORIGIN_SHARDS = (MAX_REQUESTS / 2) * MAX_SHARD_REPORTS;
const MAX_LINES = 50;
const MIN_LINES_PER_SHARD = 3;
const MAX_LINE_LENGTH = 300;
/** Lines for the agent's progress report, and Java's notice of a variable that the sandbox sets. */
const NOT_FOR_PEOPLE = /^(?:$|progress:? *\d[\d./% ]*$|Picked up JAVA_TOOL_OPTIONS: )/i;
const AGENT_NOTE = /^corpgrid: (?:warning: )?/;

interface Line {
  readonly text: string;
  first: ShardReport;
  shards: number;
}

type Job = Pick<JobSummary, 'id' | 'shards' | 'warnings' | 'reused' | 'inherited'>;
/** Takes the stderr of a shard's accepted attempt, and the id of the job whose log has it. */
type Take = (report: ShardReport, entries: LogEntry[], job: string) => void;

/** The number of shards that did not run in this job, so that their stderr is in an earlier job's log. */
export function earlierShards({ reused = 0, inherited }: Job): number {
  return reused + (inherited?.shards ?? 0);
}

/** Passes on the stderr in one job's log, by shard. Resolves to false if it has stopped before the end. */
async function readLog(client: GridClient, job: string, mayRequest: () => boolean, take: Take): Promise<boolean> {
  let reports: readonly ShardReport[] = [];
  let after: string | undefined;
  let entries: LogEntry[] = [];
  const reportOf = (shard: number): ShardReport | undefined => reports[shard - (reports[0]?.shard ?? 0)];
  while (mayRequest()) {
    const page = await client.logs(job, { order: 'shard', stream: 'stderr', after });
    after = page.next;
    // The last shard of a page may continue on the next.
    const unfinished = page.entries.at(-1)?.shard;
    const byShard = Map.groupBy([...entries, ...page.entries], ({ shard }) => shard);
    for (const [shard, own] of byShard) {
      entries = own;
      if (shard === unfinished) break;
      if (reportOf(shard) === undefined && !mayRequest()) return false;
      if (reportOf(shard) === undefined) reports = await client.shardReports(job, shard, MAX_SHARD_REPORTS);
      const report = reportOf(shard);
      const accepted = own.filter(({ attempt }) => attempt === (report?.attempt ?? attempt));
      if (report?.output) take(report, accepted, job);
    }
    if (unfinished === undefined) return true;
  }
  return false;
}

/** Passes on the stderr of all shards, also of reused ones. Resolves to the jobs whose logs have stderr that was not passed on. */
async function readStderr(client: GridClient, job: Job, take: Take): Promise<Set<string>> {
  let requests = 0;
  const mayRequest = (): boolean => ++requests <= MAX_REQUESTS;
  const unread = new Set<string>();
  async function read(id: string, onShard: Take): Promise<void> {
    try {
      if (!(await readLog(client, id, mayRequest, onShard))) unread.add(id);
    } catch (error) {
      // A key that may read a job's results may still be refused its logs, and an earlier job may have been deleted.
      if (statusOf(error) !== 403 && statusOf(error) !== 404) throw error;
    }
  }
  await read(job.id, take);
  const origins: { readonly job: string; readonly shard: number; readonly report: ShardReport }[] = [];
  const lacksOrigins = (): boolean => origins.length < earlierShards(job);
  for (let from = 0; from < Math.min(job.shards, MAX_ORIGIN_SHARDS) && lacksOrigins() && mayRequest(); from += MAX_SHARD_REPORTS) {
    for (const report of await client.shardReports(job.id, from)) {
      const { shard, inheritedFrom, reusedFrom } = report;
      const origin = reusedFrom ?? (inheritedFrom === undefined ? undefined : { job: inheritedFrom, shard });
      if (origin !== undefined) origins.push({ ...origin, report });
    }
  }
  for (const [id, own] of Map.groupBy(origins, (origin) => origin.job)) {
    const byShard = Map.groupBy(own, ({ shard }) => shard);
    await read(id, ({ shard }, entries) => {
      if (lacksOrigins() && !byShard.has(shard)) unread.add(id);
      for (const { report } of byShard.get(shard) ?? []) take(report, entries, id);
    });
  }
  return unread;
}

/** The lines as a terminal would leave them: without colours, and with only the last state of a progress bar. */
function linesOf(entries: readonly LogEntry[]): string[] {
  const text = Buffer.concat(entries.map(({ base64 }) => Buffer.from(base64, 'base64'))).toString();
  const lines = text.split('\n').map((line) => stripVTControlCharacters(line.trimEnd().split('\r').at(-1) ?? ''));
  return lines.filter((line) => !NOT_FOR_PEOPLE.test(line));
}

/** Equal lines are merged. If too many remain, each shard keeps its last ones. `step` names the job within a pipeline. */
export async function stderrLines(client: GridClient, job: Job, step?: string): Promise<string[]> {
  const distinct = new Map<string, Line>();
  const logs = new Set<string>();
  let isCut = false;
  /** The summary has the agent's warnings. */
  const isWarning = (line: string): boolean =>
    AGENT_NOTE.test(line) && job.warnings?.some(({ text }) => text.includes(line.replace(AGENT_NOTE, ''))) === true;
  const unread = await readStderr(client, job, (report, entries, id) => {
    const texts = new Set(linesOf(entries).filter((line) => !isWarning(line)));
    if (texts.size > 0) logs.add(id);
    isCut ||= texts.size > MAX_LINES;
    for (const text of [...texts].slice(-MAX_LINES)) {
      const line = distinct.get(text) ?? { text, first: report, shards: 0 };
      line.shards += 1;
      if (report.shard < line.first.shard) line.first = report;
      distinct.set(text, line);
    }
  });
  const isComplete = unread.size === 0;
  const inOrder = [...distinct.values()].sort((a, b) => a.first.shard - b.first.shard);
  const byShard = [...Map.groupBy(inOrder, ({ first }) => first).values()];
  const share = distinct.size <= MAX_LINES ? MAX_LINES : Math.max(MIN_LINES_PER_SHARD, Math.floor(MAX_LINES / byShard.length));
  const shown = byShard.flatMap((lines) => lines.slice(-share)).slice(0, MAX_LINES);
  isCut ||= !isComplete || shown.length < distinct.size || shown.some(({ text }) => text.length > MAX_LINE_LENGTH);
  const lines = shown.map(({ text, first, shards }) => {
    const others = shards === 1 ? '' : ` and ${isComplete ? '' : 'at least '}${shards - 1} more`;
    const label = `${step === undefined ? '' : `${step}: `}${inputLabel(first.input) || `shard ${first.shard}`}${others}`;
    return onOneLine(`[${label}] ${text.slice(0, MAX_LINE_LENGTH).toWellFormed()}`);
  });
  const commands = Array.from(new Set([...logs, ...unread]), (id) => `${CLI} logs ${shortId(id)} --stderr`);
  return isCut ? [...lines, `the rest of stderr: ${commands.join('; ')}`] : lines;
}
