import type { FastifyRequest } from 'fastify';

import type { Clock } from '#runtime/actor/host.ts';

const REMEMBERED_MS = 10 * 60_000;
const MAX_REMEMBERED = 1_000;

/**
 * Returns a function that runs a handler once for each API key, `Idempotency-Key`, URL and body, so that a client can repeat a request whose
 * response was lost. A failed request runs again. Responses are kept only in memory, because some contain secrets.
 */
export function handlingOnce(clock: Clock): (request: FastifyRequest, keyId: string, handle: () => unknown) => unknown {
  const remembered = new Map<string, { readonly until: number; readonly response: Promise<unknown> }>();
  return ({ headers, url, body }, keyId, handle) => {
    if (headers['idempotency-key'] === undefined) return handle();
    for (const [id, { until }] of remembered) if (until <= clock.now() || remembered.size > MAX_REMEMBERED) remembered.delete(id);
    const id = JSON.stringify([keyId, headers['idempotency-key'], url, body]);
    const earlier = remembered.get(id);
    if (earlier !== undefined) return earlier.response;
    const response = Promise.try(handle);
    remembered.set(id, { until: clock.now() + REMEMBERED_MS, response });
    response.catch(() => remembered.delete(id));
    return response;
  };
}
