import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { afterAll, beforeAll, expect, it } from 'vitest';

import { runningUrl } from '#runtime/database/embedded/running-url.ts';
import { connectSql } from '#runtime/database/sql-client.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { createUrlSigner, restrictTo } from '#runtime/objects/signed-url.ts';
import { type Client, connect } from '#sdk/index.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { type AgentProcess, type Grid, startGrid } from '#tests/support/grid.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

/** `inside` is in the pool `finance`, to which the tenant `finance` is bound. `outside` only calls its site `finance`. */

const CANARY = 'salary-canary-58213';
const SLOW = { timeout: 180_000 };
let grid: Grid;
let finance: Client;
let key = '';
let inside: AgentProcess;
let outside: AgentProcess;

async function cli(...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await grid.corpgrid(...args);
  expect(code, stderr).toBe(0);
  return stdout;
}

/** The files in the agents' folders that contain the canary. */
function filesWithCanary(agent: string): string[] {
  const folders = readdirSync(grid.folder, { recursive: true, withFileTypes: true });
  const files = folders.filter((entry) => entry.isFile()).map((entry) => path.join(entry.parentPath, entry.name));
  return files.filter((file) => path.relative(grid.folder, file).includes(agent) && readFileSync(file).includes(CANARY));
}

async function chat(apiKey: string, model = 'tiny'): Promise<Response> {
  const body = JSON.stringify({ model, prompt: CANARY, max_tokens: 2 });
  return fetch(`${grid.url}/v1/completions`, {
    method: 'POST',
    headers: { authorization: `Bearer ${apiKey}`, 'content-type': 'application/json' },
    body,
  });
}

beforeAll(async () => {
  grid = await startGrid();
  ({ key } = await grid.client.createKey({ name: 'ann', tenant: 'finance', role: 'submitter' }));
  finance = await connect({ url: grid.url, key });
  await cli('pools', 'create', 'finance', '--tenants', 'finance');
  await cli('tenants', 'set', 'finance', '--pools', 'finance');
  const { token } = JSON.parse(await cli('tokens', 'create', '--pool', 'finance', '--json')) as { token: string };
  const [model, both] = [path.join(grid.folder, 'tiny.gguf'), path.join(grid.folder, 'both.gguf')];
  writeTinyLlama(model);
  writeTinyLlama(both, { seed: 2 });
  inside = await grid.startAgent('inside', { models: [both], threads: 1, more: ['--token', token] });
  outside = await grid.startAgent('outside', { models: [model, both], threads: 1, more: ['--site', 'finance'] });
  mkdirSync(path.join(grid.folder, 'work'));
  writeFileSync(path.join(grid.folder, 'work', 'payroll.csv'), CANARY);
}, 180_000);
afterAll(() => grid.end());

it('keeps a tenant’s files and prompts from a machine outside its pool, whatever site that names', SLOW, async () => {
  const cwd = path.join(grid.folder, 'work');
  const job = await finance.run(
    { run: ['cat', 'payroll.csv'], shards: { count: 6 }, constraints: { power: 'any', owner: 'any' } },
    { cwd },
  );
  for (const result of await job.results()) expect(await result.text()).toBe(CANARY);

  const bySite = await finance.run({ run: ['cat', 'payroll.csv'], constraints: { sites: ['finance'] } }, { cwd });
  await waitUntil('the job to be explained', async () => (await grid.client.why(bySite.id)).reasons.length === 2);
  expect(await cli('jobs', bySite.id, '--why')).toMatch(/(is|are) outside the pool finance/);

  const refused = await chat(key);
  expect([refused.status, await refused.text()]).toEqual([503, expect.stringContaining('in the pool finance')]);
  expect(filesWithCanary('inside')).not.toEqual([]);
  expect(filesWithCanary('outside')).toEqual([]);
  expect(outside.output()).not.toContain(CANARY);
  await grid.client.control(bySite.id, 'cancel');
});

