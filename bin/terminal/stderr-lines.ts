import { stripVTControlCharacters } from 'node:util';

import type { JobSummary } from '#contract/api/live.ts';
import { inputLabel, type LogEntry, MAX_SHARD_REPORTS, type ShardReport } from '#contract/api/shard-reports.ts';
import { groupBy } from '#contract/group-by.ts';
import { shortId } from '#contract/jobs/short-id.ts';
import { statusOf } from '#runtime/errors.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';

import { CLI } from './cli-name.ts';
import { onOneLine } from './print.ts';

/** What the successful shards of a job have written to stderr. A job that has written nothing costs one request. */

const MAX_REQUESTS = 20;
const MAX_LINES = 50;
const MIN_LINES_PER_SHARD = 3;
const MAX_LINE_LENGTH = 300;
/** Lines for the agent's progress report, and Java's notice of a variable that the sandbox sets. */
const NOT_FOR_PEOPLE = /^(?:$|progress:? *\d[\d./% ]*$|Picked up JAVA_TOOL_OPTIONS: )/i;
const AGENT_NOTE = /^corpgrid: (?:warning: )?/;

interface Line {
  readonly text: string;
  readonly first: ShardReport;
  shards: number;
}

/** Passes on the stderr of each accepted attempt, by shard. Resolves to false if it has stopped before the end. */
async function readStderr(client: GridClient, job: string, take: (report: ShardReport, entries: LogEntry[]) => void): Promise<boolean> {
  let requests = 0;
  let reports: readonly ShardReport[] = [];
  let after: string | undefined;
  let entries: LogEntry[] = [];
  const reportOf = (shard: number): ShardReport | undefined => reports[shard - (reports[0]?.shard ?? 0)];
  while (++requests <= MAX_REQUESTS) {
    const page = await client.logs(job, { order: 'shard', stream: 'stderr', after });
    after = page.next;
    // The last shard of a page may continue on the next.
    const unfinished = page.entries.at(-1)?.shard;
    const byShard = groupBy([...entries, ...page.entries], ({ shard }) => shard);
    for (const [shard, own] of byShard) {
      entries = own;
      if (shard === unfinished) break;
      if (reportOf(shard) === undefined && ++requests > MAX_REQUESTS) return false;
      if (reportOf(shard) === undefined) reports = await client.shardReports(job, shard, MAX_SHARD_REPORTS);
      const report = reportOf(shard);
      const accepted = own.filter(({ attempt }) => attempt === (report?.attempt ?? attempt));
      if (report?.output) take(report, accepted);
    }
    if (unfinished === undefined) return true;
  }
  return false;
}

/** The lines as a terminal would leave them: without colours, and with only the last state of a progress bar. */
function linesOf(entries: readonly LogEntry[]): string[] {
  const text = Buffer.concat(entries.map(({ base64 }) => Buffer.from(base64, 'base64'))).toString();
  const lines = text.split('\n').map((line) => stripVTControlCharacters(line.trimEnd().split('\r').at(-1) ?? ''));
  return lines.filter((line) => !NOT_FOR_PEOPLE.test(line));
}

/** Equal lines are merged. If too many remain, each shard keeps its last ones. `step` names the job within a pipeline. */
export async function stderrLines(client: GridClient, job: Pick<JobSummary, 'id' | 'warnings'>, step?: string): Promise<string[]> {
  const distinct = new Map<string, Line>();
  let isCut = false;
  /** The summary has the agent's warnings. */
  const isWarning = (line: string): boolean =>
    AGENT_NOTE.test(line) && job.warnings?.some(({ text }) => text.includes(line.replace(AGENT_NOTE, ''))) === true;
  const isComplete = await readStderr(client, job.id, (report, entries) => {
    const texts = new Set(linesOf(entries).filter((line) => !isWarning(line)));
    isCut ||= texts.size > MAX_LINES;
    for (const text of [...texts].slice(-MAX_LINES)) {
      const line = distinct.get(text) ?? { text, first: report, shards: 0 };
      line.shards += 1;
      distinct.set(text, line);
    }
    // A key that may read a job's results may still be refused its logs.
  }).catch((error: unknown) => statusOf(error) === 403 || Promise.reject(error));
  const byShard = [...groupBy(distinct.values(), ({ first }) => first).values()];
  const share = distinct.size <= MAX_LINES ? MAX_LINES : Math.max(MIN_LINES_PER_SHARD, Math.floor(MAX_LINES / byShard.length));
  const shown = byShard.flatMap((lines) => lines.slice(-share)).slice(0, MAX_LINES);
  isCut ||= !isComplete || shown.length < distinct.size || shown.some(({ text }) => text.length > MAX_LINE_LENGTH);
  const lines = shown.map(({ text, first, shards }) => {
    const others = shards === 1 ? '' : ` and ${isComplete ? '' : 'at least '}${shards - 1} more`;
    const label = `${step === undefined ? '' : `${step}: `}${inputLabel(first.input) || `shard ${first.shard}`}${others}`;
    return onOneLine(`[${label}] ${text.slice(0, MAX_LINE_LENGTH).toWellFormed()}`);
  });
  return isCut ? [...lines, `the rest of stderr: ${CLI} logs ${shortId(job.id)} --stderr`] : lines;
}
