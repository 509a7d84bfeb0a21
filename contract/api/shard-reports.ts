import type { AttemptUsage, LogStream } from '../agent/attempt-report.ts';
import type { ShardFailure } from '../jobs/failure.ts';
import type { ShardState } from '../jobs/job-states.ts';
import type { ObjectRef } from '../primitives.ts';
import type { AttemptMarks } from './live.ts';

/** What `GET /api/jobs/ID/shards` and `GET /api/jobs/ID/logs` return. */

export const MAX_SHARD_REPORTS = 1_000;

/** What a shard worked on. A field is left out if the shard has no such input. */
export interface ShardInput {
  /** The relative path of its file. */
  readonly file?: string;
  /** The shard's line in the CSV or JSONL file. */
  readonly line?: number;
  /** The shard's CSV columns, grid parameters or array index. */
  readonly values?: Readonly<Record<string, string>>;
}

/** The second object of a shard's result. */
export interface ShardAttachment extends ObjectRef {
  /** `files`: the file set of all changes, in a job with `changes`. `stdout`: in a job with `outputs`, or with `failure.keptStdout`. */
  readonly kind: 'files' | 'stdout';
  /** The object itself, if it is small. */
  readonly base64?: string | undefined;
  /** The votes that agreed on the output have different attachments, or the shard has failed, so that no vote signs it. */
  readonly unverified?: true;
  /** The entries of an unverified file set that are equal in all those votes. */
  readonly agreed?: readonly string[];
}

/** Returns a test of whether a path of a result's file set differs between the votes. */
export function unverifiedTest(set: Pick<ResultPart, 'unverified' | 'agreed'> | undefined): (path: string) => boolean {
  const agreed = new Set(set?.agreed);
  return (path) => set?.unverified === true && !agreed.has(path);
}

/** One shard. The device and the usage are those of the accepted attempt, else of a running one, else of the last. They are not signed. */
export interface ShardReport extends AttemptMarks, Readonly<AttemptUsage> {
  readonly shard: number;
  readonly state: ShardState;
  readonly input: ShardInput;
  /** The attempt's number in the logs, if the shard has had several. */
  readonly attempt?: number;
  readonly device: string | null;
  readonly deviceName: string | null;
  /** While the shard runs: when its device got it. */
  readonly leasedAt?: number;
  readonly progress: number | null;
  /** Why the latest attempt failed, if the shard has no result. */
  readonly reason: string | null;
  /** The reason of the failure as structured fields. */
  readonly failure?: ShardFailure | undefined;
  readonly output: ObjectRef | null;
  /** The output itself in base64, if it is small. */
  readonly outputBase64?: string;
  /** Absent if there is nothing: no changes, or an empty stdout. */
  readonly attachment?: ShardAttachment | undefined;
  /** The shard's declared outputs as globs. Its output is then a file set. */
  readonly outputPatterns?: readonly string[];
  /** The file set of the declared outputs or the changes that the last attempt of a shard without a result left. It is not signed. */
  readonly failedOutput?: ObjectRef | undefined;
  /** The shard is that of a session, so no other run can compute its files again. */
  readonly session?: true;
  /** A user has run a command in the attempt's sandbox, and may have changed its outcome. */
  readonly entered?: true | undefined;
  /** The job that computed this result, if a retry inherited it. */
  readonly inheritedFrom?: string | undefined;
  /** The inherited result was computed before a retry changed the files or the limits. */
  readonly beforeChange?: true | undefined;
  /** The shard that computed this result, if a job with `cache` reused it. */
  readonly reusedFrom?: { readonly job: string; readonly shard: number } | undefined;
}

/** An object of a shard's result. `GET /api/jobs/ID/shards/INDEX/PART` returns it. */
export interface ResultPart {
  readonly part: 'output' | 'attachment';
  readonly ref: ObjectRef;
  /** The object itself, if it is small. */
  readonly base64?: string | undefined;
  readonly unverified?: true | undefined;
  readonly agreed?: readonly string[] | undefined;
}

/** A shard's stdout or the file set of its result, whichever object holds it. Undefined if the shard has none. */
export function resultPart(
  { output, outputBase64, outputPatterns, attachment }: Pick<ShardReport, 'output' | 'outputBase64' | 'outputPatterns' | 'attachment'>,
  kind: ShardAttachment['kind'],
): ResultPart | undefined {
  if (attachment?.kind === kind) {
    const { sha256, size, base64, unverified, agreed } = attachment;
    return { part: 'attachment', ref: { sha256, size }, base64, unverified, agreed };
  }
  const outputKind = outputPatterns === undefined ? 'stdout' : 'files';
  return output !== null && kind === outputKind ? { part: 'output', ref: output, base64: outputBase64 } : undefined;
}

/** A short name for the input in messages, such as `clips/a.mov` or `line 7: rate=0.1`. Empty if there is none. */
export function inputLabel({ file, line, values = {} }: ShardInput): string {
  const pairs = Object.entries(values).map(([name, value]) => `${name}=${value}`);
  const parts = [file ?? '', line === undefined ? '' : `line ${line}`, pairs.join(' ')];
  const label = Array.from(
    parts
      .filter((part) => part !== '')
      .join(': ')
      .replaceAll(/\p{Cc}/gu, ' '),
  );
  return label.length > 100 ? `${label.slice(0, 99).join('')}…` : label.join('');
}

/** Such as `shard 3 (clips/a.mov)`. */
export function shardLabel({ shard, input }: Pick<ShardReport, 'shard' | 'input'>): string {
  const label = inputLabel(input);
  return label === '' ? `shard ${shard}` : `shard ${shard} (${label})`;
}

export interface LogEntry {
  readonly shard: number;
  /** Identifies the attempt. Later attempts have higher numbers. */
  readonly attempt: number;
  readonly device: string;
  readonly stream: LogStream;
  /** The position in the stream. Bytes between the end of one entry and the offset of the next were not kept. */
  readonly offset: number;
  readonly base64: string;
}

export interface LogPage {
  /** Empty if there is nothing further yet. */
  readonly entries: readonly LogEntry[];
  /** The `after` of the next request. */
  readonly next: string;
}
