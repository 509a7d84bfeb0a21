import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { type AddressInfo, connect as connectTcp, createServer } from 'node:net';
import path from 'node:path';
import { buffer } from 'node:stream/consumers';

import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';

import { createGridClient } from '#sdk/client/grid-client.ts';
import { publishPorts } from '#sdk/client/publish/publish-ports.ts';
import type { JobDefinition } from '#sdk/index.ts';
import { endWithoutLeak } from '#tests/faults/grid-under-test.ts';
import { startWaitingJob } from '#tests/support/entered-jobs.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { ordinaryUser } from '#tests/support/ordinary-user.ts';
import { portServers } from '#tests/support/port-servers.ts';
import { type Postgres15, startPostgres15 } from '#tests/support/postgres-15.ts';
import { CORPGRID } from '#tests/support/run-corpgrid.ts';
import { seededBytes } from '#tests/support/seeded-bytes.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

const ECHO = 8_100;
let grid: Grid;
let database: Postgres15;
let ann: Awaited<ReturnType<typeof person>>;
let endAgent: () => Promise<void>;

const dial = (port = 0) => connectTcp({ host: '127.0.0.1', port, allowHalfOpen: true });
const ask = async (port: number | undefined, text: string) => String(await buffer(dial(port).end(text)));

async function person(name: string, tenant = 'lab', role = 'submitter') {
  const { id, key } = (await grid.client.post('/api/keys', { name, tenant, role })) as { id: string; key: string };
  return { id, key, client: createGridClient({ url: grid.url, key }) };
}

async function server(key = ann.key, more: Partial<JobDefinition> = {}) {
  const job = await startWaitingJob(grid.url, key, { run: portServers(ECHO), ...more });
  onTestFinished(() =>
    grid.client.post(`/api/jobs/${job.id}/cancel`, {}).then(
      () => {},
      () => {},
    ),
  );
  return job;
}

beforeAll(async () => {
  database = await startPostgres15();
  grid = await startGrid({ environment: { DATABASE_URL: database.url } });
  const user = ordinaryUser();
  const { token } = (await grid.client.post('/api/tokens', { name: 'desk' })) as { token: string };
  const options = [
    '--dedicated',
    '--allow-host',
    'localhost:*',
    '--url',
    grid.url,
    '--name',
    'desk',
    '--state',
    path.join(user.home, 'state'),
  ];
  const agent = user.start([process.execPath, CORPGRID, 'agent', ...options], { env: { CORPGRID_TOKEN: token } });
  for (const stream of [agent.stdout, agent.stderr]) stream?.resume();
  endAgent = async () => {
    agent.kill();
    await once(agent, 'close');
    user.remove();
  };
  for (const tenant of ['lab', 'other']) await grid.client.setTenant(tenant, {});
  ann = await person('ann');
});
afterAll(async () => {
  await endAgent();
  try {
    await endWithoutLeak(grid);
  } finally {
    await database.end();
  }
});

it('`exec --publish` carries many connections beside a stopped reader, marks the result, and ends with the shard', async () => {
  const job = await server();
  const env = { ...process.env, CORPGRID_CREDENTIALS: 'none', CORPGRID_URL: grid.url, CORPGRID_KEY: ann.key };
  const cli = spawn(process.execPath, [CORPGRID, 'exec', job.id, '--json', '--publish', `0:${ECHO}`, '--publish', `0:${ECHO + 1}`], {
    env,
  });
  onTestFinished(() => void cli.kill());
  const { ports } = JSON.parse(String((await once(cli.stdout, 'data'))[0])) as { ports: { local: number }[] };
  const stopped = dial(ports[1]?.local);
  const sent = Array.from({ length: 40 }, (_, n) => seededBytes(n * 20_000, n * 20_000));
  const same = await Promise.all(sent.map(async (bytes) => (await buffer(dial(ports[0]?.local).end(bytes))).equals(bytes)));
  expect(same).not.toContain(false);
  stopped.destroy();
  expect(await ask(ports[0]?.local, 'exit')).toBe('exit');
  expect(await once(cli, 'exit')).toEqual([0, null]);
  expect(JSON.stringify(await grid.client.job(job.id))).toContain('entered');
  expect(JSON.stringify(await grid.client.get('/api/events'))).toContain(`${ECHO},${ECHO + 1}`);
});

