import { randomBytes } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import path from 'node:path';

import { afterAll, beforeAll, expect, it } from 'vitest';

import { MIB } from '#contract/primitives.ts';
import { type Client, connect } from '#sdk/index.ts';
import { endWithoutLeak } from '#tests/faults/grid-under-test.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { type Ended, runCorpgrid } from '#tests/support/run-corpgrid.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

/** Each test has a tenant with a quota of 3 MiB. */

let grid: Grid;

beforeAll(async () => {
  grid = await startGrid();
  await grid.startAgent('desk', { dedicated: true });
});
afterAll(() => endWithoutLeak(grid));

async function tenant(name: string): Promise<{ client: Client; key: string; corpgrid: (...args: string[]) => Promise<Ended> }> {
  const { key } = (await grid.client.post('/api/keys', { name, tenant: name, role: 'submitter' })) as { key: string };
  await grid.client.setTenant(name, { storageBytes: 3 * MIB });
  const corpgrid = (...args: string[]) => runCorpgrid(args, { CORPGRID_URL: grid.url, CORPGRID_KEY: key }, grid.folder);
  return { key, corpgrid, client: await connect({ url: grid.url, key }) };
}

const SMALL = { workdir: false, limits: { memoryMiB: 256 } } as const;

it('a refusal names what to delete, and the deletion makes room at once', async () => {
  const { corpgrid, client } = await tenant('art');
  for (const name of ['a.bin', 'b.bin']) writeFileSync(path.join(grid.folder, name), randomBytes(2 * MIB));
  const run = (file: string) => corpgrid('run', '--no-workdir', '--memory', '256M', '--input', file, '--', 'wc', '-c', file);
  expect((await run('a.bin')).stdout).toBe('2097152 a.bin\n');
  const [{ id } = { id: '' }] = await client.jobs.list();
  const refused = await run('b.bin');
  expect(refused.code).toBe(1);
  expect(refused.stderr).toContain('the tenant art stores 2 MiB of its quota of 3 MiB, and 2 MiB more do not fit');
  expect(refused.stderr).toContain(`\`corpgrid delete ${id}\` (2 MiB)`);
  expect((await corpgrid('usage', '--storage')).stdout).toMatch(new RegExp(`art +2 MiB +3 MiB.*corpgrid delete ${id}`, 's'));
  expect((await grid.corpgrid('tenants', 'set', 'art', '--storage', '3.5M')).stdout).toMatch(/2 MiB +4 MiB +default +none\n/);
  await client.jobs.get(id).then((job) => job.delete());
  expect((await run('b.bin')).stdout).toBe('2097152 b.bin\n');
});

it('a full tenant loses nothing and stops nobody else', async () => {
  const [{ client }, other] = [await tenant('film'), await tenant('law')];
  const filler = await client.run({ ...SMALL, run: 'true' });
  await filler.wait();
  const open = await client.open({ ...SMALL, run: 'cat' });
  const run = 'head -c 4000000 /dev/urandom; sleep 2';
  const job = await client.run({ ...SMALL, run, shards: { count: 4 }, maxParallel: 1 });
  const text = expect.stringContaining('the tenant film has reached its storage quota of 3 MiB');
  await expect.poll(() => grid.client.get(`/api/jobs/${job.id}/why`), { timeout: 30_000 }).toMatchObject({ hold: 'quota', text });
  await expect(client.run({ ...SMALL, run: 'true' })).rejects.toMatchObject({
    code: 'STORAGE_QUOTA',
    fix: expect.stringContaining(job.id),
  });
  await expect(open.append([{ input: 'x' }])).rejects.toMatchObject({ code: 'STORAGE_QUOTA' });
  expect((await client.run({ ...SMALL, run: 'true' }, { id: filler.id })).id).toBe(filler.id);
  await open.cancel();

  const [result] = await (await other.client.run({ ...SMALL, run: 'echo free' })).results();
  expect(await result?.text()).toBe('free\n');
  expect((await other.client.usage.storage({ tenant: 'film' })).map((each) => each.tenant)).toEqual(['law']);
  const metrics = await fetch(`${grid.url}/metrics`, { headers: { authorization: `Bearer ${other.key}` } });
  expect((await metrics.text()).match(/^corpgrid_storage_quota_bytes.*/gm)).toEqual([
    `corpgrid_storage_quota_bytes{tenant="law"} ${3 * MIB}`,
  ]);

  await grid.client.setTenant('film', { storageBytes: null });
  const sizes = await Promise.all((await job.results()).map(async (each) => (await each.bytes()).length));
  expect(sizes).toEqual([4e6, 4e6, 4e6, 4e6]);
  expect(await client.usage.storage()).toMatchObject([{ quotaBytes: null, kinds: { outputs: 16e6 } }]);
});

