import { causeInText } from '../../agent/legacy/failure-texts.ts';
import { type FailurePlace, placeFields } from '../failure-words.ts';
import type { JobFailure, LimitName, ShardFailure } from '../failure.ts';

/**
 * Agents and coordinators up to data format 3, and the rows that they stored, have only a failure's `reason`. These functions parse the
 * structured fields out of that text.
 */

const QUOTE = /; its (std(?:err|out)) ends: /;
const ENDED = /^the (?:program|module) ended with (?:(SIG\w+)|exit code)/;
const LIMIT = /^[^;]*?limit of (\d+) (?:MiB|s|processes)[^;]*? raise it with --[a-z-]+ or limits\.(\w+)/;
const LIMITS: readonly LimitName[] = ['memoryMiB', 'timeoutSeconds', 'outputMiB', 'processes', 'scratchMiB'];

/** The reverse of `workerReason`. Null if the shard failed outside its worker. */
export function parseWorkerReason(reason: string): { readonly at: FailurePlace; readonly cause: string } | null {
  const [, start, item, cause] = /^worker failed(?:( to start)| at item (\d+))?: (.*)$/s.exec(reason) ?? [];
  if (cause === undefined) return null;
  return { at: start === undefined ? (item === undefined ? null : Number(item)) : 'start', cause };
}

export function shardFailureOf({ reason, failure }: { reason: string | null; failure?: ShardFailure | null | undefined }): ShardFailure {
  if (failure) return failure;
  const worker = parseWorkerReason(reason ?? '');
  const text = worker?.cause ?? reason ?? '';
  const quote = QUOTE.exec(text);
  const message = text.slice(0, quote?.index);
  const [ended, signal] = ENDED.exec(message) ?? [];
  const [, value, limit] = LIMIT.exec(message) ?? [];
  const name = LIMITS.find((each) => each === limit);
  const { code } = causeInText(reason ?? '');
  return {
    cause: signal ? 'signal' : ended ? 'exit' : name ? 'limit' : code === 'stale-epoch' ? 'other' : code,
    message,
    ...(worker && placeFields(worker.at)),
    ...(signal !== undefined && { signal }),
    ...(name !== undefined && { limit: { name, value: Number(value) } }),
    ...(quote && { quote: { stream: quote[1] === 'stdout' ? 'stdout' : 'stderr', text: text.slice(quote.index + quote[0].length) } }),
  };
}

export function jobFailureOf(reason: string, failure: JobFailure | undefined): JobFailure {
  if (failure) return failure;
  const [, shard] = /^(?:\d+ of \d+ shards failed; )?shard (\d+): /.exec(reason) ?? [];
  return { message: reason.slice(0, QUOTE.exec(reason)?.index), ...(shard !== undefined && { shard: Number(shard) }) };
}

const NOT_STARTED = /^(?:the program|(?:the command )?"(?:[^"\\]|\\.)*") (?:was not found|cannot be started): /;
const NOT_INSTALLED = / was not found: |: (?:the interpreter in its first line|write python3)/;

/** Agents up to version 0.2.0 say only in the message that a program never started. */
export function startErrorOf({ startError, cause, message }: ShardFailure): string | undefined {
  if (startError !== undefined || cause !== 'other' || !NOT_STARTED.test(message)) return startError;
  return NOT_INSTALLED.test(message) ? 'ENOENT' : 'UNKNOWN';
}

const MISSING_PROGRAM = /^the command "([^"\\/]+|\/(?!work\/)[^"\\]+)" was not found: it must be (?:installed|in the working)/;

/** Agents up to version 0.2.0 name a missing program only in the message. */
export function missingProgramOf({ missingProgram, message }: ShardFailure): string | undefined {
  return missingProgram ?? MISSING_PROGRAM.exec(message)?.[1];
}
