import { fastify } from 'fastify';
import { expect, it } from 'vitest';

import { allowOrigins } from '#gateway/http/origins.ts';
import { adminRouter } from '#tests/unit/gateway/admin-router.ts';

const OURS = 'https://app.example';

async function ask(allowed: readonly string[], method: 'OPTIONS' | 'GET', origin: string, url = '/v1/models') {
  const app = fastify();
  allowOrigins(app, adminRouter(app), allowed);
  app.get('/v1/models', async () => ({ data: [] }));
  const headers = { origin, 'access-control-request-method': 'POST', 'access-control-request-headers': 'authorization, x-stainless-os' };
  const answer = await app.inject({ method, url, headers });
  await app.close();
  return {
    status: answer.statusCode,
    origin: answer.headers['access-control-allow-origin'],
    exposed: answer.headers['access-control-expose-headers'],
    names: answer.headers['access-control-allow-headers'],
  };
}

it('browsers may call the API from the configured origins only', async () => {
  expect(await ask([OURS], 'OPTIONS', OURS)).toEqual({ status: 204, origin: OURS, exposed: '*', names: 'authorization, x-stainless-os' });
  expect(await ask([OURS], 'GET', OURS)).toMatchObject({ status: 200, origin: OURS, exposed: '*' });
  expect(await ask(['*'], 'GET', 'null')).toMatchObject({ origin: 'null' });
  expect((await ask([OURS], 'GET', 'https://elsewhere.example')).origin).toBeUndefined();
  expect(await ask([], 'OPTIONS', OURS)).toMatchObject({ status: 404, origin: undefined });
});

it('answers the preflight for Ollama’s API, and not for the rest of /api', async () => {
  expect(await ask([OURS], 'OPTIONS', OURS, '/api/chat?a')).toMatchObject({ status: 204, origin: OURS });
  for (const url of ['/api/keys', '/api/chat/a']) expect(await ask([OURS], 'OPTIONS', OURS, url)).toMatchObject({ status: 404 });
});
