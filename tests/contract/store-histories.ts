import { needsOf } from '#contract/jobs/job-spec.ts';
import type { JobState } from '#contract/jobs/job-states.ts';
import { seededRandom } from '#runtime/simulation/random.ts';
import { partitionOf } from '#store/rules/partition.ts';
import type { Decided } from '#store/rows.ts';
import type { Change } from '#store/changes.ts';
import type { Candidate, Lease } from '#store/claims.ts';

import { DEVICES, FAR_EPOCH, JOBS, NODES, type Step, type HistoryRunner } from './store-history-runner.ts';
import { CAPABILITIES, greedy, object, spec } from './store-scene.ts';

/**
 * Random histories of store calls that do not depend on store-assigned ids (shards, fences). A step refers to the leases of an earlier step
 * by position, so it means the same on every store that has agreed so far.
 */

/** The last device reports no machine class. */
const CLASSES = new Map(DEVICES.map((id, n) => [id, { cpu: ['x', 'x', 'y', null][n] ?? null, gpu: null }]));
/** More than the number of shards in any history. */
const ALL = 100;

/** One step, or several that run concurrently in any order. */
export interface Round {
  readonly steps: readonly Step[];
}

/** Picks an earlier lease, preferring recent ones. */
function leaseOf({ leases }: HistoryRunner, which: number): Lease | undefined {
  return leases[leases.length - 1 - Math.floor(which ** 2 * leases.length)];
}

/** A placement that repeats the leases that another store granted. */
function sameAs(leases: readonly Lease[]) {
  return (candidates: readonly Candidate[]) =>
    leases.flatMap(({ job, index, device }) => {
      const shard = candidates.find((candidate) => candidate.job === job && candidate.index === index);
      return shard === undefined ? [] : { shardId: shard.shardId, device };
    });
}

