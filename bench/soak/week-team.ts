import { mkdir, writeFile } from 'node:fs/promises';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

import { GetObjectCommand, PutObjectCommand, S3Client } from '@aws-sdk/client-s3';

import { sh } from '#tests/integration/deploy/steps.ts';
import { createVenv } from '#tests/support/python-venv.ts';

import { stream } from '../failover-stream/failover-stream-answer.ts';
import { MODELS, type Office, withCli } from './week-office.ts';
import { withRetries } from './with-retries.ts';

/** What one tenant does in a day. Each result is compared with that of a run without a grid. */

const LONG_SHARDS = 3;
const NIGHT_FILES = 6;
const CALLS = 20;
const REPEATS = 4;
const SUM = `awk -F, '{ s[$1] += $2 } END { for (k in s) print k "," s[k] }'`;
const FILES = {
  // It needs 30 s of running time with a pause of 0.5.
  'long.sh': 'h=$1; for n in $(seq 60); do h=$(echo "$h" | sha256sum); sleep "$2"; done; echo "$h"',
  'sum.sh': `${SUM} "$@" | LC_ALL=C sort`,
  'map.py': `import concurrent.futures, sys, corpgrid
day = int(sys.argv[1])
with corpgrid.Executor(memory="512M") if sys.argv[2] == "grid" else concurrent.futures.ThreadPoolExecutor() as pool:
    print(list(pool.map(lambda n: (n, pow(n, day + 2, 9973)), range(2000))))`,
  'counters.js': `import { ask, defineActor, protocol } from 'corpgrid/actors';
export const counters = defineActor({
  protocol: protocol('counter', { add: ask() }),
  start(_context, entity) {
    let total = entity.state ?? 0;
    return { add: (n) => entity.save((total += n)).then(() => total) };
  },
});`,
};

export type Compare = (what: string, found: unknown, expected: unknown) => void;

export class Team {
  readonly #office: Office;
  readonly #tenant: string;
  readonly #compare: Compare;
  readonly #folder: string;
  readonly #s3: S3Client;
  /** Commands have their own key, because only their number of shards is known. */
  readonly #keys = { commands: '', programs: '' };
  readonly #received = { shards: 0, promptTokens: 0, completionTokens: 0 };
  #program = '';
  #calls = 0;

  constructor(office: Office, tenant: string, compare: Compare) {
    const { endpoint, region, accessKeyId, secretAccessKey } = office.bucket;
    this.#office = office;
    this.#tenant = tenant;
    this.#compare = (what, ...values) => compare(`${tenant}: ${what}`, ...values);
    this.#folder = path.join(office.grid.folder, tenant);
    this.#s3 = new S3Client({ endpoint, region, forcePathStyle: true, credentials: { accessKeyId, secretAccessKey } });
  }

