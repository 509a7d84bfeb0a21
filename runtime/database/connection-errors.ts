import { type BackoffOptions, backoffMs } from '#runtime/actor/backoff.ts';
import { Refusal } from '#runtime/actor/errors.ts';
import type { Host } from '#runtime/actor/host.ts';
import { pause } from '#runtime/actor/pause.ts';
import { GridError, messageOf } from '#runtime/errors.ts';
import { withRetries } from '#runtime/with-retries.ts';

/**
 * Classifies database errors by whether a retry can succeed.
 *
 * Sources: PostgreSQL's SQLSTATE table (appendix A of its manual), Node's system errors, and the messages of `pg` and `pg-pool`, which set
 * no code for a closed connection.
 */

/** A write reached a standby: after a failover, the connection leads to the wrong server. */
export const READ_ONLY = '25006';
const STATEMENT_TIMEOUT = '57014';
const DISK_FULL = '53100';
/** The connection is closed or unusable, or the server accepts no connections right now. */
const LOST_STATES = new Set([READ_ONLY, '57P01', '57P02', '57P03', '57P05', '25P03', '25P04']);
const LOST_SYSTEM = new Set([
  'ECONNREFUSED',
  'ECONNRESET',
  'ECONNABORTED',
  'EPIPE',
  'ETIMEDOUT',
  'EHOSTUNREACH',
  'ENETUNREACH',
  'ENETDOWN',
  'EAI_AGAIN',
  // Consul and Docker withdraw a server's name while it is down.
  'ENOTFOUND',
]);
const LOST_TEXT = [
  'connection terminated',
  'client was closed',
  'client has encountered a connection error',
  'timeout exceeded when trying to connect',
  'timeout expired',
  'query read timeout',
  'the database system is starting up',
];
/** Transient failures of a valid statement: serialization failure, deadlock, too many connections, disk full, out of memory. */
const TRANSIENT_STATES = new Set(['40001', '40P01', '40003', '53100', '53200', '53300']);

/** Whether the connection failed or the server is unavailable. The outcome of the statement is then unknown. */
export function isConnectionLost(error: unknown): boolean {
  return causes(error).some(({ code, message }) => {
    if (code !== undefined) return LOST_STATES.has(code) || LOST_SYSTEM.has(code) || /^08...$/.test(code);
    return LOST_TEXT.some((text) => message.includes(text));
  });
}

/** Whether a retry of idempotent work can succeed. A `Refusal` is never retryable. */
export function isRetryable(error: unknown): boolean {
  if (Refusal.is(error)) return false;
  return isConnectionLost(error) || causes(error).some(({ code }) => code !== undefined && TRANSIENT_STATES.has(code));
}

/**
 * Converts a transient database error into an expected failure for the caller, and returns any other error unchanged.
 *
 * Use it only for stateless work. An actor that caches database state must crash instead, and read that state again.
 */
export function asRefusal(error: unknown): unknown {
  // If an actor crashed on the error, it restarts from the database, so its caller can retry too.
  const failure = Refusal.is(error) && error.code === 'ACTOR_CRASHED' ? error.cause : error;
  // A coordinator learns of a partition's new epoch a moment after the database has it, also during its own start.
  if (failure instanceof Error && failure.name === 'StaleEpoch')
    return new GridError('UNREACHABLE', 'the coordinators are handing over their work', { fix: 'try again in a moment', cause: error });
  if (!isRetryable(failure)) return error;
  if (causes(failure).some(({ code }) => code === DISK_FULL)) {
    return new GridError('DATABASE', 'disk full: the PostgreSQL server has no space left', { fix: 'free space on its disk', cause: error });
  }
  return new GridError('DATABASE', 'the database is unavailable', { fix: 'try again in a moment', cause: error });
}

/** Converts a timeout or a lost connection during a coordinator's start into an error for its operator. Any other error is unchanged. */
export function asStartRefusal(error: unknown): unknown {
  if (Refusal.is(error) || !(isConnectionLost(error) || causes(error).some(({ code }) => code === STATEMENT_TIMEOUT))) return error;
  return new GridError('DATABASE', `PostgreSQL did not answer during the start: ${messageOf(error)}`, {
    fix: 'start again; if it fails again, check the load of this machine, and the log, locks and network connection of PostgreSQL',
    cause: error,
  });
}

/** Runs `work`, and converts a transient database error with `asRefusal`. */
export async function refuseWhileUnavailable<T>(work: () => Promise<T>): Promise<T> {
  try {
    return await work();
  } catch (error) {
    throw asRefusal(error);
  }
}

/** The error, its causes and the members of any AggregateError (from a host with several addresses), each once. */
function causes(error: unknown): { code: string | undefined; message: string }[] {
  const found = new Set<Error>();
  const open = [error];
  while (open.length > 0 && found.size < 32) {
    const next = open.pop();
    if (!(next instanceof Error) || found.has(next)) continue;
    found.add(next);
    open.push(next.cause, ...(next instanceof AggregateError ? next.errors : []));
  }
  return [...found].map((each) => ({
    code: 'code' in each && typeof each.code === 'string' ? each.code : undefined,
    message: each.message.toLowerCase(),
  }));
}

export interface RetryOptions {
  readonly host: Host;
  /** The maximum number of attempts, including the first. Default: 12, which takes about 15 s with the default backoff. */
  readonly attempts?: number;
  readonly backoff?: BackoffOptions;
}

const ATTEMPTS = 12;
const BACKOFF: BackoffOptions = { minMs: 50, maxMs: 2_000, jitter: 0.2 };

/**
 * Runs `work`, and retries it after transient failures such as a restarting server or a deadlock.
 *
 * The work must be idempotent: if the connection is lost during a commit, the commit may or may not have happened.
 * @throws the last error if it is not retryable or no attempts are left
 */
export function withDatabaseRetry<T>(work: () => Promise<T>, options: RetryOptions): Promise<T> {
  const { host, attempts = ATTEMPTS, backoff = BACKOFF } = options;
  return withRetries(work, async (error, failures) => {
    if (failures >= attempts || !isRetryable(error)) throw error;
    const waitMs = backoffMs(failures, backoff, () => host.random());
    await pause(host, waitMs);
  });
}