/** Generates the history for a seed. */
export function historyOf(seed: number, rounds: number): readonly Round[] {
  const random = seededRandom(seed);
  const pick = <T>(list: readonly [T, ...T[]]): T => list[Math.floor(random() * list.length)] ?? list[0];
  const below = (n: number): number => Math.floor(random() * n);
  let at = 1_000;

  const epochOf = (runner: HistoryRunner, job: string, stale: boolean): number =>
    (stale ? runner.earlier : runner.epochs).get(partitionOf(job)) ?? 0;
  /** The job that most steps of the current round use. */
  let common = JOBS[0] ?? '';
  const job = (): string => (random() < 0.6 ? common : pick(JOBS as [string, ...string[]]));

  /** A change to an earlier lease, resolved against each store's own ids. */
  function change(): (runner: HistoryRunner) => Change | undefined {
    const which = random();
    const kind = random();
    const output = object(pick(['right', 'right', 'right', 'wrong']));
    const decision = pick(['none', 'none', 'another', 'accept', 'core'] as const);
    const state = pick(['suspect', 'expired', 'failed', 'released'] as const);
    const restsOn = random() < 0.2 ? below(3) : undefined;
    const core = pick([null, 'audit', 'dispute'] as const);
    const stale = random() < 0.03;
    const impostor = random() < 0.05 ? pick(DEVICES as [string, ...string[]]) : undefined;
    const signature = `${below(3)}`.padStart(128, '0');
    const reputationUpdates =
      random() < 0.2
        ? { app: object('m').sha256, updates: [{ device: pick(DEVICES as [string, ...string[]]), kind: 'voted' as const }] }
        : undefined;
    const now = (at += 10);
    return (runner) => {
      const lease = leaseOf(runner, which);
      if (lease === undefined) return undefined;
      const { partition, fence, job: id, shardId, index } = lease;
      const base = { partition, epoch: epochOf(runner, id, stale) };
      const device = impostor ?? lease.device;
      const vote = { fence, job: id, shardId, index, device, output, bytes: new Uint8Array([1, 2]), signature, refusal: null, at: now };
      if (kind < 0.45) {
        return {
          ...base,
          type: 'vote',
          vote,
          decision,
          ...(restsOn === undefined ? {} : { restsOn }),
          ...(reputationUpdates === undefined ? {} : { reputationUpdates }),
        };
      }
      if (kind < 0.6) return { ...base, type: 'refuse', vote: { ...vote, bytes: null, refusal: 'no' }, isLate: which < 0.5 };
      if (kind < 0.92) return { ...base, type: 'end', fence, state, reason: 'because', at: now };
      if (kind < 0.96) return { ...base, type: 'accept', job: id, shardId, output, restsOn: restsOn ?? 1 };
      return { ...base, type: 'reopen', job: id, shardId, core, at: now };
    };
  }

  function commit(): Step {
    const changes = Array.from({ length: 1 + below(4) }, change);
    return {
      description: `commit of ${changes.length}`,
      run: (runner) => runner.store.commit(changes.flatMap((make) => make(runner) ?? [])),
    };
  }

  /** The votes of one device on all its leases of a job, under one signature. */
  function votes(): Step {
    const which = random();
    const decision = pick(['none', 'accept', 'accept'] as const);
    const outputs = Array.from({ length: 8 }, () => object(pick(['right', 'right', 'right', 'wrong'])));
    const bytes = random() < 0.8 ? new Uint8Array([1, 2]) : null;
    const now = (at += 10);
    return {
      description: `votes under one signature`,
      async run(runner) {
        const chosen = leaseOf(runner, which);
        const leases = runner.leases.filter(({ job: id, device }) => id === chosen?.job && device === chosen.device);
        const leaves = new Uint8Array(32 * leases.length).fill(7);
        const changes = leases.map(({ partition, fence, job: id, shardId, index, device }, n): Change => {
          const signed = { signature: `${now}`.padStart(128, '0'), batch: { leaves, index: n } };
          const output = outputs[n % outputs.length] ?? object('right');
          const vote = { fence, job: id, shardId, index, device, output, bytes, ...signed, refusal: null, at: now };
          return { type: 'vote', partition, epoch: epochOf(runner, id, false), vote, decision };
        });
        return runner.store.commit(changes);
      },
    };
  }

  function move(): Step {
    const id = job();
    const [from, to] = pick<readonly [readonly JobState[], JobState]>([
      [['queued'], 'running'],
      [['running'], 'paused'],
      [['paused'], 'running'],
      [['running'], 'sealing'],
      [['sealing'], 'running'],
      [['running', 'paused'], 'failed'],
      [['queued', 'running', 'paused'], 'cancelled'],
    ]);
    const stale = random() < 0.05;
    const now = (at += 10);
    return { description: `move ${id} to ${to}`, run: (t) => t.store.moveJob(id, epochOf(t, id, stale), from, to, 'why', now) };
  }

  function seal(): Step {
    const id = job();
    const body = pick(['one', 'two']);
    const now = (at += 10);
    return {
      description: `seal ${id}`,
      run: (t) => t.store.seal({ job: id, body, signature: 'signed', sealedAt: now }, epochOf(t, id, false)),
    };
  }

  /** Random shard and trust settings for a job. */
  function jobSettings() {
    const count = 1 + below(3);
    const other = job();
    const quorum = 1 + below(3);
    const belief = random() < 0.2;
    const alike = random() < 0.3 ? { homogeneous: 'cpu' } : {};
    return spec({
      quorum,
      shards: random() < 0.1 ? { outputsOf: other, count } : { count },
      maxFailures: 1 + below(3),
      priority: below(3),
      ...(random() < 0.3 ? { merge: { module: object('m'), args: [] } } : {}),
      ...(belief ? { trust: { maxError: 0.01, ...alike } } : 'homogeneous' in alike ? { trust: { quorum, ...alike } } : {}),
      ...(random() < 0.2 ? { resources: { gpu: { count: 1 + below(2) } } } : {}),
      ...(random() < 0.15 ? { needs: [other] } : {}),
    });
  }

  function create(id = job()): Step {
    const wanted = jobSettings();
    const tenant = pick(['acme', 'ajax']);
    const now = (at += 10);
    return {
      description: `create ${id}`,
      run: (t) => t.store.createJob({ id, tenant, submittedBy: 'ann', spec: wanted, at: now }, epochOf(t, id, false)),
    };
  }

  function start(id: string): Step {
    const now = (at += 10);
    return { description: `start ${id}`, run: (t) => t.store.moveJob(id, epochOf(t, id, false), ['queued'], 'running', null, now) };
  }

  function claim(): Step {
    const devices = DEVICES.filter(() => random() < 0.6);
    const limit = 1 + below(6);
    const now = (at += 10);
    return {
      description: `claim for ${devices.join(' ')}`,
      run(t, seen?: readonly Lease[]) {
        const how = seen === undefined ? { limit, place: greedy(devices) } : { limit: ALL, place: sameAs(seen) };
        return t.store.claim({ epochs: t.epochs, devices, classes: CLASSES, at: now, ...how });
      },
      learn(t, leases: readonly Lease[]) {
        t.leases = [...t.leases, ...leases];
      },
    };
  }

  function remove(): Step {
    const id = job();
    return {
      description: `delete ${id}`,
      run: ({ store }, seen?: readonly string[]) => store.deleteJobs({ ids: seen ?? [id] }, 0),
      async learn({ store }) {
        while (await store.clearDeleted(2));
      },
    };
  }

  /** Resolves the `needs` of a queued job, which is the only change that a spec ever gets. */
  function resolve({ isAlone = true } = {}): Step {
    const id = job();
    const args = [`${below(3)}`];
    return {
      description: `resolve ${id}`,
      async run(t) {
        const found = await t.store.findJob(id);
        // These are two calls. A concurrent step could create the job between them, which would then get a foreign spec.
        if (!isAlone && found?.state !== 'queued') return false;
        const known = found?.spec ?? spec();
        const { shards } = known;
        const inputs = 'outputsOf' in shards ? { inputs: Array.from({ length: shards.count ?? 1 }, () => object('input')) } : shards;
        return t.store.resolveSpec(id, epochOf(t, id, false), { ...known, args, needs: needsOf(known), shards: inputs });
      },
    };
  }

  function checkpoint(): Step {
    const which = random();
    const steps = below(5);
    const kept = object(pick(['here', 'there']));
    const drops = random() < 0.3;
    const now = (at += 10);
    return {
      description: drops ? 'drop a checkpoint' : 'save a checkpoint',
      async run(t) {
        const lease = leaseOf(t, which);
        if (lease === undefined) return null;
        const { job: id, device, fence } = lease;
        if (drops) return t.store.dropCheckpoint(id, epochOf(t, id, false), 0, kept.sha256);
        return t.store.saveCheckpoint({ job: id, index: 0, device, fence, object: kept, steps, at: now }, epochOf(t, id, false));
      },
    };
  }

  /** Takes over the partitions of some jobs, while other steps may write to them or take them too. */
  function takeOver(): Step {
    const node = pick(NODES);
    const partitions = [...new Set([job(), job()].map(partitionOf))];
    const seen = new Map(partitions.map((partition) => [partition, FAR_EPOCH + below(20)]));
    const restarts = random() < 0.6;
    return {
      description: `${node} takes over ${partitions.join(' ')}`,
      run: (t) => t.cluster.takeOver(t.incarnations.get(node) ?? { id: node, incarnation: 0 }, partitions, seen),
      async learn(t, taken: ReadonlyMap<number, number>) {
        if (taken.size > 0) t.earlier = t.epochs;
        t.epochs = new Map([...t.epochs, ...taken]);
        if (restarts) await t.join(node);
      },
    };
  }

  function alone(): Step {
    if (random() < 0.05) return takeOver();
    const id = job();
    const device = pick(DEVICES as [string, ...string[]]);
    const now = (at += 10);
    const dice = random();
    if (dice < 0.2) return create();
    if (dice < 0.3) return start(id);
    if (dice < 0.55) return claim();
    if (dice < 0.59) return remove();
    if (dice < 0.64) return random() < 0.4 ? resolve() : checkpoint();
    if (dice < 0.68) return { description: `unblock ${id}`, run: (t) => t.store.unblockMerge(id, epochOf(t, id, false)) };
    if (dice < 0.75) return { description: `activate ${id}`, run: (t) => t.store.activateJob(id, epochOf(t, id, false)) };
    if (dice < 0.8) return { description: `session of ${device}`, run: (t) => t.store.openSession(device, CAPABILITIES, now) };
    if (dice < 0.85) {
      const sessionEpoch = below(4);
      return { description: `heartbeat of ${device}`, run: (t) => t.store.renewSessions([{ device, sessionEpoch }], now) };
    }
    if (dice < 0.9) {
      const state = pick(['absent', 'draining', 'present'] as const);
      const sessionEpoch = pick([null, 1, 2]);
      const endsAt = sessionEpoch && now;
      if (state === 'draining') return { description: `${device} drains until ${endsAt}`, run: (t) => t.store.setDrain(device, endsAt) };
      return { description: `${device} is ${state}`, run: (t) => t.store.setDeviceState(device, sessionEpoch, state, now) };
    }
    if (dice < 0.95) {
      const decided = new Map<number, Decided | null>([[0, null]]);
      return { description: `note what decided ${id}`, run: (t) => t.store.noteDecided(id, epochOf(t, id, false), decided) };
    }
    if (dice < 0.96) return { description: `pardon ${device}`, run: (t) => t.store.pardon(device, object('m').sha256, now) };
    if (dice < 0.975) {
      const tenant = pick(['acme', 'ajax']);
      const [maxRunning, maxGpus] = pick<readonly [number | null, number | null]>([[null, null], [2, null], [null, 3], [4, 2]]); // prettier-ignore
      return { description: `quota of ${tenant}`, run: (t) => t.store.setTenantPolicy(tenant, { weight: 1, maxRunning, maxGpus }, now) };
    }
    return {
      description: 'another coordinator takes all partitions',
      run: (t) => t.takeAll(),
      learn(t, epochs: ReadonlyMap<number, number>) {
        t.earlier = t.epochs;
        t.epochs = epochs;
      },
    };
  }

  /** A step that coordinators run concurrently. */
  function concurrentStep(): Step {
    if (random() < 0.15) return takeOver();
    const dice = random();
    if (dice < 0.35) return commit();
    if (dice < 0.5) return votes();
    if (dice < 0.7) return claim();
    if (dice < 0.8) return move();
    if (dice < 0.88) return seal();
    return pick([create, remove, () => resolve({ isAlone: false }), checkpoint])();
  }

  function next(): Round {
    common = pick(JOBS as [string, ...string[]]);
    const dice = random();
    if (dice < 0.4) return { steps: [alone()] };
    if (dice < 0.55) return { steps: [commit()] };
    if (dice < 0.65) return { steps: [votes()] };
    if (dice < 0.75) return { steps: [random() < 0.5 ? move() : seal()] };
    const steps = Array.from({ length: 2 + below(2) }, concurrentStep);
    // A claim that saw a job running is refused for its epoch after the job has stopped and was taken over. That is correct, but matches no
    // serial order of the three steps.
    const isTangled = [/^claim /, /^(move|seal) /, / takes over /].every((method) =>
      steps.some(({ description }) => method.test(description)),
    );
    return { steps: isTangled ? steps.slice(0, 2) : steps };
  }

  // Start with running jobs.
  const started = JOBS.flatMap((id) => [create(id), start(id), claim()]).map((step): Round => ({ steps: [step] }));
  return [...started, ...Array.from({ length: rounds - started.length }, next)];
}

/** All permutations of a short list. */
export function ordersOf<T>(things: readonly T[]): T[][] {
  if (things.length <= 1) return [[...things]];
  return things.flatMap((one, i) => ordersOf(things.filter((_, j) => j !== i)).map((rest) => [one, ...rest]));
}
