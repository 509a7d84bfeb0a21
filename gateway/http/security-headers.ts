import type { FastifyReply, FastifyRequest } from 'fastify';

import { LEVEL, LEVEL_HEADER } from '#contract/level.ts';

import type { ServerTls } from '../context.ts';

/**
 * The web UI has no inline script or style, and loads nothing from other origins. `'self'` includes its WebSocket. It cuts uploads into
 * chunks with WebAssembly.
 */
const UI_POLICY =
  "default-src 'none'; script-src 'self' 'wasm-unsafe-eval'; style-src 'self'; font-src 'self'; img-src 'self' blob:; connect-src 'self'; " +
  "worker-src 'self'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'";

/** For every response that is not a file of the web UI. */
const DATA_POLICY = "default-src 'none'; frame-ancestors 'none'";

export const UI_HEADERS = {
  'content-security-policy': UI_POLICY,
  'x-frame-options': 'DENY',
  'referrer-policy': 'no-referrer',
  'cross-origin-opener-policy': 'same-origin',
  'cross-origin-resource-policy': 'same-origin',
  'permissions-policy': 'camera=(), microphone=(), geolocation=()',
} as const;

/** Adds the headers that every response has. A route may have set a content security policy of its own. */
export function addSecurityHeaders(request: FastifyRequest, reply: FastifyReply, tls: ServerTls | undefined): void {
  void reply.header('x-content-type-options', 'nosniff').header(LEVEL_HEADER, LEVEL);
  // A browser's cache ignores the API key, and outlasts a sign-out.
  if (!reply.hasHeader('cache-control')) void reply.header('cache-control', 'no-store');
  if (!reply.hasHeader('content-security-policy')) void reply.header('content-security-policy', DATA_POLICY);
  // HSTS covers every port of a host, and makes browsers refuse a self-signed certificate without offering an exception.
  if (tls?.isSelfSigned === false && request.port === null) void reply.header('strict-transport-security', 'max-age=31536000');
}
