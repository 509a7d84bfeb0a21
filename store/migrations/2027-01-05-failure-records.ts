import { isDeepStrictEqual } from 'node:util';

import { Migration } from '@mikro-orm/migrations';

import { rewriteRows } from './rewrite-rows.ts';

/** The patterns match the texts that releases up to 0.5.0 stored. */

const WORKER = /^worker failed(?:( to start)| at item (\d+))?: (.*)$/s;
const QUOTE = /; its (std(?:err|out)) ends: /;
const ENDED = /^the (?:program|module) ended with (?:(SIG\w+)|exit code)/;
const LIMIT =
  /^[^;]*?limit of (\d+) (?:MiB|s|processes)[^;]*? raise it with --[a-z-]+ or limits\.(memoryMiB|timeoutSeconds|outputMiB|processes|scratchMiB)\b/;
const TRANSFER =
  /^((object [0-9a-f]{64}|upload of the output): the store answered \d{3}|fetch failed|(nothing moved|no data was transferred) for \d+ ms)$/;
const DAMAGED_OBJECT = /\bobject [0-9a-f]{64} has other bytes than promised/;
const MISSING_OBJECT = /\bobject [0-9a-f]{64}: the store answered 4(04|16)/;
const EXIT_CODE = /^the program ended with exit code (\d+)/;
const NOT_STARTED = /^(?:the program|(?:the command )?"(?:[^"\\]|\\.)*") (?:was not found|cannot be started): /;
const NOT_INSTALLED = / was not found: |: (?:the interpreter in its first line|write python3)/;
const MISSING_PROGRAM = /^the command "([^"\\/]+|\/(?!work\/)[^"\\]+)" was not found: it must be (?:installed|in the working)/;
const FAILED_SHARD = /^(?:\d+ of \d+ shards failed; )?shard (\d+): /;

interface Failure {
  readonly cause: string;
  readonly message: string;
}

interface Attempt {
  readonly epoch: number;
  readonly seq: number;
  readonly reason: string;
  readonly failure: Failure | null;
}

/** Up to data format 3, an attempt has only its reason. */
function parseReason(reason: string): Failure {
  const [, start, item, ofWorker] = WORKER.exec(reason) ?? [];
  const text = ofWorker ?? reason;
  const quote = QUOTE.exec(text);
  const message = text.slice(0, quote?.index);
  const [ended, signal] = ENDED.exec(message) ?? [];
  const [, value, limit] = LIMIT.exec(message) ?? [];
  const ofObject = TRANSFER.test(reason) ? 'transfer' : DAMAGED_OBJECT.test(reason) ? 'damaged-object' : 'other';
  return {
    cause: signal ? 'signal' : ended ? 'exit' : limit ? 'limit' : ofObject,
    message,
    ...(ofWorker !== undefined && { worker: start ? 'start' : 'shard' }),
    ...(item && { item: Number(item) }),
    ...(signal && { signal }),
    ...(limit && { limit: { name: limit, value: Number(value) } }),
    ...(quote && { quote: { stream: quote[1], text: text.slice(quote.index + quote[0].length) } }),
  };
}

/** The fields that later releases have added. */
function parseMessage({ cause, message }: Failure): object {
  const exitCode = EXIT_CODE.exec(message)?.[1];
  const missingProgram = MISSING_PROGRAM.exec(message)?.[1];
  return {
    ...(exitCode && { exitCode: Number(exitCode) }),
    ...(cause === 'other' && NOT_STARTED.test(message) && { startError: NOT_INSTALLED.test(message) ? 'ENOENT' : 'UNKNOWN' }),
    ...(missingProgram && { missingProgram }),
    ...(MISSING_OBJECT.test(message) && { isObjectMissing: true }),
  };
}

/** Gives every failed attempt and job a complete `failure`, from the text of its reason. */
export class FailureRecords extends Migration {
  override async up(): Promise<void> {
    await rewriteRows<Attempt>(this, {
      select: `select epoch, seq, coalesce(reason, '') as reason, failure from shard_attempts where state = 'failed'`,
      change({ epoch, seq, reason, failure: stored }) {
        const known = stored ?? parseReason(reason);
        const failure = { ...parseMessage(known), ...known };
        return isDeepStrictEqual(failure, stored) ? null : { epoch, seq, failure };
      },
      update: `update shard_attempts a set failure = n.failure
        from json_to_recordset(?::json) n (epoch bigint, seq bigint, failure jsonb) where (a.epoch, a.seq) = (n.epoch, n.seq)`,
    });
    await rewriteRows<{ id: string; reason: string }>(this, {
      select: `select id, coalesce(reason, '') as reason from jobs where state = 'failed' and failure is null`,
      change({ id, reason }) {
        const shard = FAILED_SHARD.exec(reason)?.[1];
        return { id, failure: { message: reason.slice(0, QUOTE.exec(reason)?.index), ...(shard && { shard: Number(shard) }) } };
      },
      update: 'update jobs j set failure = n.failure from json_to_recordset(?::json) n (id uuid, failure jsonb) where j.id = n.id',
    });
  }

  /** The earlier schema holds these values too. */
  override down(): void {}
}
