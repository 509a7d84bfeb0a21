import assert from 'node:assert/strict';
import { mkdir, writeFile } from 'node:fs/promises';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

import { GetObjectCommand, PutObjectCommand, S3Client } from '@aws-sdk/client-s3';

import { createVenv } from '#tests/support/python-venv.ts';

import { stream } from '../failover-stream/failover-stream-answer.ts';
import { MODELS, type Office, PEOPLE } from './week-office.ts';
import { type Compare, Person, type Submitted } from './week-person.ts';
import { withRetries } from './with-retries.ts';

/** What one tenant does in a day. Each result is compared with that of a run without a grid. */

const LONG_SHARDS = 3;
const NIGHT_FILES = 6;
const CALLS = 20;
const REPEATS = 4;
const SUM = `awk -F, '{ s[$1] += $2 } END { for (k in s) print k "," s[k] }'`;
const FILES = {
  // It needs 30 s of running time on the grid.
  'long.sh': 'h=$1; for n in $(seq 15); do h=$(echo "$h" | sha256sum); sleep $((ON_GRID * 2)); done; echo "$h"',
  // On the grid, it runs a command once the benchmark has removed its file.
  'hold.sh': 'if [ "$ON_GRID" ]; then : > /tmp/held; while [ -e /tmp/held ]; do sleep 1; done; fi; exec "$@"',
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

type Tenant = keyof typeof PEOPLE;
type People = readonly [Person, Person, Person];

export class Team {
  /** The first one also owns the schedule. */
  readonly people: People;
  readonly #office: Office;
  readonly #tenant: string;
  readonly #compare: Compare;
  readonly #folder: string;
  readonly #s3: S3Client;
  /** Programs have their own key, because their number of shards is not known. */
  #programsKey = '';
  readonly #tokens = { promptTokens: 0, completionTokens: 0 };
  #calls = 0;

  static async create(office: Office, tenant: Tenant, compare: Compare): Promise<Team> {
    async function createPerson(name: string): Promise<Person> {
      const { key } = await office.grid.client.createKey({ name, tenant, role: 'submitter' });
      return new Person(office, { name, tenant, key }, compare);
    }
    const [first, second, third] = PEOPLE[tenant];
    const team = new Team(office, await Promise.all([createPerson(first), createPerson(second), createPerson(third)]), compare);
    await team.#setUp();
    return team;
  }

  private constructor(office: Office, people: People, compare: Compare) {
    const [{ tenant }] = people;
    const { endpoint, region, accessKeyId, secretAccessKey } = office.bucket;
    this.people = people;
    this.#office = office;
    this.#tenant = tenant;
    this.#compare = (what, ...values) => compare(`${tenant}: ${what}`, ...values);
    this.#folder = path.join(office.grid.folder, tenant);
    this.#s3 = new S3Client({ endpoint, region, forcePathStyle: true, credentials: { accessKeyId, secretAccessKey } });
  }

  async #setUp(): Promise<void> {
    const { grid, bucket, programs } = this.#office;
    const tenant = this.#tenant;
    this.#programsKey = (await grid.client.createKey({ name: 'programs', tenant, role: 'submitter' })).key;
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
    await this.#sh('corpgrid deploy ./counters.js --name stats --no-environment --memory 512M --max-parallel 1', this.#programsKey);
  }

  /** Takes this CLI, and the Python client of the same version from the coordinator. */
  async installClients(program: string): Promise<void> {
    for (const person of this.people) person.program = program;
    await this.#sh(`../.venv/bin/pip install --quiet ${this.#office.grid.url}/python/corpgrid-$(corpgrid --version)-py3-none-any.whl`);
  }

  submitLongCommands(day: number): Promise<Submitted>[] {
    return this.people.map((person) => person.submit('long', LONG_SHARDS, `sh long.sh ${person.name}-${day}-{shard}`));
  }

  /** Each person must see those of the finished `jobs` that belong to this tenant, and nothing of the others. */
  async checkVisibility(jobs: readonly Submitted[]): Promise<void> {
    for (const { client } of this.people) {
      assert.deepEqual(new Set((await client.jobs()).map(({ tenant }) => tenant)), new Set([this.#tenant]));
      assert.deepEqual(
        (await client.schedules()).map(({ tenant }) => tenant),
        [this.#tenant],
      );
      for (const { id, owner } of jobs) {
        for (const read of [() => client.job(id), () => client.logs(id, {}), async () => (await client.output(id, 0)).text()]) {
          if (owner.tenant === this.#tenant) await read();
          else await assert.rejects(read, { code: 'NOT_FOUND' });
        }
      }
    }
  }

  async useSparePool(): Promise<void> {
    await this.people[1].run('spare', 1, 'factor 5005', '--pool spare');
  }

  async map(day: number): Promise<void> {
    const run = (where: string): Promise<string> => this.#sh(`../.venv/bin/python map.py ${day} ${where}`, this.#programsKey);
    this.#compare('Python map', await run('grid'), await run('here'));
  }

  async callEntities(): Promise<void> {
    for (let n = 0; n < CALLS; n++) {
      const call = this.#calls++;
      const headers = { authorization: `Bearer ${this.#programsKey}`, 'idempotency-key': `call-${call}` };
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
        await this.ask(n, request, text.repeat(REPEATS));
        await sleep(1_000);
      }
    }
  }

  /** @param serial selects the coordinator */
  async ask(serial: number, request: { readonly model: string }, expected: string): Promise<void> {
    const { error, content, promptTokens, completionTokens } = await stream({ url: this.#url(serial), key: this.#programsKey }, request);
    this.#compare(`model ${request.model}`, error ?? content.trim(), expected.trim());
    this.#tokens.promptTokens += promptTokens ?? 0;
    this.#tokens.completionTokens += completionTokens ?? 0;
  }

  async runNightly(day: number): Promise<void> {
    const Bucket = this.#office.bucket.bucket;
    for (let file = 0; file < NIGHT_FILES; file++) {
      const Body = Array.from({ length: 200 }, (_, row) => `region-${row % 7},${(row * day + file + this.#tenant.length) % 101}\n`).join(
        '',
      );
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
    this.people[0].shardsReceived += NIGHT_FILES + 1;
  }

  async checkUsage(): Promise<void> {
    const totalOf = async (key: string) => (await this.#office.grid.client.usageTotals({ tenant: this.#tenant, key })).total;
    for (const { name, shardsReceived } of this.people)
      this.#compare(`the shards of ${name}`, (await totalOf(name)).shards, shardsReceived);
    const { promptTokens, completionTokens } = await totalOf('programs');
    this.#compare('tokens', { promptTokens, completionTokens }, this.#tokens);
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

  #sh(script: string, key?: string): Promise<string> {
    return this.people[0].sh(script, key);
  }
}
