import { execFile, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import path from 'node:path';
import { promisify } from 'node:util';

import { afterAll, beforeAll, describe, expect, it } from 'vitest';

import { endWithoutLeak, untilPresent } from '#tests/faults/grid-under-test.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { ordinaryUser } from '#tests/support/ordinary-user.ts';
import { CORPGRID, type Ended, runCorpgrid } from '#tests/support/run-corpgrid.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

/** Hosts, models, shared folders and secrets on a real grid. `desk` is trusted and runs as an ordinary user; `server` has the models. */

const SECRET = 'correct-horse-7731';
const user = ordinaryUser();
const web = createServer((request, response) => void response.end(request.headers['x-token'] === SECRET ? 'authorized' : 'anonymous'));
let grid: Grid;
let host = '';
let key = '';
let deskLog = '';
let stopDesk = async (): Promise<unknown> => undefined;

beforeAll(async () => {
  await once(web.listen(0, '127.0.0.1'), 'listening');
  host = `127.0.0.1:${(web.address() as AddressInfo).port}`;
  grid = await startGrid({ logLevel: 'debug', environment: { CORPGRID_AUDIT_SHARE: '0' } });
  ({ key } = (await grid.client.post('/api/keys', { name: 'ann', tenant: 'art', role: 'submitter', models: ['tiny'] })) as { key: string });
  const sets = path.join(user.home, 'sets');
  mkdirSync(sets);
  writeFileSync(path.join(sets, 'a.txt'), 'shared\n');
  user.adoptFiles();
  const { token } = (await grid.client.post('/api/tokens', { name: 'desk', trusted: true })) as { token: string };
  const options = ['--name', 'desk', '--state', 'state', '--while-in-use', '--models-disk', '0', '--log', 'debug'];
  const access = ['--allow-host', host, '--share', `sets=${sets}:art`, `closed=${sets}:physics`];
  const desk = user.start([process.execPath, CORPGRID, 'agent', '--url', grid.url, ...options, ...access], {
    env: { CORPGRID_TOKEN: token },
  });
  for (const stream of [desk.stdout, desk.stderr]) stream?.on('data', (chunk: Buffer) => (deskLog += chunk.toString()));
  const ended = once(desk, 'close');
  stopDesk = () => {
    desk.kill('SIGTERM');
    return ended;
  };
  const models = ['tiny', 'unscoped'].map((name) => path.join(grid.folder, `${name}.gguf`));
  for (const [seed, file] of models.entries()) writeTinyLlama(file, { seed, recite: ' one two three four' });
  await grid.startAgent('server', { models, contextSize: 512, dedicated: true, threads: 1, more: ['--allow-host', '*'] });
  await waitUntil('the desk runs', () => deskLog.includes(' runs; ') || desk.exitCode !== null);
  if (desk.exitCode !== null) throw new Error(deskLog);
});

afterAll(async () => {
  await stopDesk();
  web.close();
  await endWithoutLeak(grid);
  user.remove();
});

const environment = (): Record<string, string> => ({ CORPGRID_URL: grid.url, CORPGRID_KEY: key });
const corpgrid = (...args: string[]): Promise<Ended> => runCorpgrid(args, environment());
const RUN = ['run', '--no-workdir', '--memory', '256M'];
const run = (flags: readonly string[], script: string): Promise<Ended> => corpgrid(...RUN, ...flags, '--', 'sh', '-c', script);

function stdoutOf({ code, stdout, stderr }: Ended): string {
  expect(code, stderr).toBe(0);
  return stdout;
}

async function setSecret(name: string): Promise<void> {
  const setting = promisify(execFile)(process.execPath, [CORPGRID, 'secrets', 'set', name], { env: { ...process.env, ...environment() } });
  setting.child.stdin?.end(`${SECRET}\n`);
  await setting;
}

async function idOf(name: string): Promise<string> {
  return ((await grid.client.get('/api/jobs')) as { id: string; name: string }[]).find((job) => job.name === name)?.id ?? '';
}

describe('hosts and secrets', () => {
  it('are refused at submission until the tenant has them', async () => {
    expect((await run(['--allow-host', host], 'true')).stderr).toContain(`corpgrid tenants set art --allow-host '${host}'`);
    expect((await run(['--secret', 'TOKEN'], 'true')).stderr).toContain('corpgrid secrets set TOKEN');
    stdoutOf(await grid.corpgrid('tenants', 'set', 'art', '--allow-host', host));
    await setSecret('TOKEN');
  });

  it('reach the job, and leave the value nowhere else', async () => {
    const out = await temporaryFolder('results');
    const script = `curl -sS -H "x-token: $TOKEN" http://${host}/; echo " \${#TOKEN}"; echo "log $TOKEN" >&2; curl -s http://other.invalid/ >/dev/null`;
    const flags = ['--name', 'both', '--out', out, '--allow-host', host, '--secret', 'TOKEN'];
    expect(stdoutOf(await run(flags, script))).toMatch(/^authorized \d+\n$/);
    const log = stdoutOf(await corpgrid('logs', await idOf('both'), '--stderr'));
    expect(log).toContain('log ***\n');
    expect(log).toContain('corpgrid: the connection to other.invalid:80 was refused: ask for it with --allow-host other.invalid:80');
    stdoutOf(await corpgrid('verify', out, '--grid-key', grid.gridKey));

    const events = JSON.stringify(await grid.client.get('/api/events'));
    expect(events).toContain('PUT /api/secrets/:name');
    expect([events, grid.coordinator.output(), deskLog].filter((text) => text.includes(SECRET))).toEqual([]);
    // The database's files, the objects, both agents' state folders and the receipts.
    expect(spawnSync('grep', ['-rlsF', SECRET, grid.folder, user.home, out], { encoding: 'utf8' }).stdout).toBe('');
  });

  it('do not reach a machine’s loopback through its owner’s wildcard', async () => {
    const { device } = grid.agents[0] ?? {};
    const others = (await grid.client.devices()).map(({ id }) => id).filter((id) => id !== device);
    const folder = await temporaryFolder('job');
    const job = {
      version: 1,
      name: 'wild',
      run: `curl -s http://${host}/`,
      network: { allow: [host] },
      constraints: { excludeDevices: others },
    };
    writeFileSync(path.join(folder, 'job.json'), JSON.stringify({ ...job, workdir: false, limits: { memoryMiB: 256 } }));
    stdoutOf(await corpgrid('submit', path.join(folder, 'job.json')));
    expect(stdoutOf(await corpgrid('logs', await idOf('wild'), '--stderr'))).toContain(
      'an address of this machine or a link-local address',
    );
  });

  it('keep a job with a secret waiting while only an untrusted machine could run it', async () => {
    const excludeDevices = (await grid.client.devices()).map(({ id }) => id).filter((id) => id !== grid.agents[0]?.device);
    const file = path.join(await temporaryFolder('job'), 'job.json');
    const job = { version: 1, name: 'untrusted', run: 'true', secrets: ['TOKEN'], constraints: { excludeDevices } };
    writeFileSync(file, JSON.stringify({ ...job, workdir: false, limits: { memoryMiB: 256 } }));
    stdoutOf(await corpgrid('submit', '--no-wait', file));
    const id = await idOf('untrusted');
    await expect
      .poll(() => grid.client.get(`/api/jobs/${id}/why`))
      .toMatchObject({ reasons: expect.arrayContaining([expect.objectContaining({ reason: 'secrets', devices: 1 })]) });
    await grid.client.control(id, 'cancel');
  });

  it('fail a job when they are withdrawn before its next attempt', async () => {
    await setSecret('BRIEF');
    stdoutOf(await run(['--name', 'brief', '--no-wait', '--secret', 'BRIEF', '--array', '1-100000', '--max-parallel', '1'], 'true'));
    stdoutOf(await corpgrid('secrets', 'delete', 'BRIEF'));
    const route = `/api/jobs/${await idOf('brief')}`;
    await expect
      .poll(() => grid.client.get(route))
      .toMatchObject({ state: 'failed', reasons: [{ reason: expect.stringContaining('has no secret BRIEF') }] });
  });

  it('work in a local run', async () => {
    const args = [
      ...RUN,
      '--local',
      '--allow-host',
      host,
      '--secret',
      'TOKEN',
      '--',
      'sh',
      '-c',
      `curl -sS -H "x-token: $TOKEN" http://${host}/`,
    ];
    expect(stdoutOf(await runCorpgrid(args, { TOKEN: SECRET }))).toBe('authorized');
  });
});

describe('a shared folder', () => {
  it('is read-only, and its jobs follow it', async () => {
    expect(stdoutOf(await run(['--mount', 'sets', '--array', '1-4'], 'ls /data; ! touch /data/sets/b && cat /data/sets/a.txt'))).toBe(
      'sets\nshared\n'.repeat(4),
    );
  });

  it('is closed to other tenants, whose job says why it waits', async () => {
    stdoutOf(await run(['--name', 'closed', '--no-wait', '--mount', 'closed'], 'true'));
    const id = await idOf('closed');
    await expect.poll(() => grid.client.get(`/api/jobs/${id}/why`)).toMatchObject({ reasons: [{ reason: 'mount', devices: 2 }] });
    await grid.client.control(id, 'cancel');
  });
});

describe('the grid’s models', () => {
  it('stream to a job that holds no key, within the submitter’s scopes', async () => {
    // The model writes its fixed text only after a newline.
    const request = { prompt: 'Say\n', temperature: 0, max_tokens: 4, stream: true };
    const ask = (model: string): string =>
      `curl -sN -H 'content-type: application/json' -d '${JSON.stringify({ model, ...request })}' $OPENAI_BASE_URL/completions`;
    const status = "-o /dev/null -w '%{http_code} '";
    const script = `${ask('unscoped')} ${status}; curl -s ${status} $OPENAI_BASE_URL/files; env | grep -c 'cga*_'; ${ask('tiny')}`;
    expect(stdoutOf(await run(['--grid-models', '--mount', 'sets'], script))).toMatch(/^404 403 0\n.*data: .* two.*data: \[DONE\]/s);
  });

  it('label the example’s documents at the tenant’s expense', async () => {
    const example = path.join(import.meta.dirname, '../../examples/labels');
    const args = ['run', '--grid-models', '--memory', '256M', '--each', 'documents/*.txt', '--', 'python3', 'label.py', '{file}'];
    // A job with a network is not repaired, so it would fail for lack of a Python in the home folder.
    const lines = stdoutOf(await runCorpgrid(args, { ...environment(), PATH: '/usr/bin:/bin' }, example))
      .trim()
      .split('\n');
    const label = expect.stringMatching(/^(invoice|complaint|meeting notes|other)$/);
    expect(lines.map((line) => JSON.parse(line))).toEqual(
      ['chairs', 'printer', 'weekly'].map((name) => ({ file: `documents/${name}.txt`, label, model: 'tiny' })),
    );
    expect(await grid.client.get('/api/usage?from=0&to=9000000000000')).toMatchObject([
      { tenant: 'art', keyName: 'ann', model: 'tiny', requests: 4 },
    ]);
  });

  it('are recorded, so that the cache reuses an answer only while its model is the same', async () => {
    const script = 'curl -sf -o /dev/null $OPENAI_BASE_URL/models/tiny && cat /proc/sys/kernel/random/uuid';
    const answer = async () => stdoutOf(await run(['--grid-models', '--cache'], script));
    const first = await answer();
    expect(await answer()).toBe(first);
    await grid.client.configureModel('tiny', { system: 'Be brief.' });
    expect(await answer()).not.toBe(first);
  });
});

it('a deployment in a pool calls an allowed host with a secret, from its default environment', { timeout: 600_000 }, async () => {
  const file = path.join(grid.folder, 'callers.mjs');
  writeFileSync(
    file,
    `import { ask, defineActor, protocol } from 'corpgrid/actors';
    const call = async () => (await fetch('http://${host}', { headers: { 'x-token': process.env.DESK_TOKEN } })).text();
    // An entity that saves nothing is not stored, and therefore not listed.
    const start = (_, entity) => ({ call: () => entity.save('called').then(call) });
    export const callers = defineActor({ protocol: protocol('caller', { call: ask() }), start });`,
  );
  await setSecret('DESK_TOKEN');
  stdoutOf(await grid.corpgrid('tenants', 'set', 'art', '--allow-host', host));
  await grid.client.createPool({ name: 'studio', tenants: ['art'] });
  const { device } = await grid.startAgent('builder', { dedicated: true, more: ['--allow-host', host] });
  await untilPresent(grid, [device]);
  await grid.client.changeDevice(device, { pools: ['studio'], trusted: true });
  stdoutOf(await grid.corpgrid('builders', 'add', device));
  stdoutOf(await corpgrid('deploy', file, '--name', 'calls', '--pool', 'studio', '--allow-host', host, '--secret', 'DESK_TOKEN'));
  expect(stdoutOf(await corpgrid('deployments', 'call', 'calls', 'caller', 'one', 'call'))).toContain('authorized');
  expect(stdoutOf(await corpgrid('deployments', 'entities', 'calls'))).toContain('builder');
});
