import { DEFAULT_SETTINGS, type ModelSettings } from '#contract/inference/model-settings.ts';
import type { GenerationRef } from '#actors/generation/generation.protocol.ts';
import type { Services } from '#actors/services.ts';
import { defineActor } from '#runtime/actor/actor.ts';
import { GridError } from '#runtime/errors.ts';
import type { ModelRow } from '#store/rows.ts';
import type { StoredModelRow } from '#store/stored-models.ts';

import { Autoscale, type PoolLoad } from './autoscale.ts';
import { FairQueue } from './fair-queue.ts';
import { ModelHosts } from './model-hosts.ts';
import { ModelPoolProtocol, type Acquirer, type ModelPoolRef, type ModelsRef, type ServingDevice } from './model-pool.protocol.ts';
import { bestFor, runningByKey, victimOf, type Active } from './model-pool.state.ts';
import {
  acquireAny,
  avoidedOf,
  canServe,
  excludedAmong,
  hasFreeSlot,
  byAvailability,
  reportsOf,
  type ReportedPool,
} from './pool-choice.ts';
import { RecentSpeeds } from './recent-speeds.ts';
import { type Entry, isComing } from './replica-entry.ts';
import { AVOIDED_IDLE_MS, Replicas } from './replicas.ts';
import { Splits } from './split/splits.ts';

/** The capacity of each queue. When it is full, the key with the most queued requests gets BUSY. */
const MAX_WAITING = 4_096;

/** What is known about a model before its pool has received any message. */
export interface KnownModel {
  /** The file that the grid stores, or null. */
  readonly stored: StoredModelRow | null;
  readonly settings?: ModelSettings;
  /** The offers of connected devices that have their own copy of the file. */
  readonly offers: readonly Parameters<ModelPoolRef['offered']>[0][];
}

export interface ModelPoolArgs {
  readonly services: Services<'reputations' | 'updateStoredModel'>;
  readonly model: ModelRow;
  /** Requested whenever the pool starts, because a pool that crashed has already consumed the earlier messages. */
  readonly known: () => KnownModel;
  /** Connected devices that can serve models, by id. The models actor maintains this map. */
  readonly serving: ReadonlyMap<string, ServingDevice>;
  /** The models of all coordinators, through which a split finds its machines. */
  readonly allModels: () => ModelsRef;
}

/** How often the list of quarantined devices is read again. */
const REVIEW_MS = 30_000;

/** Pools whose views of the devices differ could otherwise send a request back and forth. */
const MAX_REDIRECTS = 3;

/** How often the pool decides whether to scale. */
const SCALE_MS = 1_000;

type Waiting = Acquirer & { readonly since: number };

/** True for batches and other low-priority requests. */
const canWait = ({ priority = 0 }: Pick<Acquirer, 'priority'>): boolean => priority < 0;

/**
 * Manages one model's replicas and the queues in front of them. Simultaneous requests cause one load, for which all of them wait. When all
 * slots are taken, the queue is fair between API keys, and a key with nothing running may preempt the key with the most slots.
 *
 * Low-priority requests have a second queue, which is served after the first; normal requests preempt them. Each queue counts usage
 * separately, so a night of batches does not delay a key's interactive requests in the morning.
 */
