import type { ClusterStore, NodeIncarnation } from '#runtime/cluster/cluster-store.ts';
import type { Lease } from '#store/claims.ts';
import type { Store } from '#store/store.ts';
import { takePartitions } from '#tests/support/take-partitions.ts';

import { jobId, object } from './store-scene.ts';

export const JOBS = [jobId(1), jobId(2), jobId(3)];
export const DEVICES = ['a', 'b', 'c', 'd'];
export const NODES = ['x', 'y'] as const;
/** An epoch above any wall clock time. With it as `seen`, every store assigns the same epochs. */
export const FAR_EPOCH = 10 ** 14;
const LATER = 10_000_000;

/** One store call, or two that belong together. */
export interface Step {
  readonly description: string;
  /**
   * `seen` is the step's result when it ran concurrently. Methods that skip locked rows may do less then than they would alone, so the
   * replay does no more than that.
   */
  run(runner: HistoryRunner, seen?: unknown): Promise<unknown>;
  /** Records the result for later rounds, after all steps of this round have finished. */
  learn?(runner: HistoryRunner, answer: unknown): void | Promise<void>;
}

/** The results of steps in order, and the state afterwards if it was read. */
export interface Seen {
  /** The raw results with the store's own ids, or the name of the error. */
  readonly answers: readonly ({ readonly value: unknown } | { readonly error: string })[];
  /** The same results, normalized so that they are equal across stores. */
  readonly normalized: { readonly answers: unknown; readonly everything: unknown };
}

/** Runs a history on one store, and normalizes the ids that the store assigns. */
export class HistoryRunner {
  readonly store: Store;
  readonly cluster: ClusterStore;
  /** The latest incarnation of each coordinator. */
  incarnations: ReadonlyMap<string, NodeIncarnation> = new Map();
  epochs: ReadonlyMap<number, number> = new Map();
  /** The epochs before another coordinator took the partitions. */
  earlier: ReadonlyMap<number, number> = new Map();
  leases: readonly Lease[] = [];
  #names: ReadonlyMap<string, string> = new Map();

  constructor(store: Store, cluster: ClusterStore) {
    this.store = store;
    this.cluster = cluster;
  }

  /** Creates the initial data: two devices of one owner, one of another, and a trusted one. */
  async prepare(): Promise<void> {
    this.epochs = await this.takeAll();
    for (const [n, id] of DEVICES.entries()) {
      const who = id === 'd' ? { trusted: true } : { owner: id === 'c' ? 'ben' : 'ann' };
      await this.store.createEnrolmentToken({ hash: `token of ${id}`, name: 'office', uses: 1, expiresAt: LATER, createdAt: n, ...who });
      await this.store.enrol(`token of ${id}`, { id, name: id, publicKey: `key of ${id}` }, 1_000);
    }
  }

  /** Restarts the coordinators, which frees their partitions, and lets a third one take all of them. */
  async takeAll(): Promise<ReadonlyMap<number, number>> {
    for (const node of NODES) await this.join(node);
    return takePartitions(this.cluster, 'third', FAR_EPOCH);
  }

  /** Starts an incarnation whose lease outlasts the history. The previous incarnation's partitions become free. */
  async join(id: string): Promise<void> {
    const incarnation = await this.cluster.join(
      { id, address: id, host: id, publicKey: `key of ${id}`, weight: 1, reach: { rank: 1, peers: [] } },
      LATER,
    );
    this.incarnations = new Map([...this.incarnations, [id, incarnation]]);
  }

  async concurrently(steps: readonly Step[], look: boolean): Promise<Seen> {
    return this.#seen(steps, await Promise.all(steps.map((step) => this.#answer(step))), look);
  }

  /** Replays the steps serially, each limited to what it did when it ran concurrently. */
  async inOrder(steps: readonly Step[], order: readonly Step[], seen: Seen): Promise<Seen> {
    const answers = new Map<Step, Seen['answers'][number]>();
    for (const step of order) answers.set(step, await this.#answer(step, seen.answers[steps.indexOf(step)]));
    return this.#seen(
      steps,
      steps.flatMap((step) => answers.get(step) ?? []),
      seen.normalized.everything !== null,
    );
  }

  /** Returns a function that restores the current state of this runner. */
  bookmark(): () => void {
    const { epochs, earlier, leases, incarnations } = this;
    const names = this.#names;
    return () => {
      Object.assign(this, { epochs, earlier, leases, incarnations });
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
    // Name the fences in ascending order, because many results are sorted by fence.
    const fences = this.leases.slice(known).map(({ fence }) => fence.seq);
    for (const seq of fences.sort((x, y) => x - y)) this.#named('seq', seq);
    const normalized = this.#normalize(answers.map((answer) => ('value' in answer ? answer.value : answer.error)));
    return { answers, normalized: { answers: normalized, everything: look ? await this.#everything() : null } };
  }

  /** Reads the whole visible state of jobs and devices. */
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
        audits: await store.listShardAudits([id], 1_000),
        manifest: await store.findManifest(id),
        logged: await store.logPosition(id),
        checkpoints: await store.checkpointsOf(id, 0),
      });
    }
    const reputations = await store.reputations({ app: object('m').sha256 });
    return this.#normalize({
      jobs,
      tallies: await store.tallyJobs(JOBS),
      devices: await store.listDevices(),
      reputations: [...reputations].sort((x, y) => (x.device < y.device ? -1 : 1)),
      listed: await store.listJobs({ tenant: null, limit: JOBS.length }, 0),
      open: await store.unfinishedJobs(Array.from({ length: 256 }, (_, partition) => partition)),
      log: await store.manifestLog(0),
    });
  }

  /** Replaces every id that the store assigned with the order of its first appearance. */
  #normalize(value: unknown, key = ''): unknown {
    if (value instanceof Uint8Array) return Buffer.from(value).toString('hex');
    if (value instanceof Map) return this.#normalize([...value].sort(([x], [y]) => (x < y ? -1 : 1)));
    if (value instanceof Set) return [...value].map((one) => String(this.#normalize(one))).toSorted((x, y) => (x < y ? -1 : 1));
    if (Array.isArray(value)) return value.map((one) => this.#normalize(one));
    if (typeof value === 'number' && (key === 'seq' || key === 'shardId' || key === 'epoch')) return this.#named(key, value);
    if (typeof value !== 'object' || value === null) return value;
    // Only a shard's row has both fields, and its id is assigned by the store.
    const isShard = 'wanted' in value && 'id' in value;
    return Object.fromEntries(
      Object.entries(value)
        .filter(([, field]) => field !== undefined)
        .sort(([x], [y]) => (x < y ? -1 : 1))
        .map(([name, field]) => [name, this.#normalize(field, isShard && name === 'id' ? 'shardId' : name)]),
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
