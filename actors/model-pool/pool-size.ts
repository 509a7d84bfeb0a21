import { checkLoadable } from '#actors/services/models/model-need.ts';
import { UPSTREAM_SEQUENCES, UPSTREAM_SIZE } from '#contract/inference/models.ts';
import { keyOfScope } from '#contract/pools/pool-rules.ts';
import type { Reply } from '#runtime/actor/actor.ts';
import { GridError } from '#runtime/errors.ts';

import { Autoscale, type PoolLoad } from './autoscale.ts';
import { ASSUMED_SLOTS } from './pool-choice.ts';
import type { PoolParts } from './pool-parts.ts';
import type { ReplicaEntry } from './replica-entry.ts';
import { canWait } from './request-queues.ts';

/** Adds and removes replicas, automatically as the traffic changes and at an operator's request. */
export class PoolSize {
  readonly #parts: PoolParts;
  readonly #autoscale = new Autoscale();

  constructor(parts: PoolParts) {
    this.#parts = parts;
  }

  /** An upstream that states no number of slots counts as few, because no other request can overtake those in its own queue. */
  get slots(): number {
    const { hosts, replicas, servers } = this.#parts;
    const isUpstream = servers === undefined && hosts.model.size === UPSTREAM_SIZE;
    return replicas.assignable.reduce(
      (sum, { capacity }) => sum + (isUpstream && capacity === UPSTREAM_SEQUENCES ? ASSUMED_SLOTS : capacity),
      0,
    );
  }

  /** Loads a model that is set to be kept loaded. */
  restoreKept(): void {
    const { hosts, replicas, splits } = this.#parts;
    if (replicas.isBelowMinReplicas && !replicas.grow(1) && !hosts.fitsWhole) splits.grow(replicas.assignable.length === 0);
  }

  /** Adds replicas while the queue is long, and removes one after a long time of low use. The devices' ledgers decide whether the memory is free. */
  scale(): void {
    const { hosts, replicas, splits, queues, servers } = this.#parts;
    const load = this.#measureLoad();
    // An upstream queues requests where the grid cannot see them, and using another one takes no memory.
    if (servers === undefined && load.slotsOfOne === UPSTREAM_SEQUENCES && load.active > load.ready && load.waiting === 0)
      return void replicas.grow(1);
    const scaling = this.#autoscale.decide(load);
    if (scaling === null) return;
    if ('shrink' in scaling) return replicas.shrink();
    if (servers !== undefined) {
      for (const entry of replicas.all) entry.retiring = false;
      const first = queues.items.find(({ scope }) => scope.limits?.devices === undefined);
      return first && servers.start({ claimant: 'batch', scope: first.scope });
    }
    const forImages = queues.items.every(({ images }) => images === true);
    const scopes = [...new Map(queues.items.map(({ scope }) => [keyOfScope(scope), scope])).values()];
    const useless = new Set([...hosts.outside(scopes), ...(forImages ? replicas.textOnly : [])]);
    // A load for batches leaves jobs their memory.
    const claimant = queues.items.every(canWait) ? 'batch' : undefined;
    if (!replicas.grow(scaling.grow, useless, claimant) && !forImages && !hosts.fitsWhole) splits.grow(false, scopes[0], claimant);
  }

  load(device: string | undefined, forTrial = false): void {
    const { context, hosts, replicas, splits, servers } = this.#parts;
    if (servers !== undefined) return servers.load(device);
    checkLoadable(hosts.model.name, hosts.stored, 'name');
    if (forTrial) {
      // The test load after a pull prefers trusted devices, because the admin has had no chance yet to limit the model to them.
      const serving = [...hosts.serving.values()];
      const candidates = serving.some(({ trusted }) => trusted) ? serving.filter(({ trusted }) => trusted) : serving;
      const eligible = new Set(candidates.map((one) => one.device));
      return replicas.loadOn(device, (id) => eligible.has(id));
    }
    if (device === undefined && !hosts.fitsWhole && splits.isPossible)
      return context.answerLater((reply: Reply<void>) => splits.load(reply));
    replicas.loadOn(device);
  }

  unload(device: string | undefined): void {
    const { hosts, replicas, splits, queues, servers } = this.#parts;
    const { name } = hosts.model;
    if (device === undefined && hosts.settings.keepLoaded) {
      throw new GridError('CONFLICT', `model ${name} cannot be unloaded while it is set to be kept loaded`, {
        fix: `turn that off first with \`corpgrid models set ${name} --keep-loaded off\``,
      });
    }
    const wasReady = replicas.all.some(({ state }) => state === 'ready');
    if (device === undefined) servers?.cancelStarts();
    splits.unloadOn(device);
    replicas.unloadOn(device);
    if (wasReady || device !== undefined) return;
    // Requests that waited for the load would start it again immediately.
    for (const { owner, scope } of queues.drain()) owner.noReplica(servers?.whyNot(scope) ?? replicas.whyNot({ scope }, splits.whyNot()));
  }

  #measureLoad(): PoolLoad {
    const { context, replicas, queues } = this.#parts;
    const now = context.clock.now();
    const ready = replicas.assignable;
    const sum = (of: (entry: ReplicaEntry) => number): number => ready.reduce((total, entry) => total + of(entry), 0);
    // Requests with `readyOnly` do not justify another replica.
    const counted = queues.items.filter(({ readyOnly }) => readyOnly !== true);
    return {
      now,
      waiting: counted.reduce((total, { piece }) => total + 1 + (piece?.following ?? 0), 0),
      oldestMs: counted.reduce((oldest, { since }) => Math.max(oldest, now - since), 0),
      ready: ready.length,
      coming: replicas.awaited.length,
      slots: sum((r) => r.capacity),
      slotsOfOne: Math.min(...ready.map((r) => r.capacity)),
      active: sum((r) => r.active),
    };
  }
}