export const modelPoolActor = defineActor({
  protocol: ModelPoolProtocol,
  mailbox: { capacity: 16_384 },
  start(context, args: ModelPoolArgs) {
    const { services, model, serving, allModels } = args;
    const { stored, offers, settings = DEFAULT_SETTINGS } = args.known();
    const hosts = new ModelHosts({ model, stored, settings, serving });
    const replicas = new Replicas({ context, services, hosts, changed: serve });
    const splits = new Splits({ context, services, hosts, replicas, allModels, hasQueue: () => waiting() > 0, changed: serve });
    const first = new FairQueue<Waiting>();
    const later = new FairQueue<Waiting>();
    const queues = [first, later];
    const autoscale = new Autoscale();
    const speeds = new RecentSpeeds();
    const active = new Map<GenerationRef, Active>();
    /** The model's pools on other coordinators, as learned from acquirers. */
    let peers: ReadonlySet<ModelPoolRef> = new Set();
    let isAskingPeers = false;
    /** The replicas on which each generation holds a slot (several while it moves), and the function that stops watching it. */
    const slots = new Map<GenerationRef, { readonly replicas: Entry[]; readonly unwatch: () => void }>();
    let closed = false;
    let reloadedAs: ModelPoolRef | null = null;

    const waiting = (): number => first.size + later.size;

    context.showState(() => ({
      model: model.name,
      waiting: waiting(),
      replicas: replicas.all.map(({ ref: _ref, split, ...rest }) => ({ ...rest, stages: split?.devices })),
    }));

    for (const offer of offers) replicas.offered(offer);
    context.every(AVOIDED_IDLE_MS / 2, () => replicas.releaseIdle());
    context.every(SCALE_MS, scale);
    context.every(SCALE_MS, offloadToPeers);
    context.every(REVIEW_MS, review);
    review();
    // Waiting generations must ask again, here or elsewhere.
    context.onStop(() => {
      for (const { owner } of queues.flatMap((queue) => queue.items)) owner.gone(context.self);
    });

    /** Polls the store, because other coordinators quarantine devices too, and administrators end quarantines. */
    function review(): void {
      context.pipe(services.store.reputations({ app: model.sha256 }), (result) => {
        if (!result.ok) return;
        replicas.quarantined = result.value.filter((row) => row.quarantine !== null).map((row) => row.device);
        splits.review();
        if (waiting() > 0) serve();
      });
    }

    /** Adds replicas while the queue is long, and removes one after a long time of low use. The devices' ledgers decide whether the memory is free. */
    function scale(): void {
      // No message announces that a download is too slow, so check periodically.
      if (waiting() > 0 && replicas.all.some(isComing)) serve();
      if (!closed && replicas.lacksKept && !replicas.grow(1) && !hosts.fitsWhole) splits.grow(true);
      const scaling = autoscale.decide(loadNow());
      if (scaling === null) return;
      const needsImages = (): boolean => queues.every(({ items }) => items.every(({ images }) => images === true));
      if ('grow' in scaling) grow(scaling.grow, needsImages());
      else replicas.shrink();
    }

    function grow(count: number, forImages: boolean): void {
      if (!replicas.grow(count, forImages ? replicas.textOnly : []) && !forImages && !hosts.fitsWhole) splits.grow(false);
    }

    /** Starts a load for a waiting request. A pool is returned if a split replica is starting on its coordinator. */
    function loadFor({ images, redirects = 0 }: Acquirer, exclude: readonly string[]): 'loading' | 'later' | 'nowhere' | ModelPoolRef {
      const whole = replicas.loadFor(exclude);
      if (whole !== 'nowhere' || images === true || replicas.coolsDown(exclude)) return whole;
      const split = splits.loadFor(exclude);
      return typeof split !== 'string' && redirects >= MAX_REDIRECTS ? 'nowhere' : split;
    }

    /** Moves queued requests to other coordinators that have free slots, or that alone could have the model ready soon. */
    function offloadToPeers(): void {
      if (waiting() === 0 || peers.size === 0 || isAskingPeers) return;
      isAskingPeers = true;
      context.pipe(reportsOf([...peers]), (result) => {
        isAskingPeers = false;
        if (!result.ok) return;
        // A pool that did not reply is dropped until an acquirer names it again.
        peers = new Set(result.value.map(({ pool }) => pool));
        while (moveOne(result.value));
      });
    }

    function moveOne(others: readonly ReportedPool[]): boolean {
      for (const { queue, key, next } of inTurn(true)) {
        const exclude = [...excludedAmong(others, next), ...(next.notAvoided === true ? others.flatMap(avoidedOf) : [])];
        const [best, ...rest] = byAvailability(others, exclude);
        if (best === undefined || !(hasFreeSlot(best, exclude) || (isStuck(next) && canServe(best, exclude)))) continue;
        queue.take(key, next);
        queue.charge(key, 1);
        best.sent += 1;
        forward(next, [best.pool, ...rest.map(({ pool }) => pool), context.self]);
        return true;
      }
      return false;
    }

    /** Whether the request is waiting for a machine to cool down, or for a download that is too slow. */
    function isStuck(next: Acquirer): boolean {
      const exclude = excludedFor(next);
      const isReady = replicas.open.some(({ device }) => !exclude.includes(device));
      return next.readyOnly !== true && !isReady && !replicas.comesSoon(exclude);
    }

    function loadNow(): PoolLoad {
      const now = context.clock.now();
      const ready = replicas.open;
      const sum = (of: (entry: Entry) => number): number => ready.reduce((total, entry) => total + of(entry), 0);
      // Requests with `readyOnly` do not justify another replica.
      const counted = queues.flatMap((queue) => queue.items).filter(({ readyOnly }) => readyOnly !== true);
      return {
        now,
        waiting: counted.length,
        oldestMs: counted.reduce((oldest, { since }) => Math.max(oldest, now - since), 0),
        ready: ready.length,
        coming: replicas.awaited.length,
        slots: sum((r) => r.capacity),
        slotsOfOne: Math.min(...ready.map((r) => r.capacity)),
        active: sum((r) => r.active),
      };
    }

    function serve(): void {
      while (waiting() > 0 && serveOne());
    }

    /** Yields each key's first request and, with `withOthers`, its later requests that exclude different devices. */
    function* inTurn(withOthers: boolean): Generator<{ queue: FairQueue<Waiting>; key: string; next: Waiting }> {
      for (const queue of queues.filter(({ size }) => size > 0)) {
        for (const key of queue.keys(runningByKey(active.values(), queue === later))) {
          const tried = new Set<string>();
          for (const next of queue.itemsOf(key)) {
            const not = `${next.exclude.join()} ${next.notAvoided === true} ${next.images === true}`;
            if (!tried.has(not)) yield { queue, key, next };
            if (!withOthers) break;
            tried.add(not);
          }
        }
      }
    }

    function excludedFor({ exclude: given, notAvoided, images }: Acquirer): readonly string[] {
      const exclude = images === true ? [...given, ...replicas.textOnly] : given;
      const { barred } = replicas;
      const avoided = notAvoided === true ? replicas.avoided : [];
      return replicas.withHeads(barred.length + avoided.length === 0 ? exclude : [...exclude, ...barred, ...avoided]);
    }

    /** Serves the first key that can be served. False when none can be served now. */
    function serveOne(): boolean {
      let wantsSlot: Acquirer | undefined;
      const hasFree = bestFor([], replicas.all, replicas.barred) !== undefined;
      // A request that waits for a machine to cool down starts no load, so it must not block the requests behind it.
      for (const { queue, key, next } of inTurn(hasFree || replicas.coolsDown([]))) {
        const exclude = excludedFor(next);
        const entry = bestFor(next.prompt ?? [], replicas.all, exclude);
        if (entry !== undefined) {
          queue.take(key, next);
          admit(next, entry);
          return true;
        }
        const ready = replicas.open.some(({ device }) => !exclude.includes(device));
        // An audit never preempts a slot, not even a batch's.
        if (ready) {
          wantsSlot ??= canWait(next) && next.readyOnly === true ? undefined : next;
          continue;
        }
        const load = next.readyOnly === true ? 'nowhere' : loadFor(next, exclude);
        if (typeof load !== 'string') {
          queue.take(key, next);
          forward({ ...next, redirects: (next.redirects ?? 0) + 1 }, [load, ...(next.elsewhere ?? []).filter((pool) => pool !== load)]);
          return true;
        }
        if (load === 'nowhere') {
          const { elsewhere = [], lastWaits = false } = next;
          const coolsDown = next.readyOnly !== true && replicas.coolsDown(exclude);
          // No other replica is left to ask.
          if (coolsDown && elsewhere.length === 0) continue;
          queue.take(key, next);
          if (coolsDown && !lastWaits) forward({ ...next, lastWaits: true }, [...elsewhere, context.self]);
          else forward(next, elsewhere);
          return true;
        }
      }
      if (wantsSlot !== undefined) preemptFor(wantsSlot);
      return false;
    }

    function forward(acquirer: Acquirer, pools: readonly ModelPoolRef[]): void {
      const asked = [...new Set([...(acquirer.asked ?? []), context.self])];
      const splitFailure = splits.failure ?? acquirer.splitFailure;
      if (acquireAny({ ...acquirer, asked, splitFailure }, pools) === undefined)
        acquirer.owner.noReplica(replicas.whyNot(acquirer.images, splits.whyNot(splitFailure)));
    }

    function admit(acquirer: Acquirer, entry: Entry): void {
      const { owner, prompt } = acquirer;
      // If the generation has stopped because its client left, it takes no slot.
      if (owner.replica({ device: entry.device, ref: entry.ref, pool: context.self, file: model.sha256 }) !== 'accepted') return;
      entry.active += 1;
      if (prompt !== undefined && prompt.length > 0) entry.warm.used(prompt);
      // A generation that is moving still holds its old slot; `active` records the new one.
      take(acquirer, entry);
      charge(acquirer.key, canWait(acquirer), 1);
    }

    function charge(key: string, fromLater: boolean, tokens: number): void {
      (fromLater ? later : first).charge(key, tokens);
    }

    function take({ owner, key, priority }: Pick<Acquirer, 'owner' | 'key' | 'priority'>, entry: Entry): void {
      active.set(owner, { owner, key, device: entry.device, canWait: canWait({ priority }), leaving: false, stays: false });
      hold(owner, entry);
    }

    /** Records the slot and watches its owner, so that the slot is freed if the generation ends without releasing it. */
    function hold(owner: GenerationRef, entry: Entry): void {
      const held = slots.get(owner);
      if (held !== undefined) return void held.replicas.push(entry);
      // A watch notification overtakes the generation's last messages, so `gone` is queued behind them.
      slots.set(owner, { replicas: [entry], unwatch: context.watch(owner, () => void context.self.gone(owner)) });
    }

    /** @param tokens null when the slot was not used at all */
    function releaseSlot(device: string, owner: GenerationRef, tokens: number | null): void {
      const held = slots.get(owner);
      const entry = held?.replicas.find((replica) => replica.device === device);
      if (held === undefined || entry === undefined) return;
      held.replicas.splice(held.replicas.indexOf(entry), 1);
      entry.active -= 1;
      entry.usedAt = context.clock.now();
      // A newer session of the device has slots of its own.
      if (replicas.at(device) === entry) replicas.releaseDrained(entry);
      const known = active.get(owner);
      if (known !== undefined && tokens !== null) charge(known.key, known.canWait, tokens);
      if (known?.device === device) {
        // A generation that declined a new replica keeps running on its old one.
        const where = held.replicas.at(-1)?.device;
        if (where === undefined) active.delete(owner);
        else active.set(owner, { ...known, device: where });
      }
      // A closed pool stays alive for the generation, which may still ask for another replica and needs a reply.
      if (held.replicas.length === 0 && !closed) {
        slots.delete(owner);
        held.unwatch();
      }
      serve();
    }

    function preemptFor(acquirer: Acquirer): void {
      const waits = canWait(acquirer);
      const queue = waits ? later : first;
      const victim = victimOf({ key: acquirer.key, exclude: excludedFor(acquirer), canWait: waits, queue, active: [...active.values()] });
      if (victim === undefined) return;
      victim.leaving = true;
      victim.owner.preempt();
    }

    function endWhenClosed(): void {
      if (closed && waiting() === 0 && slots.size === 0) context.stop();
    }

    return {
      offered(offer) {
        replicas.offered(offer);
        serve();
      },
      back: (session) => void replicas.resume(session),
      state({ device, memoryBytes, engine = null, ...report }) {
        const entry = replicas.wholeAt(device);
        if (entry === undefined) return;
        entry.memoryBytes = memoryBytes;
        entry.engine = engine;
        replicas.state(entry, report);
        serve();
      },
      avoid({ device, on }) {
        const entry = replicas.wholeAt(device);
        if (entry !== undefined) replicas.avoid(entry, on);
      },
      makeRoom(device) {
        const entry = replicas.wholeAt(device);
        // After a crash, the pool does not know the replicas that it had loaded.
        if (entry === undefined) return void serving.get(device)?.ref.unloadModel({ model: model.name, pool: context.self });
        if (entry.active > 0 || isComing(entry) || waiting() > 0 || replicas.isKept(entry)) return void entry.ref.keepModel(model.name);
        replicas.release(entry);
      },
      draining({ device, on, coolsDown = false }) {
        const entry = replicas.wholeAt(device);
        if (entry !== undefined) {
          // The replicas of a closed pool keep draining, whatever the device's state.
          entry.draining = on || closed;
          entry.coolsDown = coolsDown && !closed;
          replicas.releaseDrained(entry);
        }
        serve();
      },
      stage: (event) => splits.onEvent(event),
      foundHead: (head) => splits.foundHead(head),
      startSplit: ({ plan, hosts }) => splits.start(plan, hosts),
      suspect: (devices) => splits.suspect(devices),
      acquire(acquirer) {
        if (reloadedAs !== null) return forward(acquirer, [reloadedAs, ...(acquirer.elsewhere ?? [])]);
        // When no request is waiting, none can be overtaken.
        const free = waiting() > 0 ? undefined : bestFor(acquirer.prompt ?? [], replicas.all, excludedFor(acquirer));
        const queue = canWait(acquirer) ? later : first;
        const { elsewhere = [], asked = [] } = acquirer;
        const others = [...elsewhere, ...asked].filter((pool) => pool !== context.self);
        if (others.some((pool) => !peers.has(pool))) peers = new Set([...peers, ...others]);
        if (free !== undefined) {
          queue.pass(acquirer.key);
          return admit(acquirer, free);
        }
        if (queue.size >= MAX_WAITING) {
          const dropped = queue.dropFor(acquirer.key);
          const { owner } = dropped ?? acquirer;
          owner.noReplica(new GridError('BUSY', `too many requests wait for model ${model.name}`));
          if (dropped === undefined) return;
        }
        queue.push(acquirer.key, { ...acquirer, since: context.clock.now() }, acquirer.priority);
        serve();
      },
      adopt({ device, ref, ...adopted }) {
        const entry = replicas.at(device) ?? replicas.enter({ device, ref, capacity: serving.get(device)?.capacity });
        entry.active += 1;
        take(adopted, entry);
        // The model is already loaded there. The load request makes the device report that and account for its memory.
        if (entry.state === 'offered') replicas.load(entry);
      },
      abandon(owner) {
        // The requests behind the removed one may be able to use devices that it excluded.
        if (queues.some((queue) => queue.remove((acquirer) => acquirer.owner === owner))) serve();
      },
      gone(owner) {
        for (const { device } of slots.get(owner)?.replicas.slice() ?? []) releaseSlot(device, owner, 0);
        slots.delete(owner);
        endWhenClosed();
      },
      release({ device, owner, tokens, unused = false, speed }) {
        if (speed !== undefined) speeds.add({ ...speed, device }, context.clock.now());
        releaseSlot(device, owner, unused ? null : tokens);
      },
      stays(owner) {
        const known = active.get(owner);
        if (known === undefined) return;
        known.leaving = false;
        known.stays = true;
        serve();
      },
      judged: review,
      stored(row) {
        hosts.stored = row;
        serve();
      },
      configured(next) {
        replicas.configure(next);
        splits.configured();
        serve();
      },
      close({ successor, isReload = false }) {
        closed = true;
        if (isReload) reloadedAs = successor;
        if (successor !== null)
          for (const next of queues.flatMap((queue) => queue.drain())) forward(next, [successor, ...(next.elsewhere ?? [])]);
        splits.close(isReload);
        hosts.stored = null;
        for (const entry of replicas.all) {
          entry.draining = true;
          entry.coolsDown = false;
          replicas.releaseDrained(entry);
        }
        serve();
        endWhenClosed();
      },
      load({ device }) {
        if (device === undefined && !hosts.fitsWhole && splits.isPossible) return context.answerLater((reply) => splits.load(reply));
        replicas.loadOn(device);
      },
      unload({ device }) {
        if (device === undefined && hosts.settings.keepLoaded) {
          throw new GridError('CONFLICT', `model ${model.name} is set to be kept loaded`, {
            fix: `turn that off first with \`corpgrid models set ${model.name} --keep-loaded off\``,
          });
        }
        const wasReady = replicas.all.some(({ state }) => state === 'ready');
        splits.unloadOn(device);
        replicas.unloadOn(device);
        if (wasReady || device !== undefined) return;
        // Requests that waited for the load would start it again immediately.
        for (const { owner } of queues.flatMap((queue) => queue.drain())) owner.noReplica(replicas.whyNot(false, splits.whyNot()));
      },
      report: () => ({ ...replicas.report(waiting(), splits.reports), queued: waiting(), speeds: speeds.at(context.clock.now()) }),
    };
  },
});
