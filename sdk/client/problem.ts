import { LEVEL_HEADER } from '#contract/level.ts';
import { Refusal } from '#runtime/actor/errors.ts';
import { BODY_LIMIT_FIX, bodyLimitText, ERRORS, type ErrorCode, GridError } from '#runtime/errors.ts';

/** Reads the errors that a grid returns. It uses no schema, because loading zod would take a third of a short command's time. */

/** The OpenAI-compatible API has its own error format and codes. */
const OPENAI_CODES: Readonly<Record<number, ErrorCode>> = {
  401: 'UNAUTHENTICATED',
  404: 'NOT_FOUND',
  429: 'BUSY',
  500: 'INTERNAL',
  503: 'UNREACHABLE',
};

/** The string at a path of properties; undefined if there is anything else. */
export function textAt(value: unknown, ...path: readonly string[]): string | undefined {
  const found = path.reduce(
    (inner, name): unknown => (typeof inner === 'object' && inner !== null ? Reflect.get(inner, name) : undefined),
    value,
  );
  return typeof found === 'string' ? found : undefined;
}

function isCode(code: string): code is ErrorCode {
  return Object.hasOwn(ERRORS, code);
}

/** The error for a problem document of the grid at `url`; null if it is not one. An entity's refusal is its `cause`. */
export function errorOfProblem(problem: unknown, url: string): GridError | null {
  const [code, message, path, fix, refusal] = ['code', 'message', 'path', 'fix', 'refusal'].map((name) => textAt(problem, name));
  if (code === undefined || message === undefined) return null;
  // A user with several grids needs to know which one refused the key.
  const text = code === 'UNAUTHENTICATED' ? `${message} (from the grid at ${url})` : message;
  const cause = refusal !== undefined && { cause: new Refusal(refusal, message) };
  return new GridError(isCode(code) ? code : 'INTERNAL', text, {
    ...cause,
    ...(path !== undefined && { path }),
    ...(fix !== undefined && { fix }),
  });
}

/** Whether a response has the headers of a coordinator, but not its level. That coordinator checks no levels either. */
export function lacksLevel({ headers }: { readonly headers: Pick<Headers, 'get'> }): boolean {
  const isCoordinator = headers.get('x-request-id') !== null && headers.get('content-security-policy')?.startsWith("default-src 'none'");
  return isCoordinator === true && headers.get(LEVEL_HEADER) === null;
}

export function olderCoordinator(url: string): GridError {
  const message = `the coordinator at ${url} is older than this client`;
  const fix = 'ask an admin to upgrade it; until then, install its CLI with a login line, or the npm package of its version';
  return new GridError('CLIENT_OUTDATED', message, { fix });
}

export async function problemOf(response: Pick<Response, 'status' | 'text'>, url: string): Promise<GridError> {
  const body = await response
    .text()
    .then((text): unknown => JSON.parse(text))
    .catch(() => null);
  const known = errorOfProblem(body, url);
  if (known !== null) return known;
  const openAi = textAt(body, 'error', 'message');
  if (openAi !== undefined && textAt(body, 'error', 'code') === 'model_failed') return new GridError('MODEL_FAILED', openAi);
  if (openAi !== undefined) return new GridError(OPENAI_CODES[response.status] ?? 'BAD_REQUEST', openAi);
  if (response.status === 413) return new GridError('TOO_LARGE', bodyLimitText(url), { fix: BODY_LIMIT_FIX });
  return new GridError('UNREACHABLE', `the server at this URL is not a grid (HTTP ${response.status})`, {
    path: '--url',
    fix: 'check the address',
  });
}