it('admits only the owner and admins, and only the session’s own key to its tunnel', async () => {
  const job = await server();
  const others = [await person('bob'), await person('ann', 'other'), await person('vic', 'lab', 'viewer')];
  const start = ({ client }: Pick<Grid, 'client'>) => client.startPublish(job.id, { ports: [ECHO] });
  const codes = await Promise.all(
    [...others, grid].map((each) =>
      start(each).then(
        () => 'ok',
        ({ code }) => code,
      ),
    ),
  );
  expect(codes).toEqual(['FORBIDDEN', 'NOT_FOUND', 'FORBIDDEN', 'ok']);
  const { session } = await start(ann);
  for (const { client } of [...others, grid, { client: createGridClient({ url: grid.url, key: 'cg_unknown' }) }])
    await expect(once(await client.openSocket(`/api/tunnels/${session}`, {}), 'open')).rejects.toThrow(/40[14]/);
  await grid.client.setTenant('lab', { forbidExec: true });
  await expect(job.publish([{ port: ECHO }])).rejects.toMatchObject({ code: 'FORBIDDEN' });
  await grid.client.setTenant('lab', { forbidExec: false });
});

it('a revoked key loses its connections', async () => {
  const cyd = await person('cyd');
  const { ports, ended } = await (await server(cyd.key)).publish([{ port: ECHO, local: 0 }]);
  const socket = dial(ports[0]?.local);
  socket.write('before');
  await once(socket, 'data');
  const outcomes = Promise.allSettled([buffer(socket), ended]);
  await grid.client.post(`/api/keys/${cyd.id}/revoke`, {});
  expect(await outcomes).toMatchObject([{ reason: { code: 'ECONNRESET' } }, { reason: { code: 'UNAUTHENTICATED' } }]);
});

it('reaches neither a port of the machine nor the job’s way to its hosts', async () => {
  let reached = 0;
  const outside = createServer((socket) => socket.end(String((reached += 1)))).listen(0, '127.0.0.1');
  await once(outside, 'listening');
  onTestFinished(() => void outside.close());
  const { port } = outside.address() as AddressInfo;
  const problems: string[] = [];
  const plain = await server();
  const published = await plain.publish([{ port, local: 0 }], { onProblem: (text) => problems.push(text) });
  await expect(ask(published.ports[0]?.local, 'anyone?')).rejects.toThrow(/ECONNRESET|EPIPE/);
  await published.close();
  await plain.cancel();
  expect([reached, problems]).toEqual([0, [expect.stringContaining(`nothing listens on port ${port}`)]]);

  await grid.client.setTenant('lab', { allowHosts: [`localhost:${port}`] });
  const connected = await server(ann.key, { network: { allow: [`localhost:${port}`] } });
  for (const each of [port, 3_128]) await expect(connected.publish([{ port: each, local: 0 }])).rejects.toThrow('own network access');
});

it('continues after a restart of the coordinator, and works through another one', async () => {
  const job = await server();
  let tunnels = 0;
  const published = await job.publish([{ port: ECHO, local: 0 }], { onConnected: () => (tunnels += 1) });
  await grid.coordinator.kill();
  await grid.restartCoordinator();
  await waitUntil('the tunnel is back', () => tunnels > 1);
  expect(await ask(published.ports[0]?.local, 'again')).toBe('again');
  await published.close();

  const second = await grid.joinCoordinator();
  const through = await publishPorts(createGridClient({ url: second.url, key: ann.key }), job.id, [{ port: ECHO, local: 0 }]);
  expect((await ask(through.ports[0]?.local, 'x'.repeat(5e6))).length).toBe(5e6);
  await through.close();
  await second.stop();
});
