import assert from 'node:assert/strict';
import path from 'node:path';

import { createGridClient, type GridClient } from '#sdk/client/grid-client.ts';

import type { Script } from './week-logs.ts';
import { type Office, withCli } from './week-office.ts';

export type Compare = (what: string, found: unknown, expected: unknown) => void;

export interface Submitted {
  readonly id: string;
  readonly owner: Person;
  readonly shards: number;
  /** Waits for the job, compares its output with that of a local run, and verifies its receipts. */
  collect(): Promise<void>;
}

interface Account {
  readonly name: string;
  readonly tenant: string;
  readonly key: string;
}

/** A user with their own key and CLI, who works in the folder of their tenant. */
export class Person {
  readonly name: string;
  readonly tenant: string;
  readonly folder: string;
  readonly client: GridClient;
  program: string;
  /** The number of shards that usage must report. */
  shardsReceived = 0;
  readonly #office: Office;
  readonly #key: string;
  readonly #compare: Compare;

  constructor(office: Office, { name, tenant, key }: Account, compare: Compare) {
    this.name = name;
    this.tenant = tenant;
    this.folder = path.join(office.grid.folder, tenant, 'work');
    this.client = createGridClient({ url: office.urls.join(), key });
    this.program = office.programs.old;
    this.#office = office;
    this.#key = key;
    this.#compare = compare;
  }

  start(script: string, key = this.#key): Script {
    const login = { CORPGRID_URL: this.#office.urls.join(), CORPGRID_KEY: key, CORPGRID_CREDENTIALS: 'none' };
    return this.#office.logs.start(this.name, withCli(this.program, script), this.folder, login);
  }

  sh(script: string, key?: string): Promise<string> {
    return this.start(script, key).stdout;
  }

  /** @param command may contain `{shard}`. `ON_GRID` is set only in shards, so that the local run need not wait. */
  async submit(name: string, shards: number, command: string, flags = ''): Promise<Submitted> {
    // An autoscaled machine would relieve the full grid, and take shards that are meant to meet a fault.
    const pool = flags.includes('--pool') ? '' : '--pool office';
    const options = `--no-wait --json --name ${name} --memory 64M --env ON_GRID=1 --array 1-${shards} ${pool} ${flags}`;
    const { id } = JSON.parse(await this.sh(`corpgrid run ${options} -- ${command}`)) as { id: string };
    const local = Array.from({ length: shards }, (_, shard) => command.replaceAll('{shard}', String(shard)));
    const collect = async (): Promise<void> => {
      this.#compare(`${this.name}: ${name}`, await this.sh(`corpgrid results ${id} --wait`), await this.sh(local.join('; ')));
      await this.sh(`corpgrid results ${id} --out ../results/${id}`);
      const verdict = await this.sh(`corpgrid verify ../results/${id} --grid-key ${this.#office.grid.gridKey} --json`);
      assert.partialDeepStrictEqual(JSON.parse(verdict), { valid: shards, invalid: 0 });
      this.shardsReceived += shards;
    };
    return { id, owner: this, shards, collect };
  }

  async run(...args: Parameters<Person['submit']>): Promise<Submitted> {
    const job = await this.submit(...args);
    await job.collect();
    return job;
  }
}
