import { interruptible, throttled, type Paced } from '#agent/bulk/paced.ts';
import type { AttemptSpec } from '#contract/agent/agent-link.ts';
import type { FailureCause } from '#contract/agent/attempt-report.ts';
import type { Body, SignedRequest } from '#contract/primitives.ts';
import { backoffMs } from '#runtime/actor/backoff.ts';
import { BODY_LIMIT_FIX, bodyLimitText, messageOf } from '#runtime/errors.ts';
import { nodeRequest, type Reply } from '#runtime/net/node-request.ts';
import { FOLLOWS_REDIRECTS } from '#runtime/net/redirects.ts';
import { download, pause, type RetryPolicy, type Span } from '#runtime/net/resumable.ts';

import type { PeerDownloads } from './peer-downloads.ts';

/** The context of an object transfer. URLs may be relative to `gridUrl`. */
export interface Transfer extends Paced, Pick<RetryPolicy, 'after'> {
  readonly gridUrl: string;
  /** [0, 1) */
  readonly random: () => number;
  /** The attempt that the objects are for. */
  readonly work?: Pick<AttemptSpec, 'job' | 'terms' | 'chunkLists'> | undefined;
  /** The inputs of the job's other attempts on this machine, which may share a request with this one's. */
  readonly otherInputs?: (() => readonly Body[]) | undefined;
  readonly peers?: PeerDownloads | undefined;
}

/** The object is corrupt or unavailable, and a retry would not help. */
export class TransferError extends Error {
  override readonly name = 'TransferError';
  /** What the coordinator is told if this ends an attempt. */
  readonly failure: FailureCause | undefined;

  constructor(message: string, options?: ErrorOptions & { readonly failure?: FailureCause }) {
    super(message, options);
    this.failure = options?.failure;
  }
}

/** Every try failed in the network or with a server error. The message is that of the last try. */
export class OutageError extends Error {}

/** The store refused the signed URL, which may have expired. The grid issues a new one on request. */
export class AddressError extends TransferError {}

/** The temporary credentials that signed the URL have ended. A new URL works once the coordinator has renewed them. */
export class ExpiredCredentialsError extends AddressError {}

/** The store lacks the object of a download, or the requested part of it. */
export class MissingObjectError extends TransferError {}

/** The uploaded bytes arrived with another hash. */
export class MismatchError extends TransferError {}

const STALL_MS = 10_000;
/** The consecutive failures without progress that end a transfer: enough for a coordinator to restart. */
const TRIES = 8;
const MAX_REDIRECTS = 5;
const BACKOFF = { minMs: 200, maxMs: 5_000, jitter: 0.5 };

/** Retries after network and server errors, so that a brief outage wastes no work. It gives up with a TransferError or an OutageError. */
export function retryPolicy(transfer: Transfer): RetryPolicy {
  return {
    ...transfer,
    stallMs: STALL_MS,
    stallMessage: (ms) => `nothing moved for ${ms} ms`,
    async recover(error, failures) {
      if (error instanceof TransferError) throw error;
      if (failures === TRIES) throw new OutageError(messageOf(error), { cause: error });
      await pause(transfer, backoffMs(failures, BACKOFF, transfer.random));
    },
  };
}

/** For `catch`: a request that got no response. */
export function rethrowAsFailedFetch(signal: AbortSignal): (cause: unknown) => never {
  return (cause) => {
    signal.throwIfAborted();
    throw new Error('fetch failed', { cause });
  };
}

/** The coordinator may redirect to S3, and S3 to another of its hosts. */
async function fetchSigned({ method, url, headers }: SignedRequest, gridUrl: string, signal: AbortSignal): Promise<Reply> {
  let target = new URL(url, gridUrl);
  for (let redirects = 0; ; redirects++) {
    const own = redirects === 0 && url.startsWith('/') && { [FOLLOWS_REDIRECTS]: '1' };
    const response = await nodeRequest(target, { method, headers: { ...headers, ...own }, signal }).catch(rethrowAsFailedFetch(signal));
    const location = response.status >= 300 && response.status < 400 ? response.headers.get('location') : null;
    if (location === null || redirects === MAX_REDIRECTS) return response;
    await response.text();
    target = new URL(location, target);
  }
}

/** Downloads a span of a stored object; see `download`. `what` names the object in errors. */
export function storedBytes(
  { method, url, headers }: SignedRequest,
  span: Span,
  what: string,
  transfer: Transfer,
): AsyncGenerator<Uint8Array> {
  async function request(range: string, signal: AbortSignal, from: number, more: Readonly<Record<string, string>>): Promise<Reply> {
    const response = await fetchSigned({ method, url, headers: { ...headers, ...more, range } }, transfer.gridUrl, signal);
    if (response.status !== 416 || from === span.start) await expectOk(response, what, 'download');
    return response;
  }
  let { start } = span;
  return interruptible(transfer, 'download', async function* (signal) {
    const own = { ...transfer, signal };
    const link = url.startsWith('/') ? own.pace?.bulk.linkFor(own.pace, 'download') : undefined;
    for await (const piece of throttled(own, 'download', download(retryPolicy(own), request, { ...span, start }, link))) {
      start += piece.length;
      yield piece;
    }
  });
}

/** Throws for a failed response: a plain Error if it is worth retrying, and otherwise a TransferError. */
export async function expectOk(response: Reply, what: string, direction: 'download' | 'upload' = 'upload'): Promise<void> {
  if (response.ok) return;
  const body = response.status === 400 || response.status === 413 ? await response.text() : '';
  if (body === '') await response.body?.cancel().catch(() => {});
  const message = `${what}: the store answered ${response.status}`;
  if (response.status >= 500 || response.status === 429) throw new Error(message);
  const options = { failure: { code: 'transfer' } } as const;
  if (response.status === 413 && !body.includes('"TOO_LARGE"')) {
    throw new TransferError(`${message}; ${bodyLimitText('the store')}: ${BODY_LIMIT_FIX}`, options);
  }
  if (/<Code>(?:ExpiredToken|TokenRefreshRequired)</.test(body)) throw new ExpiredCredentialsError(message, options);
  if (direction === 'download' && [404, 416].includes(response.status)) throw new MissingObjectError(message, options);
  if (response.status === 422) throw new MismatchError(message, options);
  // Garage reports an expired address with 400, other stores with 403.
  const isAddress = response.status === 403 || body.includes('Date is too old');
  throw new (isAddress ? AddressError : TransferError)(message, options);
}
