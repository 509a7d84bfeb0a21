import { backoffMs } from '#runtime/actor/backoff.ts';
import { GridError } from '#runtime/errors.ts';
import { pause, type RetryPolicy } from '#runtime/net/resumable.ts';

import type { Hub } from './model-source.ts';

/** What the HTTP requests of one pull share. */
export interface HttpSession extends Pick<RetryPolicy, 'signal' | 'after'> {
  /** The hub's token is sent to its origin only. */
  readonly hub?: Hub;
  readonly random: () => number;
  /** Called with the length of a wait for a rate limit, and with null when the wait is over. */
  readonly onRateLimit?: (ms: number | null) => void;
}

const MAX_TRIES = 6;
const BACKOFF = { minMs: 500, maxMs: 30_000, jitter: 0.5 };
const STALL_MS = 30_000;
const MAX_REDIRECTS = 5;
/** Hugging Face counts requests in windows of five minutes. A server that announces a much longer wait fails the pull. */
const MAX_RATE_LIMIT_MS = 15 * 60_000;
const SET_TOKEN = 'restart the coordinator with HF_TOKEN set to a read token of an account that has access';

/** A response that is worth retrying after the time that the server announced. */
class RateLimited extends Error {
  readonly waitMs: number;

  constructor(status: number, waitMs: number) {
    super(`the server answered ${status} and asked to wait ${waitMs / 1000} s`);
    this.waitMs = waitMs;
  }
}

/** Gives up at a GridError, and with MODEL_FAILED after six failures in a row without progress. */
export function retryPolicy(session: HttpSession): RetryPolicy {
  async function recover(error: unknown, failures: number): Promise<void> {
    if (error instanceof GridError) throw error;
    const limit = error instanceof RateLimited ? error.waitMs : null;
    if (failures === MAX_TRIES || (limit ?? 0) > MAX_RATE_LIMIT_MS) {
      const tries = failures === MAX_TRIES ? ` ${MAX_TRIES} times without progress` : '';
      throw new GridError('MODEL_FAILED', `the download failed${tries}: ${reasonOf(error)}`, {
        fix: 'pull it again later: the download resumes where it stopped',
        cause: error,
      });
    }
    // The announced time is rounded to seconds.
    const waitMs = limit === null ? backoffMs(failures, BACKOFF, session.random) : limit + 1000;
    if (limit !== null) session.onRateLimit?.(waitMs);
    await pause(session, waitMs);
    if (limit !== null) session.onRateLimit?.(null);
  }
  return { ...session, stallMs: STALL_MS, stallMessage: (ms) => `nothing was received for ${ms} ms`, recover };
}

/**
 * Sends a GET request and follows redirects itself: the hub names a file's SHA-256 in the redirect, and its token must not follow
 * a redirect to another origin, such as its CDN.
 *
 * @returns a response with status 200 or 206
 * @throws GridError MODEL_FAILED for a final refusal; another error for what is worth retrying
 */
export async function get(
  { hub }: HttpSession,
  url: string,
  headers: Readonly<Record<string, string>>,
  signal: AbortSignal,
): Promise<{ response: Response; url: string; sha256: string | undefined }> {
  let at = new URL(url);
  let sha256: string | undefined;
  let isHub = true;
  for (let hop = 0; hop <= MAX_REDIRECTS; hop++) {
    isHub &&= hub !== undefined && at.origin === URL.parse(hub.url)?.origin;
    const token = isHub ? hub?.token : undefined;
    const { host } = at;
    const init = { headers: { ...headers, ...authorization(token) }, redirect: 'manual', signal } as const;
    const response = await fetch(at, init).catch((error: unknown) => {
      throw signal.aborted ? error : new Error(`the coordinator cannot reach ${host}: ${reasonOf(error)}`);
    });
    sha256 ??= /^"?([0-9a-f]{64})"?$/.exec(response.headers.get('x-linked-etag') ?? '')?.[1];
    if (response.status === 200 || response.status === 206) return { response, url: at.href, sha256 };
    await response.body?.cancel();
    const location = response.headers.get('location');
    if (response.status < 300 || response.status >= 400 || location === null) {
      const known = retryableError(response) ?? (isHub ? hubRefusal(response, token !== undefined) : null);
      throw known ?? refusal(response.status, host, new URL(url).host);
    }
    at = new URL(location, at);
    if (!/^https?:$/.test(at.protocol)) throw new GridError('MODEL_FAILED', 'the server redirects to a URL that is not http(s)');
  }
  throw new GridError('MODEL_FAILED', `the server redirects more than ${MAX_REDIRECTS} times`);
}

