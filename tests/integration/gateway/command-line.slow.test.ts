import { spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { mkdir, mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { createServer, type AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import path from 'node:path';

import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from 'vitest';

import type { JobSummary } from '#contract/api/live.ts';
import { endWithoutLeak, startAgents } from '#tests/faults/grid-under-test.ts';
import { startGrid, type Grid } from '#tests/support/grid.ts';
import { type Ended, runCorpgrid } from '#tests/support/run-corpgrid.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { EXAMPLES, newToken, upload, wordCount } from './visitors.ts';

const ROOT = path.join(import.meta.dirname, '..', '..', '..');
const WORD_COUNT = path.join(EXAMPLES, 'word-count', 'word-count.wasm');
/** A reserved port on which nothing listens. */
const NOBODY = 'http://127.0.0.1:1';

describe('the command line', () => {
  let grid: Grid;
  /** Where commands run; their temporary files would be in `tmp`. */
  let desk: string;
  const file = (name: string): string => path.join(desk, name);

  beforeAll(async () => {
    grid = await startGrid();
    await startAgents(grid, ['only']);
  });
  afterAll(() => endWithoutLeak(grid));
  beforeEach(async () => {
    desk = await mkdtemp(path.join(tmpdir(), 'corpgrid-desk-'));
    await mkdir(file('tmp'));
  });
  afterEach(async () => {
    expect(await readdir(file('tmp'))).toEqual([]);
    await rm(desk, { recursive: true });
    expect(existsSync(desk)).toBe(false);
  });

  /** Runs a command to its end, as a local user with an administrator's key. */
  const run = (args: readonly string[], env: Record<string, string> = {}): Promise<Ended> =>
    runCorpgrid(args, { CORPGRID_URL: grid.url, CORPGRID_KEY: grid.adminKey, TMPDIR: file('tmp'), ...env }, desk);

  async function jobFile(text: string): Promise<string> {
    await writeFile(file('job.yaml'), text);
    return file('job.yaml');
  }

  /** The stored state of a grid, which bad input must not change. */
  async function kept(): Promise<unknown> {
    const objects = await readdir(path.join(grid.folder, 'data', 'objects'), { recursive: true });
    const [jobs, devices] = [await grid.client.jobs(), await grid.client.devices()];
    return { objects: objects.sort(), jobs: jobs.map((job) => job.id), devices: devices.map((device) => device.id) };
  }

  /** The command exits with `code`, prints a message that matches `words` and a fix, and changes nothing. */
  async function expectRefusal(
    args: readonly string[],
    code: number,
    words: readonly RegExp[],
    env: Record<string, string> = {},
  ): Promise<Ended> {
    const before = await kept();
    const files = (await readdir(desk, { recursive: true })).sort();
    const ended = await run(args, env);
    expect({ ...ended, code: ended.code }).toMatchObject({ code, stdout: '' });
    for (const word of words) expect(ended.stderr).toMatch(word);
    // Stack traces are printed only for defects.
    expect(ended.stderr).not.toMatch(/^\s+at /m);
    expect(await kept()).toEqual(before);
    expect((await readdir(desk, { recursive: true })).sort()).toEqual(files);
    return ended;
  }

  describe('a job file', () => {
    const good = `version: 1\nname: test\nmodule: ${WORD_COUNT}\nargs: [count]\nshards: { count: 1 }\n`;

    it.each([
      ['does not exist', null, [/NOT_FOUND|cannot be read/, /fix: check the path/]],
      ['is not YAML', 'name: [', [/line 2 .* not valid YAML or JSON/]],
      ['has a future version', good.replace('version: 1', 'version: 2'), [/version: .*expected 1/]],
      ['has a wrong quorum', `${good}quorum: 99\n`, [/quorum/]],
      ['has an unknown field', `${good}colour: red\n`, [/colour/]],
      ['has shards of an unknown form', good.replace('{ count: 1 }', '{}'), [/shards: .*count: 100/]],
      ['is of a kind that jobs do not run', `${good}kind: inference\n`, [/kind: prompts do not run as job shards/, /fix: /]],
      ['needs a job that does not exist', `${good}needs: [other]\n`, [/needs\[0\]: there is no job other/, /fix: name a job of this file/]],
      ['has an invalid tenant', `${good}tenant: ''\n`, [/tenant/]],
      ['asks for too much memory', `${good}limits: { memoryMiB: 1000000 }\n`, [/limits\.memoryMiB/]],
      [
        'names a missing module',
        good.replace(WORD_COUNT, './none.wasm'),
        [/module: .*none\.wasm/, /fix: paths are relative to the job file/],
      ],
      [
        'names a missing input',
        good.replace('{ count: 1 }', '{ files: { root: ./none } }'),
        [/shards\.files\.root: .*none does not exist/, /fix: paths are relative to the job file/],
      ],
    ])('that %s', async (_, text, words) => {
      const spec = text === null ? file('none.yaml') : await jobFile(text);
      await expectRefusal(['submit', spec], 2, words);
    });

    it('with dependent jobs runs them in order, passing outputs on as inputs', async () => {
      const ended = await run(['submit', path.join(EXAMPLES, 'pipeline', 'job.yaml'), '--quorum', '1', '--json']);
      expect({ ...ended, stdout: '' }).toEqual({ code: 0, stdout: '', stderr: expect.any(String) });
      const { jobs } = JSON.parse(ended.stdout) as { jobs: JobSummary[] };
      expect(jobs.map(({ name, state, shards }) => [name, state, shards])).toEqual([
        ['words of each line', 'done', 3],
        ['lines of each word', 'done', 4],
      ]);
      const out = file('results');
      expect((await run(['results', jobs[1]?.id ?? '', '--out', out])).code).toBe(0);
      const table = await readFile(path.join(out, 'result'), 'utf8');
      const lines = Object.fromEntries(
        table
          .trim()
          .split('\n')
          .map((line) => line.split('\t')),
      );
      expect(lines).toMatchObject({ text: '3', that: '3', machine: '1', machines: '2', quorum: '1' });
      expect(await run(['verify', out, '--grid-key', grid.gridKey])).toMatchObject({
        code: 0,
        stdout: expect.stringMatching(/^4 of 4 receipts are valid, and each proves its output in /m) as string,
      });
      await writeFile(path.join(out, 'result'), 'another result');
      expect(await run(['verify', out])).toMatchObject({
        code: 1,
        stdout: expect.stringContaining('receipt 3: output-file: result is not the accepted output') as string,
      });
      const why = await run(['jobs', jobs[1]?.id ?? '', '--why', '--json']);
      expect(JSON.parse(why.stdout)).toMatchObject({ hold: 'ended' });
    });

    it('that depends on an unknown job is refused with the field', async () => {
      const ended = await run(['submit', await jobFile(`${good}needs: [6b5d3f0a-8f5e-4b0e-9f3e-2b1d6c7a8e90]\n`)]);
      expect(ended).toMatchObject({ code: 2, stdout: '', stderr: expect.stringMatching(/needs\[0\]: no job 6b5d3f0a[\s\S]*fix: /) });
    });

    it('with a parameter grid, a deadline and pauses is accepted', async () => {
      const grids = `${good.replace('[count]', "[count, '{mode}']").replace('{ count: 1 }', '{ grid: { mode: [a, b] } }')}quorum: 1\ndeadlineSeconds: 600\nretry: { pauseSeconds: 3600 }\nmaxFailures: 2\n`;
      const ended = await run(['submit', await jobFile(grids), '--no-wait', '--json']);
      const { id } = JSON.parse(ended.stdout) as JobSummary;
      const { shards, counts } = await grid.client.job(id);
      expect([shards, counts.failed]).toEqual([2, 0]);
      await expectRefusal(['delete', id], 1, [/only finished jobs can be deleted/, /fix: cancel it first/]);
      expect((await run(['cancel', id])).code).toBe(0);
      expect(await run(['delete', id])).toMatchObject({ code: 0, stdout: `deleted ${id}\n` });
      await expectRefusal(['jobs', id], 2, [/no job/]);
    });

    it('whose module is not wasm, or would not be run by any agent', async () => {
      await writeFile(file('text.wasm'), 'this is no module');
      await writeFile(file('empty.wasm'), Uint8Array.of(0, 0x61, 0x73, 0x6d, 1, 0, 0, 0));
      await expectRefusal(['submit', await jobFile(good.replace(WORD_COUNT, './text.wasm'))], 2, [/module: .*text\.wasm/]);
      await expectRefusal(['submit', await jobFile(good.replace(WORD_COUNT, './empty.wasm'))], 2, [/module: .*_start/]);
    });

    it('when a flag is wrong', async () => {
      const spec = await jobFile(good);
      await expectRefusal(['submit', spec, '--quorum', 'two'], 2, [/--quorum/, /fix: give a number from 1 to 9/]);
      await expectRefusal(['submit', spec, '--root', './none'], 2, [/shards/, /fix: leave --root out/]);
      await expectRefusal(['submit', spec, '--colour', 'red'], 2, [/--colour/, /--help/]);
      await expectRefusal(['submit'], 2, [/spec/]);
    });
  });

  it('shows and changes tenant quotas, for administrators only', async () => {
    expect((await run(['keys', 'create', '--name', 'bo', '--tenant', 'physics'])).code).toBe(0);
    expect(await run(['keys', 'create', 'my-app'])).toMatchObject({ code: 0, stdout: expect.stringMatching(/^cg_\S+\n$/) as string });
    await expectRefusal(['keys', 'create'], 2, [/name: a key needs a name/, /fix: /]);
    const set = await run(['tenants', 'set', 'physics', '--weight', '2.5', '--max-running', '7', '--json']);
    expect(JSON.parse(set.stdout)).toEqual({ name: 'physics', weight: 2.5, maxRunning: 7, maxGpus: null });
    expect((await run(['tenants', 'set', 'physics', '--max-running', 'none'])).stdout).toMatch(/physics\s+2\.5\s+none\s+none/);
    const list = JSON.parse((await run(['tenants', '--json'])).stdout) as unknown[];
    expect(list).toContainEqual({ name: 'physics', weight: 2.5, maxRunning: null, maxGpus: null });
    await expectRefusal(['tenants', 'set', 'physics', '--weight', '0'], 2, [/--weight/, /fix: /]);
    await expectRefusal(['tenants', 'set', 'No Name', '--create', '--weight', '1'], 2, [/name: expected a name/]);
    // A typo must not create a tenant.
    await expectRefusal(['tenants', 'set', 'phisycs', '--weight', '2'], 2, [/no tenant "phisycs"/, /fix: give one of .*physics.*--create/]);
    expect(JSON.parse((await run(['tenants', '--json'])).stdout)).toEqual(list);
    expect((await run(['tenants', 'set', 'biology', '--create'])).stdout).toMatch(/biology\s+1\s+none\s+none/);
    const { key } = (await grid.client.post('/api/keys', { name: 'eve', tenant: 'physics' })) as { key: string };
    const refused = await run(['tenants'], { CORPGRID_KEY: key });
    expect(refused).toMatchObject({ stdout: '', stderr: expect.stringMatching(/admin key/) });
    expect(refused.code).not.toBe(0);
  });

  it('resolves a job file from the caller’s folder, not from the clone where npm runs', async () => {
    await jobFile('version: 1\nname: mine\nmodule: ./none.wasm\nshards: { count: 1 }\n');
    const script = 'node bin/launcher/with-node.js bin/corpgrid.ts';
    const env = { CORPGRID_URL: grid.url, CORPGRID_KEY: grid.adminKey, npm_lifecycle_script: script, INIT_CWD: desk };
    const { stderr } = await runCorpgrid(['submit', 'job.yaml'], env, file('tmp'));
    expect(stderr).toContain(`${file('none.wasm')} cannot be read`);
  });

  it('limits what a key may use, and shows what was used', async () => {
    const { id } = (await grid.client.post('/api/keys', { name: 'ada', tenant: 'physics' })) as { id: string };
    const set = await run(['keys', 'limit', id, '--requests', '60', '--monthly', '5000000000', '--json']);
    expect(JSON.parse(set.stdout)).toEqual({ requestsPerMinute: 60, tokensPerMinute: null, monthlyTokens: 5_000_000_000 });
    expect((await run(['keys', 'limit', id, '--requests', 'none', '--tokens', '9'])).stdout).toMatch(
      /none\s+9\s+5000000000\s+the new limits take effect within a few seconds/,
    );
    expect((await run(['keys', 'limit', 'ada'])).stdout, 'people know keys by their names').toMatch(/none\s+9\s+5000000000/);
    await expectRefusal(['keys', 'limit', id, '--tokens', '0'], 2, [/--tokens/, /fix: /]);
    await expectRefusal(['keys', 'limit', 'nobody'], 2, [/no key "nobody"/, /fix: .*keys list/]);
    expect(JSON.parse((await run(['usage', '--of', id, '--json'])).stdout)).toEqual([]);
    expect((await run(['usage', '--from', '2026-01-01', '--tenant', 'physics'])).stdout).toBe('no model usage in that period\n');
    expect((await run(['keys', 'revoke', 'ada'])).stdout).toBe(`revoked ${id}\n`);
    await expectRefusal(['keys', 'revoke', 'ada'], 2, [/no key "ada"/]);
    await expectRefusal(['usage', '--from', 'monday'], 2, [/--from/, /fix: /]);
    await expectRefusal(['usage', '--from', '2026-02-31'], 2, [/--from: "2026-02-31" is not a date/, /fix: /]);
  });

  it('explains a wrong address or key, and exits with 3 only if the grid is unreachable', async () => {
    await expectRefusal(['jobs', '--url', 'nonsense'], 2, [
      /--url: "nonsense" is not the address of a grid/,
      /fix: give a URL such as http/,
    ]);
    await expectRefusal(['jobs', '--url', 'ftp://127.0.0.1'], 2, [/--url/]);
    await expectRefusal(['jobs', '--url', NOBODY], 3, [/--url: no grid answers at/, /fix: check the address/]);
    await expectRefusal(['jobs'], 3, [/--url/], { CORPGRID_URL: NOBODY });
    await expectRefusal(['jobs', '--key', 'cg_wrong'], 2, [/the key is unknown or revoked/, /fix: /]);
    await expectRefusal(['jobs', '--key', 'ключ'], 2, [/--key: /, /fix: /]);
    await expectRefusal(['jobs', 'seven'], 2, [/ID: there is no job "seven"/, /fix: `corpgrid jobs` lists them/]);
    await expectRefusal(['jobs', '00000000-0000-4000-8000-000000000000'], 2, [/no job/, /fix: `corpgrid jobs` lists them/]);
    await expectRefusal(['verify', file('none.json')], 2, [/receipt: /, /fix: /]);
    await expectRefusal(['verify', file('tmp')], 2, [/receipt: cannot read .*receipts\.json/, /fix: /]);
    await expectRefusal(['explode'], 2, [/explode/]);
  });

  it('an agent that cannot join creates no folder and does not use up its token', async () => {
    const agent = (...args: string[]): string[] => ['agent', '--state', file('state'), ...args];
    await expectRefusal(agent('--jobs', 'wasm,docker'), 2, [/--jobs: "wasm,docker"/, /fix: give wasm, process or kernel/]);
    await expectRefusal(agent('--url', 'nonsense'), 2, [/--url/, /fix: /]);
    await expectRefusal(agent('--url', grid.url), 2, [/--token: /, /fix: .*corpgrid tokens create/]);
    await expectRefusal(agent('--token', 'cgt_wrong'), 2, [/--token: .*unknown, used up, expired or revoked/, /fix: /]);
    await expectRefusal(agent('--token', 'cgt_wrong', '--url', NOBODY), 3, [/--url: no grid answers/, /fix: /]);
    await expectRefusal(agent('--slots', 'many'), 2, [/--slots/, /fix: /]);
    await expectRefusal(agent('--log', 'loud'), 2, [/--log/, /fix: one of debug/]);
    const token = await newToken(grid);
    await expectRefusal(agent('--token', token, '--models', file('none.gguf')), 2, [/--models: .*none\.gguf/, /fix: /]);
    const device = await grid.client.devices();
    expect(device.map((one) => one.name)).toEqual(['only']);
  });

  it('a coordinator that cannot start names the setting, and leaves no folder', async () => {
    const up = (...args: string[]): string[] => ['up', '--no-ui', '--data', file('data'), '--port', '0', ...args];
    await expectRefusal(up('--port', 'seven'), 2, [/--port/, /fix: give a number from 0 to 65535/]);
    await expectRefusal(up('--log', 'loud'), 2, [/--log/, /fix: one of debug/]);
    await expectRefusal(up('--keep-days', '0'), 2, [/--keep-days/, /fix: give a number from 1/]);
    await expectRefusal(up(), 2, [/CORPGRID_KEEP_DAYS/, /fix: give a number from 1/], { CORPGRID_KEEP_DAYS: 'all' });
    await expectRefusal(up('--listen', '203.0.113.7'), 2, [/--listen: /, /fix: give 127\.0\.0\.1/]);
    await expectRefusal(up(), 2, [/DATABASE_URL: /, /fix: /], { DATABASE_URL: 'mysql://here/there' });
    await expectRefusal(up(), 3, [/DATABASE_URL: No connection to PostgreSQL at 127\.0\.0\.1:1/, /fix: /], {
      DATABASE_URL: 'postgres://me:secret@127.0.0.1:1/none',
    });
    const taken = createServer().listen(0, '127.0.0.1');
    await new Promise((resolve) => taken.once('listening', resolve));
    const { port } = taken.address() as AddressInfo;
    await expectRefusal(up('--port', String(port)), 2, [new RegExp(`--port: port ${port} .* is taken`), /fix: choose another/]);
    taken.close();
  });

  it('a start that loses a race does not delete the folder of the running grid', async () => {
    const [data, ready] = [file('data'), file('tmp/ready')];
    // Stands for any delay between creating the folder and locking it.
    const hook = `import fs from 'node:fs'; import { syncBuiltinESMExports } from 'node:module'; import { setTimeout as sleep } from 'node:timers/promises';
      const { mkdir } = fs.promises;
      fs.promises.mkdir = async (name, ...rest) => {
        const made = await mkdir(name, ...rest);
        while (name === ${JSON.stringify(data)} && !fs.existsSync(${JSON.stringify(ready)})) await sleep(20);
        return made;
      };
      syncBuiltinESMExports();`;
    const args = ['up', '--no-ui', '--data', data, '--port', '0'];
    const slow = run(args, { NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(hook)}` });
    await waitUntil('the first start made the folder', () => existsSync(data));
    const second = spawn(process.execPath, [path.join(ROOT, 'bin', 'corpgrid.ts'), ...args], {
      cwd: desk,
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    const ended = new Promise<number | null>((resolve) => second.once('close', resolve));
    await once(second.stdout, 'data');
    const before = (await readdir(data)).sort();
    await writeFile(ready, '');
    expect(await slow).toMatchObject({ code: 3, stderr: expect.stringMatching(/data folder .* is in use by another process/) as string });
    expect((await readdir(data)).sort()).toEqual(before);
    second.kill('SIGTERM');
    expect(await ended).toBe(0);
    await rm(ready);
  });

  it('a failed start does not use up the first admin key', async () => {
    const data = file('data');
    await mkdir(data);
    const taken = createServer().listen(0, '127.0.0.1');
    await new Promise((resolve) => taken.once('listening', resolve));
    const { port } = taken.address() as AddressInfo;
    const args = ['up', '--no-ui', '--json', '--data', data, '--port', String(port)];
    expect(await run(args)).toMatchObject({ code: 2, stdout: '' });
    await new Promise((resolve) => taken.close(resolve));
    const child = spawn(process.execPath, [path.join(ROOT, 'bin', 'corpgrid.ts'), ...args], {
      cwd: desk,
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    const ended = new Promise<number | null>((resolve) => child.once('close', resolve));
    const [ready] = (await once(child.stdout, 'data')) as [Buffer];
    child.kill('SIGTERM');
    expect(JSON.parse(ready.toString())).toMatchObject({ adminKey: expect.stringMatching(/^cg_/) as string });
    expect(await ended).toBe(0);
  });

  it('a coordinator with a local agent stops on request, and stops the agent too', async () => {
    const child = spawn(
      process.execPath,
      [
        path.join(ROOT, 'bin', 'corpgrid.ts'),
        'up',
        '--no-ui',
        '--with-agent',
        '--json',
        '--data',
        file('data'),
        '--port',
        '0',
        '--log',
        'info',
      ],
      {
        cwd: desk,
        stdio: ['ignore', 'pipe', 'pipe'],
      },
    );
    let output = '';
    child.stdout.on('data', (chunk: Buffer) => void (output += chunk.toString()));
    child.stderr.on('data', (chunk: Buffer) => void (output += chunk.toString()));
    const ended = new Promise<number | null>((resolve) => child.once('close', resolve));
    await waitUntil('its agent has a session', () => output.includes('session opened'));
    child.kill('SIGTERM');
    // 'close' comes when the last process that holds the pipes is gone: the agent inherited them.
    expect(await ended).toBe(0);
    expect(output).not.toMatch(/"level":"error"/);
  });

  it('an unreadable batch writes nothing after the JSON document', async () => {
    await writeFile(file('requests.jsonl'), 'no request\n');
    const ended = await run(['batches', 'run', file('requests.jsonl'), '--json']);
    expect(ended.code).toBe(1);
    expect(JSON.parse(ended.stdout)).toMatchObject({ status: 'failed', errors: { data: [{ line: 1 }] } });
    expect((await run(['batches', 'run', file('requests.jsonl')])).stdout).toMatch(/^line 1: /m);
  });

  it('accepts a batch of texts to embed', async () => {
    const line = { custom_id: 'a', method: 'POST', url: '/v1/embeddings', body: { model: 'none', input: 'x' } };
    await writeFile(file('texts.jsonl'), `\n${JSON.stringify(line)}\n`);
    const { stdout } = await run(['batches', 'run', file('texts.jsonl'), '--no-wait', '--json']);
    const batch = JSON.parse(stdout) as { id: string };
    expect(batch).toMatchObject({ endpoint: '/v1/embeddings', status: 'validating' });
    // Its later writes must not fall into another test.
    await run(['batches', 'cancel', batch.id]);
    const look = (): Promise<{ status: string }> => grid.client.get(`/v1/batches/${batch.id}`) as Promise<{ status: string }>;
    await waitUntil('the batch has ended', async () => /^(?:completed|cancelled)$/.test((await look()).status));
  });

  it('a file that is not a model is refused before it is uploaded', async () => {
    await writeFile(file('story.gguf'), 'once upon a time');
    await expectRefusal(['models', 'pull', file('story.gguf')], 2, [/does not begin with "GGUF"/, /fix: /]);
    await expectRefusal(['models', 'pull', file('story.gguf'), '--base', 'x', '--scale', 'much'], 2, [/--scale: "much"/, /fix: /]);
  });

  it('sweeps unreferenced objects, for administrators only', async () => {
    await upload(grid.client, Buffer.from('wanted just now'));
    const before = await kept();
    const nothing = { jobs: 0, environments: 0, answers: 0, usage: 0, batches: 0, objects: 0, bytes: 0, checkpoints: 0 };
    const dry = await run(['objects', 'sweep', '--dry-run', '--json']);
    expect([dry.code, JSON.parse(dry.stdout)]).toEqual([0, { dryRun: true, ...nothing, uploads: 0, adopted: 0 }]);
    const swept = await run(['objects', 'sweep', '--json']);
    expect([swept.code, JSON.parse(swept.stdout)]).toEqual([
      0,
      { dryRun: false, ...nothing, sparedBytes: expect.any(Number), uploads: 0, adopted: 0 },
    ]);
    expect((await run(['objects', 'sweep'])).stdout).toMatch(/^deleted 0 objects \(0 B\) and 0 checkpoints of finished jobs\n/);
    expect(await kept()).toEqual(before);
    const { key } = (await grid.client.post('/api/keys', { name: 'ann', tenant: 'physics' })) as { key: string };
    await expectRefusal(['objects', 'sweep'], 2, [/./], { CORPGRID_KEY: key });
  });

  it('the doctor passes a running grid, and reports a problem in its exit code', async () => {
    const data = path.join(grid.folder, 'data');
    const where = ['--data', data, '--state', file('state'), '--port', new URL(grid.url).port];
    const well = await run(['doctor', '--json', ...where]);
    const report = JSON.parse(well.stdout) as { fail: number; findings: { check: string; state: string; detail: string }[] };
    expect([well.code, report.findings.filter(({ state }) => state === 'fail')]).toEqual([0, []]);
    const details = Object.fromEntries(report.findings.map(({ check, detail }) => [check, detail]));
    expect(details).toMatchObject({
      database: expect.stringMatching(/PostgreSQL 1\d.* answers/) as string,
      'database clock': 'agrees with the database',
      'grid clock': 'agrees with the grid',
      'grid key': expect.stringContaining(grid.gridKey) as string,
      port: expect.stringContaining('a coordinator runs at') as string,
    });
    const ill = await run(['doctor', ...where], { REDIS_URL: 'redis://127.0.0.1:1' });
    expect(ill).toMatchObject({ code: 1, stdout: expect.stringMatching(/^fail {2}redis .*\n +fix: .*REDIS_URL/m) as string });
    expect((await run(['doctor', '--port', 'x'])).code).toBe(2);
    const both = await run(['doctor', ...where], { CORPGRID_URL: `${grid.url},${NOBODY}` });
    expect(both).toMatchObject({
      code: 0,
      stdout: expect.stringMatching(/^warn {2}grid .*nothing answers at http:\/\/127\.0\.0\.1:1$/m) as string,
    });
  });

  it('shows a result of quorum 1 as unverified, in text and in JSON', async () => {
    const submission = await wordCount(grid.client, ['so many words'], 1);
    await grid.client.submit(submission);
    await waitUntil('the job is done', async () => (await grid.client.job(submission.id)).state === 'done');
    expect(await run(['jobs', submission.id])).toMatchObject({
      code: 0,
      stdout: expect.stringContaining('(each ran once; `--quorum 2` compares two machines)'),
    });
    const logs = await run(['logs', submission.id]);
    expect(logs).toMatchObject({
      code: 0,
      stdout: expect.stringMatching(/^\S+Z {2}shard 0 {2}only {2}running\n(.*\n)*\S+Z {2}shard 0 {2}only {2}done\n/),
    });
    const logged = JSON.parse((await run(['logs', submission.id, '--shard', '0', '--json'])).stdout) as { event: string }[];
    expect(logged.map(({ event }) => event)).toEqual(['leased', 'voted']);
    expect((await run(['logs', submission.id, '--trouble'])).stdout).toBe('no failures so far\n');
    expect((await run(['logs', randomUUID()])).code).toBe(2);
    const { stdout } = await run(['jobs', submission.id, '--json']);
    expect(JSON.parse(stdout)).toMatchObject({ id: submission.id, verified: false });
    await run(['results', submission.id, '--out', file('out')]);
    const verified = await run(['verify', path.join(file('out'), 'receipts.json'), '--grid-key', grid.gridKey]);
    expect(verified).toMatchObject({ code: 0, stdout: expect.stringContaining('warning: unverified') });
  });
});
