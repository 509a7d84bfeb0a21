import fastify from 'fastify';
import { expect, it, onTestFinished } from 'vitest';

import { STANDBY_HEADER } from '#contract/api/words/coordinator-words.ts';
import type { GatewayArgs } from '#gateway/context.ts';
import { parseTrustedProxies } from '#gateway/http/client-address.ts';
import { coordinatorRoutes } from '#gateway/rest/coordinator-routes.ts';

const FORWARDED = { headers: { 'x-forwarded-for': '192.0.2.1' } };

async function standbyTrusting(proxies: string): Promise<string> {
  const app = fastify();
  onTestFinished(() => app.close());
  const args = { cluster: { standby: 'on standby', contact: { note() {} } }, trustedProxies: parseTrustedProxies(proxies, 'proxies') };
  coordinatorRoutes(app, () => {}, args as unknown as GatewayArgs);
  app.get('/readyz', () => 'answered');
  return app.listen({ host: '127.0.0.1', port: 0 });
}

it('a standby breaks the connection of an API request from a trusted proxy, so that nginx avoids it', async () => {
  const url = await standbyTrusting('127.0.0.1');
  await expect(fetch(`${url}/api/jobs`, FORWARDED)).rejects.toThrow('fetch failed');
  expect((await fetch(`${url}/api/jobs`, { ...FORWARDED, method: 'POST' })).headers.has(STANDBY_HEADER)).toBe(true);
  expect(await (await fetch(`${url}/readyz`, FORWARDED)).text()).toBe('answered');
  expect((await fetch(`${url}/api/jobs`)).headers.has(STANDBY_HEADER), 'a client on the proxy’s machine').toBe(true);
});

it('a standby answers a proxy that is not trusted', async () => {
  const url = await standbyTrusting('10.0.0.2');
  expect((await fetch(`${url}/api/jobs`, FORWARDED)).headers.has(STANDBY_HEADER)).toBe(true);
});
