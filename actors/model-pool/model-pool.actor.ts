import type { Services } from '#actors/services.ts';
import { DEFAULT_SETTINGS, type ModelSettings } from '#contract/inference/model-settings.ts';
import type { ModelTrial } from '#contract/inference/model-trial.ts';
import { defineActor } from '#runtime/actor/actor.ts';
import type { ModelRow } from '#store/rows.ts';
import type { StoredModelRow } from '#store/stored-models.ts';

import { MachineWaits } from './machine-waits.ts';
import { Residencies } from './residencies.ts';
import { ModelHosts } from './model-hosts.ts';
import { ModelPoolProtocol, type ModelPoolRef, type ModelsRef, type ServingDevice } from './model-pool.protocol.ts';
import { PeerPools } from './peer-pools.ts';
import type { PoolParts } from './pool-parts.ts';
import { PoolSize } from './pool-size.ts';
import { PoolTrial } from './pool-trial.ts';
import { RecentSpeeds } from './recent-speeds.ts';
import { AVOIDED_IDLE_MS, Replicas } from './replicas.ts';
import { RequestQueues } from './request-queues.ts';
import { RequestScheduler } from './request-scheduler.ts';
import { Slots } from './slots.ts';
import { recordSaved } from './replica-entry.ts';
import { Splits } from './split/splits.ts';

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
  readonly onTried?: (trial: ModelTrial) => void;
}

/** How often the list of quarantined devices is read again. */
const QUARANTINE_POLL_MS = 30_000;

/** How often the pool decides whether to scale. */
const SCALE_MS = 1_000;

