import { readdirSync, readFileSync } from 'node:fs';
import { stripTypeScriptTypes } from 'node:module';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

import { deploymentId } from '#actors/deployment/deployment-service.ts';
import { seededRandom } from '#runtime/simulation/random.ts';
import { connect, type Deployment } from '#sdk/index.ts';
import { partitionOf } from '#store/rules/partition.ts';
import { writeTree } from '#tests/support/environments.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { FAULTS, type Victims } from './faults.ts';
import { addressOf, run } from './hosts.ts';
import { type Production, urlOf } from './production.ts';
import { Register } from './register.ts';
import { streamText } from './stream.ts';

/** One call of a register. Times are in microseconds. A call without a reply has neither `end` nor `found`. */
export interface Call {
  readonly client: number;
  readonly register: string;
  readonly kind: 'read' | 'write' | 'swap';
  readonly expected: number;
  readonly value: number;
  readonly start: number;
  end?: number;
  found?: number;
}

export interface Outcome {
  readonly history: readonly Call[];
  /** The longest call that began before the repair, of the clients with both addresses and of the one behind the load balancer. */
  readonly longestWaitMs: { readonly direct: number; readonly balanced: number };
  /** Whether every client was served again while the fault lasted. */
  readonly hasResumed: boolean;
  /** What is wrong with the array job's files and the stream's text. */
  readonly problems: readonly string[];
}

/** A fault outlasts a lease, and then ends as soon as all clients are served. */
const FAULT_MS = { least: 7_000, most: 40_000 };
const SHARDS = 4;
const LINES = 30_000;
const BALANCED = 2;
const now = (): number => Math.round(performance.now() * 1_000);

/** Calls of entities, an array job and a stream, all under way when a fault strikes. */
export class Workload {
  readonly #grid: Production;
  #reference = '';
  #values = 0;

  constructor(grid: Production) {
    this.#grid = grid;
  }

  async prepare(): Promise<void> {
    const { key, pin } = this.#grid;
    const source = stripTypeScriptTypes(readFileSync(path.join(import.meta.dirname, 'register.ts'), 'utf8'));
    writeTree('module', { 'register.mjs': source.replace('#sdk/actors.ts', 'corpgrid/actors') });
    const client = await connect({ url: urlOf('grid'), key, pin });
    await client.deploy({
      module: 'register.mjs',
      name: 'registers',
      cwd: path.resolve('module'),
      environment: false,
      resources: { cores: 0.25 },
      limits: { memoryMiB: 256 },
    });
    await this.#grid.untilHealthy();
    this.#reference = await streamText([urlOf('one')], key);
    if (this.#reference.length < 1_500) throw new Error(`the stream fails without a fault: ${this.#reference}`);
  }

  async suffer(fault: string): Promise<Outcome> {
    const grid = this.#grid;
    await grid.untilHealthy();
    const partition = partitionOf(deploymentId({ tenant: 'default', name: 'registers' }));
    const history: Call[] = [];
    const calling = new AbortController();
    const urls = [`${urlOf('one')},${urlOf('two')}`, `${urlOf('two')},${urlOf('one')}`, urlOf('grid')];
    const clients = urls.map(async (url, client) => {
      const registers = (await connect({ url, key: grid.key, pin: grid.pin })).deployments.get('registers');
      await this.#call(registers, client, fault, history, calling.signal);
    });
    const areServed = (since: number): boolean =>
      urls.every((_, n) => history.some(({ client, start, end }) => client === n && start >= since && end));
    try {
      await waitUntil('the clients are served', () => areServed(0));
      const host = await grid.sql(`select n.host from partitions p join cluster_nodes n on n.id = p.coordinator where p.id = ${partition}`);
      const [owner, other] = host === 'one' ? (['one', 'two'] as const) : (['two', 'one'] as const);
      const job = this.#runJob(fault, `${urlOf(owner)},${urlOf(other)}`);
      await Promise.race([
        job,
        waitUntil('a shard runs', () =>
          grid.client.jobs().then((all) => all.some(({ name, counts }) => name === fault && counts.leased > 0)),
        ),
      ]);
      const links = { a: await run('a', 'ss -Htn state established'), b: await run('b', 'ss -Htn state established') };
      const begun = Promise.withResolvers<string>();
      const stream = streamText([urlOf(owner), urlOf(other)], grid.key, begun.resolve);
      const agent = grid.agents.get(await Promise.race([begun.promise, stream])) === 'a' ? 'a' : 'b';
      const victims: Victims = { owner, other, agent, linked: links[agent].includes(`${addressOf('one')}:`) ? 'one' : 'two' };
      const repair = await FAULTS[fault]?.(victims, grid);
      const since = now() + FAULT_MS.least * 1_000;
      const hasResumed = await waitUntil('calls resume', () => areServed(since), FAULT_MS.most).then(
        () => true,
        () => false,
      );
      const repairedAt = now();
      calling.abort();
      await repair?.();
      const [ofJob, text] = await Promise.all([job, stream, ...clients]);
      const longest = (isBalanced: boolean): number =>
        Math.max(
          ...history
            .filter(({ client, start }) => (client === BALANCED) === isBalanced && start < repairedAt)
            .map(({ start, end = now() }) => end - start),
        ) / 1_000;
      const ofStream =
        text === this.#reference
          ? []
          : [`the stream has ${text.length} of ${this.#reference.length} characters, and ends: ${text.slice(-300)}`];
      return { history, hasResumed, longestWaitMs: { direct: longest(false), balanced: longest(true) }, problems: [...ofJob, ...ofStream] };
    } finally {
      calling.abort();
    }
  }

  async #call(registers: Deployment, client: number, fault: string, history: Call[], signal: AbortSignal): Promise<void> {
    const random = seededRandom(client + 1);
    while (!signal.aborted) {
      const register = `${fault}-${Math.floor(random() * 2)}`;
      const kind = (['read', 'write', 'swap'] as const)[Math.floor(random() * 3)] ?? 'read';
      const expected = history.findLast((call) => call.register === register && call.kind === 'write')?.value ?? 0;
      const call: Call = { client, register, kind, expected, value: (this.#values += 1), start: now() };
      history.push(call);
      const ref = registers.get(Register, register);
      await ref[kind]({ expected, value: call.value }, { timeoutMs: 60_000 })
        .then((found) => Object.assign(call, { found, end: now() }))
        .catch(() => undefined);
      await sleep(200);
    }
  }

  /** Returns what is wrong. The files are too large to travel in a vote, so they go through S3. */
  async #runJob(name: string, url: string): Promise<string[]> {
    const flags = `--name ${name} --no-workdir --array 1-${SHARDS} --cpus 0.25 --memory 64M --output '*.txt' --out results/${name}`;
    try {
      await this.#grid.corpgrid(`run ${flags} -- sh -c 'sleep $((2 * {index})); seq {index} ${LINES} > {index}.txt'`, url);
    } catch (error) {
      return [String(error)];
    }
    const folder = path.join('results', name);
    const files = readdirSync(folder, { recursive: true, encoding: 'utf8' });
    return Array.from({ length: SHARDS }, (_, n) => n + 1).flatMap((index) => {
      const file = files.find((one) => path.basename(one) === `${index}.txt`);
      const expected = Array.from({ length: LINES - index + 1 }, (_, n) => `${index + n}\n`).join('');
      return file !== undefined && readFileSync(path.join(folder, file), 'utf8') === expected ? [] : `${index}.txt is missing or wrong`;
    });
  }
}
