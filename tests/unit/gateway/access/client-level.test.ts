import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { json as readJson } from 'node:stream/consumers';

import { io } from 'socket.io-client';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { WebSocket } from 'ws';

import type { ProblemJson } from '#contract/api/live.ts';
import { LEVEL, LEVEL_HEADER } from '#contract/level.ts';
import { describedRoutes } from '#gateway/openapi/document.ts';
import { createGridClient } from '#sdk/client/grid-client.ts';
import { problemOf } from '#sdk/client/problem.ts';
import { type GridInTime, startGridInTime } from '#tests/support/grid-in-time.ts';
import { json, scriptedHttp } from '#tests/support/scripted-http.ts';

let grid: GridInTime;
beforeAll(async () => {
  grid = await startGridInTime();
});
afterAll(() => grid.end());

const stating = (level: number | undefined): Record<string, string> => (level === undefined ? {} : { [LEVEL_HEADER]: String(level) });

/** The routes, as the manual names them, that do not answer CLIENT_OUTDATED. */
async function routesOpenTo(level: number | undefined): Promise<string[]> {
  const open: string[] = [];
  for (const { method, path } of describedRoutes()) {
    const response = await fetch(`${grid.url}${path.replaceAll(/\{\w+\}/g, 'x')}`, { method, headers: stating(level) });
    if (!(await response.text()).includes('"CLIENT_OUTDATED"')) open.push(`${method} ${path}`);
  }
  return open;
}

async function adviceFor(program: string, more: Record<string, string> = {}, level = LEVEL - 1): Promise<string> {
  const headers = { ...stating(level), authorization: `Bearer ${grid.key}`, 'user-agent': program, ...more };
  const error = await problemOf(await fetch(`${grid.url}/v1/models`, { headers }), grid.url);
  expect(error).toMatchObject({ code: 'CLIENT_OUTDATED', status: 400 });
  return error.message;
}

it('a request without a level can use exactly the routes of the manual and of the OpenAPI document', async () => {
  const open = await routesOpenTo(undefined);
  const manual = readFileSync('docs/reference/routes.md', 'utf8');
  expect(Array.from(manual.matchAll(/^\| `(.+?)`/gm), ([, route]) => route)).toEqual(open);
  const { paths } = (await (await fetch(`${grid.url}/api/openapi.json`)).json()) as { paths: Record<string, object> };
  const described = Object.entries(paths).flatMap(([path, item]) => Object.keys(item).map((method) => `${method.toUpperCase()} ${path}`));
  expect(described.toSorted()).toEqual(open.toSorted());
  // Programs rely on each route that a release has documented, so only new routes may be added here.
  expect((await routesOpenTo(LEVEL)).filter((route) => !open.includes(route))).toEqual([
    'POST /api/jobs/{id}/publish',
    'GET /api/schedules/{name}/job',
    'GET /api/schedules/{name}/input',
    'GET /api/deployments/{name}/options',
  ]);
});

it.each([LEVEL - 1, LEVEL + 1])('a client of level %i can use only the routes without a key, update itself and log out', async (level) => {
  // This grid serves no objects itself, and allows no other origins.
  const keyless = describedRoutes().flatMap(({ method, path, roles }) =>
    roles === null && !path.endsWith('{path}') ? [`${method} ${path}`] : [],
  );
  const expected = [...keyless, 'GET /api/cli', 'GET /api/cli/files/{name}', 'POST /api/sign-out'];
  expect((await routesOpenTo(level)).toSorted()).toEqual(expected.toSorted());
});

it('tells each client how to update itself', async () => {
  expect(await adviceFor('Mozilla/5.0')).toMatch(/^this client is older.*reload this page$/);
  expect(await adviceFor('Mozilla/5.0', {}, LEVEL + 1)).toMatch(/^the coordinator .* is older than this client/);
  expect(await adviceFor('corpgrid-sdk (linux)')).toContain('npm install ./corpgrid-');
  expect(await adviceFor('corpgrid-python/1')).toContain(`pip install --force-reinstall ${grid.url}/python/corpgrid-`);
  expect(await adviceFor('corpgrid-python/1', { 'x-forwarded-for': '127.0.0.1' })).toContain(grid.url.replace('http', 'https'));
  expect(await adviceFor('corpgrid-cli (win32)')).toContain('PowerShell: & {');
});

it('the line for the CLI never has the key, and has a download token only for a valid key', async () => {
  const advice = await adviceFor('corpgrid-cli (linux)');
  expect(advice).toMatch(/: sh -c '.*' login --url \S+ --grid-key \w+ --code cgd_\w+$/);
  expect(advice).not.toContain(grid.key);
  expect(await adviceFor('corpgrid-cli (linux)', { authorization: 'Bearer cg_wrong' })).not.toContain('cgd_');
});

it.each([
  [undefined, 'connected'],
  [LEVEL, 'connected'],
  [LEVEL + 1, 'CLIENT_OUTDATED'],
])('socket.io with the level %s: %s', async (level, expected) => {
  const socket = io(grid.url, { auth: { key: grid.key, level }, transports: ['websocket'], reconnection: false, forceNew: true });
  onTestFinished(() => void socket.close());
  const outcome = await new Promise((resolve) => {
    socket.on('connect', () => resolve('connected'));
    socket.on('connect_error', (error) => resolve((error as { data?: ProblemJson }).data?.code));
  });
  expect(outcome).toBe(expected);
});

it.each([undefined, LEVEL + 1])('a tunnel is refused with the level %s', async (level) => {
  const ws = new WebSocket(`${grid.url.replace('http', 'ws')}/api/tunnels/x`, { headers: stating(level) });
  const [, response] = (await once(ws, 'unexpected-response')) as [unknown, IncomingMessage];
  expect(await readJson(response)).toMatchObject({ code: 'CLIENT_OUTDATED' });
});

it('a client refuses a coordinator that states no level', async () => {
  const { headers } = await fetch(`${grid.url}/healthz`, { method: 'HEAD' });
  const others = Object.fromEntries(['x-request-id', 'content-security-policy'].map((name) => [name, headers.get(name) ?? '']));
  const { url, calls } = await scriptedHttp({ '/api/whoami': json({}, 200, others) });
  await expect(createGridClient({ url, key: grid.key, program: 'cli' }).whoami()).rejects.toMatchObject({ code: 'CLIENT_OUTDATED' });
  expect(calls).toHaveLength(1);
  const accepting = await scriptedHttp({ '/api/jobs': json({ id: 'submitted' }, 200, others) });
  const client = createGridClient({ url: accepting.url, key: grid.key, program: 'cli' });
  expect(await client.post('/api/jobs', {})).toEqual({ id: 'submitted' });
  await expect(client.post('/api/jobs', {})).rejects.toMatchObject({ code: 'CLIENT_OUTDATED' });
  expect(accepting.calls).toHaveLength(1);
  expect(await createGridClient({ url: grid.url, key: grid.key, program: 'cli' }).whoami()).toMatchObject({ role: 'submitter' });
});