function authorization(token: string | undefined): { authorization?: string } {
  if (token === undefined) return {};
  // `fetch` would quote an invalid header value in its error.
  if (/^[!-~]+$/.test(token)) return { authorization: `Bearer ${token}` };
  throw new GridError('BAD_CONFIGURATION', 'the coordinator’s HF_TOKEN contains spaces or non-ASCII characters', { fix: SET_TOKEN });
}

function retryableError({ status, headers }: Response): Error | null {
  if (status !== 429 && status < 500) return null;
  // `RateLimit: "resolvers";r=0;t=55` (https://huggingface.co/docs/hub/rate-limits). It is also sent while requests remain.
  const exhausted = (headers.get('ratelimit') ?? '').split(',').filter((item) => /;\s*r\s*=\s*0\b/.test(item));
  const waits = exhausted.map((item) => Number(/;\s*t\s*=\s*(\d+)/.exec(item)?.[1]));
  const retryAfter = headers.get('retry-after') ?? '';
  waits.push(/^\d+$/.test(retryAfter) ? Number(retryAfter) : (Date.parse(retryAfter) - Date.parse(headers.get('date') ?? '')) / 1000);
  const seconds = Math.max(...waits.filter((wait) => wait >= 0));
  return seconds >= 0 ? new RateLimited(status, seconds * 1000) : new Error(`the server answered ${status}`);
}

/** The hub names the cause in `X-Error-Code`. Without a token, it answers 401 both for a private and for a missing repository. */
function hubRefusal({ status, headers }: Response, hasToken: boolean): GridError | null {
  const code = headers.get('x-error-code');
  const refuse = (why: string, fix: string): GridError =>
    new GridError('MODEL_FAILED', `the hub answered ${status}: ${why}`, { path: 'source', fix });
  if (code === 'GatedRepo') return refuse('the repository is gated', `accept its terms on the hub, and ${SET_TOKEN}`);
  if (code === 'RevisionNotFound') return refuse('the repository has no such revision', 'check the part after @');
  if (code === 'EntryNotFound') return refuse('the repository has no such file', 'check the path, or give hf:OWNER/REPOSITORY[:QUANT]');
  if (status === 401 && hasToken && code !== 'RepoNotFound') return refuse('HF_TOKEN is invalid or has expired', SET_TOKEN);
  if (code === 'RepoNotFound' || status === 401)
    return refuse('the repository does not exist or is private', `check its name; if it is private, ${SET_TOKEN}`);
  return status === 403 && hasToken ? refuse('HF_TOKEN has no access to the repository', SET_TOKEN) : null;
}

/** The error for an HTTP status. A firewall may answer 403 in the name of any host. */
function refusal(status: number, host: string, firstHost: string): GridError {
  const isRedirected = host !== firstHost;
  const byHand = 'download it yourself and give the local file';
  const allow = `check that your firewall or proxy lets the coordinator reach ${host}`;
  const fixes: Readonly<Record<number, string>> = {
    401: `the file is not public; ${byHand}`,
    403: isRedirected ? allow : `${allow}; if the file is not public, ${byHand}`,
  };
  const server = isRedirected ? `${firstHost} redirects to ${host}, which` : host;
  return new GridError('MODEL_FAILED', `${server} answered ${status}`, { path: 'source', fix: fixes[status] ?? 'check the address' });
}

function reasonOf(error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  return error.cause instanceof Error ? `${error.message}: ${error.cause.message}` : error.message;
}