  async setUp(): Promise<void> {
    const { grid, bucket, programs } = this.#office;
    const tenant = this.#tenant;
    for (const name of ['commands', 'programs'] as const)
      this.#keys[name] = ((await grid.client.post('/api/keys', { name, tenant })) as { key: string }).key;
    const prefix = `s3://${bucket.bucket}/${tenant}`;
    const limits = { memoryMiB: 64 };
    const jobs = {
      sum: { shards: { each: `${prefix}/inbox/*.csv` }, run: 'sh sum.sh {file} > {stem}.sum', outputs: ['*.sum'], limits },
      merge: { from: ['sum'], run: 'sh sum.sh *.sum > totals.csv', outputs: ['totals.csv'], out: `${prefix}/report/`, limits },
    };
    await mkdir(path.join(this.#folder, 'work'), { recursive: true });
    for (const [name, text] of Object.entries({ ...FILES, 'nightly.json': JSON.stringify({ version: 1, jobs }) }))
      await writeFile(path.join(this.#folder, 'work', name), text);
    await createVenv(this.#folder);
    await this.installClients(programs.old);
    const secret = `AWS_ENDPOINT_URL=${bucket.endpoint} AWS_REGION=${bucket.region} AWS_ACCESS_KEY_ID=${bucket.accessKeyId} AWS_SECRET_ACCESS_KEY=${bucket.secretAccessKey}`;
    await this.#sh(`corpgrid tenants set ${tenant} --allow-host ${new URL(bucket.endpoint).host}`, grid.adminKey);
    await this.#sh(`printf '%s\\n' ${secret} | corpgrid secrets set s3:${bucket.bucket}`);
    await this.#sh(`corpgrid schedules create nightly nightly.json --cron '0 22 29 2 *'`);
    await this.#sh('corpgrid deploy ./counters.js --name stats --no-environment --memory 512M --max-parallel 1', this.#keys.programs);
  }

  /** Takes this CLI, and the Python client of the same version from the coordinator. */
  async installClients(program: string): Promise<void> {
    this.#program = program;
    await this.#sh(`../.venv/bin/pip install --quiet ${this.#office.grid.url}/python/corpgrid-$(corpgrid --version)-py3-none-any.whl`);
  }

  /** Returns the job's id. */
  async submitLongCommands(day: number): Promise<string> {
    const run = `corpgrid run --no-wait --json --memory 64M --array 1-${LONG_SHARDS} -- sh long.sh ${day}-{shard} 0.5`;
    return (JSON.parse(await this.#sh(run)) as { id: string }).id;
  }

  async collectLongCommands(id: string, day: number): Promise<void> {
    await this.#sh(`corpgrid results ${id} --wait --out ../long; corpgrid verify ../long`);
    const local = await this.#sh(`for n in $(seq 0 ${LONG_SHARDS - 1}); do sh long.sh ${day}-$n 0; done`);
    this.#compare('long commands', await this.#sh(`corpgrid results ${id}`), local);
    this.#received.shards += LONG_SHARDS;
  }

  async useSparePool(): Promise<void> {
    this.#compare('temporary agent', await this.#sh('corpgrid run --pool spare -- sh long.sh x 0'), await this.#sh('sh long.sh x 0'));
    this.#received.shards += 1;
  }

  async map(day: number): Promise<void> {
    const run = (where: string): Promise<string> => this.#sh(`../.venv/bin/python map.py ${day} ${where}`, this.#keys.programs);
    this.#compare('Python map', await run('grid'), await run('here'));
  }

  async callEntities(): Promise<void> {
    for (let n = 0; n < CALLS; n++) {
      const call = this.#calls++;
      const headers = { authorization: `Bearer ${this.#keys.programs}`, 'idempotency-key': `call-${call}` };
      const reply = await withRetries('a call', async (tries) => {
        const url = `${this.#url(call + tries)}/api/deployments/stats/counter/c${call % 5}/add`;
        const response = await fetch(url, { method: 'POST', headers, body: '{"payload":1}' });
        return response.ok ? response.json() : Promise.reject(new Error(await response.text()));
      });
      this.#compare('entity', reply, { reply: Math.floor(call / 5) + 1 });
      await sleep(1_000);
    }
  }

  /** No request is repeated: the grid must hide a returning user from the client. */
  async chat(): Promise<void> {
    for (let n = 0; n < CALLS / 2; n++) {
      for (const [model, text] of Object.entries(MODELS)) {
        const request = { model, messages: [{ role: 'user', content: 'count' }], max_tokens: 4 * REPEATS, temperature: 0 };
        const { error, content, promptTokens, completionTokens } = await stream({ url: this.#url(n), key: this.#keys.programs }, request);
        this.#compare(`model ${model}`, error ?? content.trim(), text.repeat(REPEATS).trim());
        this.#received.promptTokens += promptTokens ?? 0;
        this.#received.completionTokens += completionTokens ?? 0;
        await sleep(1_000);
      }
    }
  }

  async runNightly(day: number): Promise<void> {
    const Bucket = this.#office.bucket.bucket;
    for (let file = 0; file < NIGHT_FILES; file++) {
      const Body = Array.from({ length: 200 }, (_, row) => `region-${row % 7},${(row * day + file) % 101}\n`).join('');
      await writeFile(path.join(this.#folder, `${file}.csv`), Body);
      await this.#s3.send(new PutObjectCommand({ Bucket, Key: `${this.#tenant}/inbox/${file}.csv`, Body }));
    }
    const dueAt = await this.#makeDue();
    await withRetries('the nightly run', async () => {
      const run = (await this.#office.grid.client.schedules()).find(({ tenant }) => tenant === this.#tenant)?.lastRun;
      if (run?.dueAt !== dueAt || run.status !== 'done') throw new Error(JSON.stringify(run));
    });
    const { Body } = await this.#s3.send(new GetObjectCommand({ Bucket, Key: `${this.#tenant}/report/totals.csv` }));
    this.#compare('nightly pipeline', (await Body?.transformToString())?.trim(), await this.#sh('sh sum.sh ../*.csv'));
    this.#received.shards += NIGHT_FILES + 1;
  }

  async checkUsage(): Promise<void> {
    const totalOf = async (key: string) => (await this.#office.grid.client.usageTotals({ tenant: this.#tenant, key })).total;
    const { shards } = await totalOf('commands');
    const { promptTokens, completionTokens } = await totalOf('programs');
    this.#compare('usage', { shards, promptTokens, completionTokens }, this.#received);
  }

  /** Moves the schedule's next time to now, and returns that. */
  async #makeDue(): Promise<number> {
    const now = Math.floor(Date.now() / 1_000) * 1_000;
    const body = `(body::jsonb || jsonb_build_object('nextAt', ${now}, 'revision', revision + 1))::json`;
    await this.#office.query(`update schedules set body = ${body}, revision = revision + 1 where tenant = '${this.#tenant}'`);
    return now;
  }

  #url(serial: number): string {
    return this.#office.urls[serial % 2] ?? '';
  }

  #sh(script: string, key = this.#keys.commands): Promise<string> {
    const login = { CORPGRID_URL: this.#office.urls.join(), CORPGRID_KEY: key, CORPGRID_CREDENTIALS: 'none' };
    return sh(withCli(this.#program, script), path.join(this.#folder, 'work'), login);
  }
}