/** Manages one model's replicas and the queues in front of them. After `close` it ends with its last generation. */
export const modelPoolActor = defineActor({
  protocol: ModelPoolProtocol,
  mailbox: { capacity: 16_384 },
  start(context, { services, model, serving, allModels, known, onTried = () => {} }: ModelPoolArgs) {
    const { stored, offers, settings = DEFAULT_SETTINGS } = known();
    const serve = (): void => scheduler.serve();
    const hosts = new ModelHosts({ model, stored, settings, serving });
    const queues = new RequestQueues();
    const replicas = new Replicas({ context, services, hosts, changed: serve });
    const splits = new Splits({ context, services, hosts, replicas, allModels, hasQueue: () => queues.size > 0, changed: serve });
    const parts = { context, hosts, replicas, splits, queues };
    const slots = new Slots(parts);
    const waits = new MachineWaits(parts);
    const residencies = new Residencies(parts, slots);
    const peers = new PeerPools(parts, slots, waits);
    const scheduler = new RequestScheduler(parts, slots, peers, waits);
    const size = new PoolSize(parts);
    const trial = new PoolTrial(parts, services, onTried);
    const speeds = new RecentSpeeds();

    context.showState(() => stateOf(parts));
    for (const offer of offers) replicas.offered(offer);
    context.every(AVOIDED_IDLE_MS / 2, () => replicas.releaseIdle());
    context.every(SCALE_MS, () => {
      // No message announces that a download is too slow, or that a wait or a residency is over.
      serve();
      residencies.publish();
      if (!slots.isClosed) size.restoreKept();
      size.scale();
    });
    context.every(SCALE_MS, () => peers.offload());
    context.every(QUARANTINE_POLL_MS, refreshQuarantines);
    refreshQuarantines();
    // Waiting generations must ask again, here or elsewhere.
    context.onStop(() => {
      for (const { owner } of queues.items) owner.gone(context.self);
    });

    /** Polls the store, because other coordinators quarantine devices too, and administrators end quarantines. */
    function refreshQuarantines(): void {
      context.pipe(services.store.reputations({ app: model.sha256 }), (result) => {
        if (!result.ok) return;
        replicas.quarantined = result.value.filter((row) => row.quarantine !== null).map((row) => row.device);
        splits.review();
        serve();
      });
    }

    function endWhenClosed(): void {
      if (slots.isClosed && queues.size === 0 && !slots.hasOwners) context.stop();
    }

    return {
      offered(offer) {
        replicas.offered(offer);
        serve();
      },
      withdrawn(device) {
        replicas.withdraw(device);
        serve();
      },
      back: (session) => void replicas.resume(session),
      state({ device, memoryBytes, engine = null, hold, placement, ...report }) {
        const entry = replicas.wholeAt(device);
        if (entry === undefined) return;
        Object.assign(entry, { memoryBytes, engine, placement });
        trial.onState(entry, report.state, report.reason);
        residencies.reported(entry, report.state, hold);
        replicas.state(entry, report);
        serve();
      },
      savedStates: ({ device, ...use }) => recordSaved(replicas.wholeAt(device), use),
      tried: ({ device, results, isComplete }) => trial.onResults(device, results, isComplete),
      avoid({ device, on }) {
        const entry = replicas.wholeAt(device);
        if (entry !== undefined) replicas.avoid(entry, on);
      },
      draining({ device, on, coolsDown = false }) {
        const entry = replicas.wholeAt(device);
        // The replicas of a closed pool keep draining, whatever the device's state.
        if (entry !== undefined) replicas.drain(entry, on || slots.isClosed, coolsDown && !slots.isClosed);
        serve();
      },
      limitsChanged(device) {
        const entry = replicas.wholeAt(device);
        if (entry?.state !== 'failed') return;
        Object.assign(entry, { state: 'offered', reason: '', hold: undefined });
        serve();
      },
      stage: (event) => splits.onEvent(event, residencies.giveWay),
      foundHead: (head) => splits.foundHead(head),
      startSplit: ({ plan, hosts }) => splits.start(plan, hosts),
      suspect: (devices) => splits.suspect(devices),
      acquire: (request) => scheduler.acquire(request),
      adopt({ device, ref, ...adopted }) {
        const entry = replicas.at(device) ?? replicas.enter({ device, ref, capacity: serving.get(device)?.capacity });
        slots.take(adopted, entry);
        // The model is already loaded there. The load request makes the device report that and account for its memory.
        if (entry.state === 'offered') replicas.load(entry);
      },
      abandon(owner) {
        // The requests behind the removed one may be able to use devices that it excluded.
        if (queues.remove(owner)) serve();
      },
      gone(owner) {
        for (const device of slots.devicesOf(owner)) if (slots.release(device, owner, 0)) serve();
        slots.forget(owner);
        endWhenClosed();
      },
      release({ device, owner, tokens, unused = false, speed, timing }) {
        if (timing !== undefined) slots.measured(device, owner, timing);
        if (speed !== undefined) speeds.add({ ...speed, device }, context.clock.now());
        if (slots.release(device, owner, unused ? null : tokens)) serve();
      },
      stays(owner) {
        if (slots.pin(owner)) serve();
      },
      judged: refreshQuarantines,
      stored(row) {
        hosts.stored = row;
        serve();
      },
      configured(next) {
        replicas.configure(next);
        trial.configured();
        splits.configured();
        serve();
      },
      close({ successor, isReload = false }) {
        slots.isClosed = true;
        if (successor !== null) scheduler.handOver(successor, isReload);
        splits.close(isReload);
        hosts.stored = null;
        for (const entry of replicas.all) replicas.drain(entry, true, false);
        serve();
        endWhenClosed();
      },
      makeRoom: ({ device, to }) => residencies.makeRoom(device, to),
      mayStay: (device) => residencies.mayStay(device),
      lacksMemory: ({ device, ...why }) => waits.lacksMemory(device, why),
      disconnected: ({ device, on }) => void Object.assign(replicas.wholeAt(device) ?? {}, { isDisconnected: on }),
      load: ({ device, forTrial }) => size.load(device, forTrial),
      unload: ({ device }) => size.unload(device),
      report: () => ({
        ...replicas.report(queues.size, splits.reports),
        queued: queues.size,
        trial: trial.report,
        unserved: waits.report,
        overflow: waits.overflow,
        speeds: speeds.at(context.clock.now()),
      }),
    };
  },
});

function stateOf({ hosts, queues, replicas }: PoolParts): object {
  return {
    model: hosts.model.name,
    waiting: queues.size,
    replicas: replicas.all.map(({ ref: _ref, split, ...rest }) => ({ ...rest, stages: split?.devices })),
  };
}
