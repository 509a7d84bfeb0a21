import type { ClusterStore, NodeLife } from '#runtime/cluster/cluster-store.ts';
import type { Lease } from '#store/claims.ts';
import type { Store } from '#store/store.ts';

import { jobId, object } from './store-scene.ts';

export const JOBS = [jobId(1), jobId(2), jobId(3)];
export const DEVICES = ['a', 'b', 'c', 'd'];
export const NODES = ['x', 'y'] as const;
const LATER = 10_000_000;

/** One verb, or two that belong together. */
export interface Step {
  readonly told: string;
  /**
   * `seen`: what it answered with others beside it. Verbs that pass by what somebody else holds may do less then than they would alone:
   * here they do no more than that.
   */
  run(teller: Teller, seen?: unknown): Promise<unknown>;
  /** When all of its round have answered: what later rounds know of it. */
  learn?(teller: Teller, answer: unknown): void | Promise<void>;
}

/** What steps answered, in their order, and all that was there afterwards, if somebody looked. */
export interface Seen {
  /** With the store's own numbers; the name of the error where there was one. */
  readonly answers: readonly ({ readonly value: unknown } | { readonly error: string })[];
  /** The same, told alike by every store. */
  readonly told: { readonly answers: unknown; readonly everything: unknown };
}

/** A store in the middle of a history: what it has answered, and the names by which its numbers are told. */
export class Teller {
  readonly store: Store;
  readonly cluster: ClusterStore;
  /** The newest life of each coordinator. */
  lives: ReadonlyMap<string, NodeLife> = new Map();
  epochs: ReadonlyMap<number, number> = new Map();
  /** Epochs of the time before somebody else took the partitions. */
  earlier: ReadonlyMap<number, number> = new Map();
  leases: readonly Lease[] = [];
  #names: ReadonlyMap<string, string> = new Map();

  constructor(store: Store, cluster: ClusterStore) {
    this.store = store;
    this.cluster = cluster;
  }

  /** What has to be there before a history begins: two devices of one owner, one of another, and a trusted one. */
  async prepare(): Promise<void> {
    this.epochs = await this.store.takePartitions('first');
    for (const node of NODES) await this.join(node);
    for (const [n, id] of DEVICES.entries()) {
      const who = id === 'd' ? { trusted: true } : { owner: id === 'c' ? 'ben' : 'ann' };
      await this.store.createEnrolmentToken({ hash: `token of ${id}`, name: 'office', uses: 1, expiresAt: LATER, createdAt: n, ...who });
      await this.store.enrol(`token of ${id}`, { id, name: id, publicKey: `key of ${id}` }, 1_000);
    }
  }

  /** Begins a life whose lease outlasts the history. What the life before it owned can be taken. */
  async join(id: string): Promise<void> {
    const life = await this.cluster.join({ id, address: id, host: id, publicKey: `key of ${id}`, weight: 1 }, LATER);
    this.lives = new Map([...this.lives, [id, life]]);
  }

  async atOnce(steps: readonly Step[], look: boolean): Promise<Seen> {
    return this.#seen(steps, await Promise.all(steps.map((step) => this.#answer(step))), look);
  }

  /** The same steps one after the other, each as it was seen with the others beside it. */
  async inOrder(steps: readonly Step[], order: readonly Step[], seen: Seen): Promise<Seen> {
    const answers = new Map<Step, Seen['answers'][number]>();
    for (const step of order) answers.set(step, await this.#answer(step, seen.answers[steps.indexOf(step)]));
    return this.#seen(
      steps,
      steps.flatMap((step) => answers.get(step) ?? []),
      seen.told.everything !== null,
    );
  }

  /** Answers how it forgets all that it learns from here on. */
  bookmark(): () => void {
    const { epochs, earlier, leases, lives } = this;
    const names = this.#names;
    return () => {
      Object.assign(this, { epochs, earlier, leases, lives });
      this.#names = names;
    };
  }

  async #answer(step: Step, seen?: Seen['answers'][number]): Promise<Seen['answers'][number]> {
    try {
      return { value: await step.run(this, seen !== undefined && 'value' in seen ? seen.value : undefined) };
    } catch (error) {
      return { error: error instanceof Error ? error.name : typeof error };
    }
  }

  async #seen(steps: readonly Step[], answers: Seen['answers'], look: boolean): Promise<Seen> {
    const known = this.leases.length;
    for (const [n, step] of steps.entries()) {
      const answer = answers[n];
      if (answer !== undefined && 'value' in answer) await step.learn?.(this, answer.value);
    }
    // By their names one can tell which of two fences is the newer one: much is answered in that order.
    const fences = this.leases.slice(known).map(({ fence }) => fence.seq);
    for (const seq of fences.sort((x, y) => x - y)) this.#named('seq', seq);
    const told = this.#told(answers.map((answer) => ('value' in answer ? answer.value : answer.error)));
    return { answers, told: { answers: told, everything: look ? await this.#everything() : null } };
  }

  /** All that can be seen of the jobs and devices. */
  async #everything(): Promise<unknown> {
    const { store } = this;
    const jobs = [];
    for (const id of JOBS) {
      jobs.push({
        job: await store.findJob(id),
        shards: await store.shardsOf(id),
        states: await store.shardStates(id),
        attempts: await store.attemptsOf(id, null),
        votes: await store.votesOf(id, null),
        audits: await store.auditsOf(id),
        manifest: await store.findManifest(id),
        logged: await store.logPosition(id),
        checkpoints: await store.checkpointsOf(id, 0),
      });
    }
    const standings = await store.standings({ app: object('m').sha256 });
    return this.#told({
      jobs,
      tallies: await store.tallyJobs(JOBS),
      devices: await store.listDevices(),
      standings: [...standings].sort((x, y) => (x.device < y.device ? -1 : 1)),
      listed: await store.listJobs({ tenant: null, limit: JOBS.length }, 0),
      open: await store.openJobs(Array.from({ length: 256 }, (_, partition) => partition)),
      log: await store.manifestLog(0),
    });
  }

  /** With every number that the store chose replaced by the order in which it came up. */
  #told(value: unknown, key = ''): unknown {
    if (value instanceof Uint8Array) return Buffer.from(value).toString('hex');
    if (value instanceof Map) return this.#told([...value].sort(([x], [y]) => (x < y ? -1 : 1)));
    if (value instanceof Set) return [...value].map((one) => String(this.#told(one))).toSorted((x, y) => (x < y ? -1 : 1));
    if (Array.isArray(value)) return value.map((one) => this.#told(one));
    if (typeof value === 'number' && (key === 'seq' || key === 'shardId' || key === 'epoch')) return this.#named(key, value);
    if (typeof value !== 'object' || value === null) return value;
    // Only a shard's row has both: its id is the store's own number.
    const isShard = 'wanted' in value && 'id' in value;
    return Object.fromEntries(
      Object.entries(value)
        .filter(([, field]) => field !== undefined)
        .sort(([x], [y]) => (x < y ? -1 : 1))
        .map(([name, field]) => [name, this.#told(field, isShard && name === 'id' ? 'shardId' : name)]),
    );
  }

  #named(kind: string, number: number): string {
    const key = `${kind} ${number}`;
    const known = this.#names.get(key);
    if (known !== undefined) return known;
    const name = `${kind} no. ${this.#names.size + 1}`;
    this.#names = new Map([...this.#names, [key, name]]);
    return name;
  }
}