it('a call to a leased worker is refused instead of waiting for ever', async () => {
  const { client } = await tenant('maps');
  const cwd = await temporaryFolder('module');
  writeFileSync(path.join(cwd, 'echo.mjs'), 'export default (value) => value;');
  const workers = await client.workers({ module: 'echo.mjs', cwd, environment: false, durable: false });
  expect(await workers.run(1)).toBe(1);
  await grid.client.setTenant('maps', { storageBytes: 1 });
  const callOnAndOn = async (): Promise<never> => {
    for (;;) await workers.run(2);
  };
  await expect(callOnAndOn()).rejects.toMatchObject({ code: 'STORAGE_QUOTA' });
  await workers.close();
});

it('a pipeline waits for room before it copies its source', async () => {
  const { client } = await tenant('news');
  const source = await client.run({ ...SMALL, run: 'head -c 4000000 /dev/urandom > big', outputs: ['big'] });
  await grid.client.setTenant('news', { storageBytes: null });
  await source.wait();
  const gate = await client.open({ ...SMALL, run: 'cat' });
  const next = await client.run({ ...SMALL, run: 'wc -c < big', from: [source.id], needs: [gate.id] });
  await grid.client.setTenant('news', { storageBytes: 3 * MIB });
  await gate.close();
  const text = expect.stringContaining(`corpgrid delete ${source.id}`);
  await expect.poll(() => grid.client.get(`/api/jobs/${next.id}/why`), { timeout: 30_000 }).toMatchObject({ text });
  await grid.client.setTenant('news', { storageBytes: null });
  expect(await (await next.results())[0]?.text()).toBe('4000000\n');
});

it('unfinished uploads count until they are discarded, and files are refused too', async () => {
  const { client, key, corpgrid } = await tenant('music');
  const post = (route: string, body: string | FormData) =>
    fetch(grid.url + route, {
      method: 'POST',
      body,
      headers: { authorization: `Bearer ${key}`, ...(typeof body === 'string' && { 'content-type': 'application/json' }) },
    });
  const form = new FormData();
  form.set('purpose', 'user_data');
  form.set('file', new Blob([randomBytes(MIB)]), 'f.bin');
  expect((await post('/api/objects', JSON.stringify({ sha256: 'a'.repeat(64), size: 3 * MIB }))).status).toBe(200);
  const refused = await post('/v1/files', form);
  expect([refused.status, await refused.json()]).toMatchObject([
    409,
    { error: { code: 'storage_quota', message: expect.stringContaining('corpgrid usage --discard-uploads') } },
  ]);
  expect((await corpgrid('usage', '--discard-uploads')).stdout).toMatch(/music +0 B +3 MiB/);
  expect((await post('/v1/files', form)).status).toBe(200);
  expect(await client.usage.storage()).toMatchObject([{ usedBytes: MIB, largest: [{ type: 'file', bytes: MIB }] }]);
});

it('concurrent files do not exceed the quota together, and a deleted one makes room at once', async () => {
  const { client, key } = await tenant('dance');
  const headers = { authorization: `Bearer ${key}` };
  function upload(): Promise<Response> {
    const body = new FormData();
    body.set('purpose', 'user_data');
    body.set('file', new Blob([randomBytes(2 * MIB)]), 'f.bin');
    return fetch(`${grid.url}/v1/files`, { method: 'POST', body, headers });
  }
  const responses = await Promise.all(Array.from({ length: 4 }, upload));
  expect(responses.map(({ status }) => status).sort((a, b) => a - b)).toEqual([200, 409, 409, 409]);
  const { id } = (await (responses.find(({ ok }) => ok) ?? expect.unreachable()).json()) as { id: string };
  await fetch(`${grid.url}/v1/files/${id}`, { method: 'DELETE', headers });
  expect(await client.usage.storage()).toMatchObject([{ usedBytes: 0 }]);
});

it('the state of entities counts, and a full tenant can still delete it', async () => {
  const { client, corpgrid } = await tenant('shop');
  const cwd = await temporaryFolder('module');
  writeFileSync(
    path.join(cwd, 'carts.mjs'),
    `import { ask, defineActor, protocol } from 'corpgrid/actors';
    export const carts = defineActor({
      protocol: protocol('cart', { fill: ask() }),
      start: (context, entity) => ({ fill: () => entity.save('x'.repeat(200_000)) }),
    });`,
  );
  await client.deploy({ module: 'carts.mjs', name: 'carts', cwd, environment: false });
  const fill = () => corpgrid('deployments', 'call', 'carts', 'cart', 'one', 'fill');
  expect((await fill()).code).toBe(0);
  const [storage] = await client.usage.storage();
  expect(storage?.kinds.deployments).toBeGreaterThan(100_000);
  await grid.client.setTenant('shop', { storageBytes: 100_000 });
  await expect.poll(async () => (await fill()).stderr, { timeout: 20_000 }).toContain('corpgrid deployments delete carts');
  expect((await corpgrid('deployments', 'delete', 'carts')).code).toBe(0);
  await expect.poll(async () => (await client.usage.storage())[0]?.kinds.deployments).toBe(0);
});
