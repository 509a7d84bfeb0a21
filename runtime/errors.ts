import { Refusal, type RefusalDetail } from '#runtime/actor/errors.ts';

/**
 * Every failure that CorpGrid reports to users or programs, with its stable code, HTTP status and meaning. `docs/errors.md` is
 * generated from this table and checked for drift.
 */
export const ERRORS = {
  BAD_REQUEST: { status: 400, meaning: 'The request is malformed; the message names the field.' },
  BAD_SPEC: { status: 400, meaning: 'The job spec is invalid; the message names the field and the fix.' },
  BAD_EXPORT: { status: 400, meaning: 'The file is not a grid export that this version can read, or it is damaged.' },
  BAD_BUNDLE: { status: 400, meaning: "The job's module is invalid or unsupported." },
  BAD_MODEL: { status: 400, meaning: 'The model or adapter is damaged or unsupported, or the adapter does not fit its base.' },
  BAD_CONFIGURATION: { status: 400, meaning: 'A setting, flag or environment variable is invalid.' },
  BAD_URL: { status: 400, meaning: 'The URL of the grid is invalid.' },
  CLIENT_OUTDATED: { status: 400, meaning: 'The client and the coordinator have different versions; the message says how to update.' },
  BAD_TOKEN: { status: 401, meaning: 'The enrolment token is unknown, used up, expired or revoked.' },
  UNAUTHENTICATED: { status: 401, meaning: 'The request has no valid API key.' },
  FORBIDDEN: { status: 403, meaning: 'The API key is valid but lacks permission for this request.' },
  NOT_FOUND: { status: 404, meaning: 'The resource does not exist, or belongs to another tenant.' },
  CONFLICT: { status: 409, meaning: 'The current state of the resource does not allow this request.' },
  STORAGE_QUOTA: { status: 409, meaning: 'The tenant has no room in its storage quota; the fix names the largest things to delete.' },
  TOO_LARGE: { status: 413, meaning: 'The request exceeds the size limit named in the message.' },
  HASH_MISMATCH: { status: 422, meaning: 'The data does not match its declared SHA-256.' },
  OBJECT_MISSING: { status: 422, meaning: 'The tenant has not uploaded or produced this object, or its stored copy is lost or damaged.' },
  WORKER_FAILED: { status: 422, meaning: 'A persistent worker could not start, or a call crashed it or exceeded one of its limits.' },
  ENTITY_REFUSED: { status: 422, meaning: 'The handler of a deployed entity threw a `Refusal`, whose code is in `refusal`.' },
  ENTITY_CRASHED: {
    status: 422,
    meaning: 'A deployed entity crashed or exceeded a limit in this turn, and nothing of the turn was committed.',
  },
  BUSY: { status: 429, meaning: 'The grid is at capacity or a limit was reached; retry after the given time.' },
  UNREACHABLE: { status: 503, meaning: 'The grid, or a service that this request needs, is unavailable.' },
  DATABASE: { status: 503, meaning: 'PostgreSQL cannot be started or reached; the message says which and what to do.' },
  MODEL_FAILED: { status: 503, meaning: 'The model could not be loaded or its process crashed; a later request may succeed.' },
  ENTITY_TIMEOUT: {
    status: 504,
    meaning: 'A deployed entity has not answered yet, and may still handle the call; repeat it with its idempotency key.',
  },
  INSECURE_KEY: { status: 500, meaning: 'A key file or its folder is readable by other users.' },
  INTERNAL: { status: 500, meaning: 'An internal error in CorpGrid. Search the log for the request id.' },
} as const satisfies Record<string, { status: number; meaning: string }>;

export type ErrorCode = keyof typeof ERRORS;

/** An expected failure with a code from `ERRORS`. */
export class GridError extends Refusal {
  override readonly name = 'GridError';
  declare readonly code: ErrorCode;

  // oxlint-disable-next-line no-useless-constructor -- narrows the code to the table
  constructor(code: ErrorCode, message: string, detail: RefusalDetail = {}) {
    super(code, message, detail);
  }

  get status(): number {
    return ERRORS[this.code].status;
  }
}

/** The `path` of every error about the object store. */
export const STORE_PATH = 'S3_ENDPOINT';

/** Whether any S3 request failed. A retry may succeed. */
export function isStoreUnavailable(error: unknown): boolean {
  return Refusal.is(error) && error.code === 'UNREACHABLE' && error.path === STORE_PATH;
}

/** The message of any thrown value. */
export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

/** The result of synchronous work whose failure needs no report, or undefined if it throws. */
export function ifPossible<T>(work: () => T): T | undefined {
  try {
    return work();
  } catch {
    return undefined;
  }
}

/** For `catch`: any other error is thrown again. */
export function nullIfNotFound(error: unknown): null {
  if (error instanceof GridError && error.code === 'NOT_FOUND') return null;
  throw error;
}

/** Transient refusals of the actor runtime and the cluster. Their messages name internals, so they are not shown to users. */
const TRANSIENT = new Set(['ASK_TIMEOUT', 'ACTOR_CLOSED', 'MAILBOX_FULL', 'NODE_LOST']);

/** Whether the error has a code from `ERRORS`, so that its message is meant for the user. */
export function isListed(error: unknown): error is Refusal & { readonly code: ErrorCode } {
  return Refusal.is(error) && error.code in ERRORS;
}

/** The HTTP status for any thrown value: the one in `ERRORS`, 503 for a transient refusal, and 500 for a bug. */
export function statusOf(error: unknown): number {
  if (isListed(error)) return ERRORS[error.code].status;
  return Refusal.is(error) && TRANSIENT.has(error.code) ? 503 : 500;
}

/** Explains an HTTP 413 that came without the error of a coordinator or of S3. */
export function bodyLimitText(server: string): string {
  return `a proxy in front of ${server} limits the size of request bodies (HTTP 413)`;
}

export const BODY_LIMIT_FIX = 'ask an admin to raise the proxy’s limit for request bodies; for nginx, set `client_max_body_size 0`';