it('serves a tenant’s prompts and a job’s own calls of models only in their pools', SLOW, async () => {
  const loadedOn = async (name: string) =>
    (await grid.client.models()).flatMap((model) =>
      model.name === name ? model.replicas.flatMap(({ device, state }) => (state === 'offered' ? [] : device)) : [],
    );
  for (const response of await Promise.all([1, 2, 3].map(() => chat(key, 'both')))) expect(response.status).toBe(200);
  expect(await loadedOn('both')).toEqual([inside.device]);

  // The tenant `lab` is not bound, so only the job's own pool keeps its call from the machine that has the model `tiny`.
  expect((await grid.corpgrid('pools', 'set', 'finance', '--tenants', 'finance,lbs')).stderr).toContain('there is no tenant lbs');
  await cli('tenants', 'set', 'lab', '--create');
  await cli('pools', 'set', 'finance', '--tenants', 'finance,lab');
  const { key: labKey } = await grid.client.createKey({ name: 'bob', tenant: 'lab', role: 'submitter' });
  const lab = await connect({ url: grid.url, key: labKey });
  const call = (model: string): string =>
    `curl -s -o /dev/null -w '%{http_code} ' -H 'content-type: application/json' -d '${JSON.stringify({ model, prompt: CANARY, max_tokens: 2 })}' $OPENAI_BASE_URL/completions`;
  const constraints = { power: 'any', owner: 'any', pools: ['finance'] } as const;
  const job = await lab.run({
    run: ['sh', '-c', `${call('both')}; ${call('tiny')}`],
    workdir: false,
    network: { grid: true },
    constraints,
  });
  expect(await Promise.all((await job.results()).map((result) => result.text()))).toEqual(['200 503 ']);
  expect([await loadedOn('both'), await loadedOn('tiny'), filesWithCanary('outside')]).toEqual([[inside.device], [], []]);
  expect(outside.output()).not.toContain(CANARY);

  expect((await chat(labKey)).status).toBe(200);
  await cli('models', 'set', 'tiny', '--pools', 'finance');
  expect((await chat(labKey)).status).toBe(503);
});

it('builds no environment outside the pool, and passes a job’s pools to the jobs that read its files', SLOW, async () => {
  await cli('builders', 'add', 'outside');
  const job = await finance.run({ run: ['true'], workdir: false, environment: { pip: ['six'] } });
  await waitUntil('the missing builder', async () => (await grid.client.why(job.id)).text.includes('no builder in the pool finance'));
  await grid.client.control(job.id, 'cancel');

  const source = await finance.run({ run: ['touch', 'f'], workdir: false, outputs: ['f'], constraints: { pools: ['finance'] } });
  await cli('pools', 'create', 'other', '--tenants', 'finance');
  await cli('tenants', 'set', 'finance', '--pools', 'finance,other');
  const reader = finance.run({ run: ['true'], workdir: false, from: [source.id], constraints: { pools: ['other'] } });
  await expect(reader).rejects.toMatchObject({ code: 'CONFLICT', path: 'constraints.pools' });
});

it('refuses an object to a device outside the pool, and to one that has left', SLOW, async () => {
  const bytes = Buffer.from(CANARY);
  const ref = { sha256: sha256Hex(bytes), size: bytes.length };
  await grid.client.upload(ref, { bytes });
  // The second request moves the upload into the store.
  expect(await grid.client.upload(ref, { bytes })).toBe(0);
  const { id } = await finance.run({ run: ['true'], workdir: false });
  // The URL is made as the coordinator makes those of an attempt.
  const sql = await connectSql((await runningUrl(path.join(grid.folder, 'data'))) ?? '', 30_000);
  const rows = await sql.query<{ seed: Buffer }>("select seed from cluster_secrets where name = 'object-urls'");
  await sql.close();
  const signer = createUrlSigner({
    secret: rows[0]?.seed ?? Buffer.of(),
    baseUrl: () => grid.url,
    clock: { now: Date.now, wall: Date.now },
  });
  const urlFor = ({ device }: AgentProcess): string => restrictTo(`${device}.${id}`, signer.sign('GET', ref, 600)).url;
  const statusOf = async (url: string): Promise<number> => (await fetch(url, { method: 'HEAD' })).status;

  expect([await statusOf(urlFor(inside)), await statusOf(urlFor(outside))]).toEqual([200, 403]);
  expect(await statusOf(`${grid.url}/objects/sha256/${ref.sha256}`)).toBe(403);
  expect(await statusOf(urlFor(outside).replace(outside.device, inside.device))).toBe(403);
  expect(await statusOf(urlFor(outside).replace(/&for=[^&]*/, ''))).toBe(403);
  await cli('pools', 'remove', 'finance', 'inside');
  expect(await statusOf(urlFor(inside))).toBe(403);
});

it('renames a device, changes its trust, and records the changes in the audit log', SLOW, async () => {
  expect(await cli('devices', 'set', 'inside', '--name', 'ledger', '--trusted', 'on', '--pools', 'other')).toMatch(/ledger .* other +yes/);
  const admin = await connect({ url: grid.url, key: grid.adminKey });
  expect(await admin.devices.set('ledger', { trusted: false })).toMatchObject({ name: 'ledger', trusted: false, pools: ['other'] });
  expect(await grid.corpgrid('pools', 'create', 'Bad Name')).toMatchObject({ code: 2, stderr: expect.stringContaining('finance-pcs') });
  await expect(finance.pools.create('mine')).rejects.toMatchObject({ code: 'FORBIDDEN' });
  const details = (await grid.client.events({})).map((event) => event.details);
  const names = { [inside.device]: 'inside' };
  expect(details).toContainEqual({ name: 'ledger', trusted: true, pools: ['other'], names });
  expect(details).toContainEqual({ devices: [inside.device], names });
});
