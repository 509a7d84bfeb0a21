import type { Services } from '#actors/services.ts';
import { DEFAULT_SETTINGS, type ModelSettings } from '#contract/inference/model-settings.ts';
import type { ModelTrial } from '#contract/inference/model-trial.ts';
import { defineActor } from '#runtime/actor/actor.ts';
import type { ModelRow } from '#store/rows.ts';
import type { StoredModelRow, ModelServerRow } from '#store/stored-models.ts';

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
import type { ServerJobs } from './servers/server-jobs.ts';
import { ServerReplicas } from './servers/server-replicas.ts';
import { Slots } from './slots.ts';
import { recordSaved } from './replica-entry.ts';
import { Splits } from './split/splits.ts';

/** What is known about a model before its pool has received any message. */
export interface KnownModel {
  /** The file that the grid stores, or null. */
  readonly stored: StoredModelRow | null;
  readonly server?: ModelServerRow | undefined;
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
  readonly serverJobs?: (() => ServerJobs) | undefined;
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
  start(context, args: ModelPoolArgs) {
    const { services, serving, onTried = () => {} } = args;
    const known = args.known();
    const serve = (): void => scheduler.serve();
    const parts = createParts(context, args, known, serve);
    const { hosts, replicas, splits, queues, servers } = parts;
    const slots = new Slots(parts);
    const waits = new MachineWaits(parts);
    const residencies = new Residencies(parts, slots);
    const peers = new PeerPools(parts, slots, waits);
    const scheduler = new RequestScheduler(parts, slots, peers, waits);
    const size = new PoolSize(parts);
    const trial = new PoolTrial(parts, services, onTried);
    const speeds = new RecentSpeeds();

    context.showState(() => stateOf(parts));
    for (const offer of known.offers) enter(parts, offer);
    context.every(AVOIDED_IDLE_MS / 2, () => replicas.releaseIdle());
    context.every(SCALE_MS, () => {
      // No message announces that a download is too slow, or that a wait or a residency is over.
      serve();
      residencies.publish();
      if (servers !== undefined) servers.tick();
      else if (!slots.isClosed) size.restoreKept();
      size.scale();
      if (servers !== undefined) endWhenClosed();
    });
    context.every(SCALE_MS, () => peers.offload());
    const refreshQuarantines = followQuarantines(parts, args, serve);
    // Waiting generations must ask again, here or elsewhere.
    context.onStop(() => {
      for (const { owner } of queues.items) owner.gone(context.self);
    });

    function endWhenClosed(): void {
      if (slots.isClosed && queues.size === 0 && !slots.hasOwners && servers?.isSettled !== false) context.stop();
    }

    return {
      offered(offer) {
        enter(parts, offer);
        serve();
      },
      withdrawn(device) {
        servers?.withdrawn(device);
        replicas.unloadOn(device);
        replicas.forget(device);
        serve();
      },
      back: (session) => void (servers === undefined && replicas.resume(session)),
      servedAgain: () => servers?.forgetFailures(),
      state({ device, memoryBytes, engine = null, hold, placement, ...report }) {
        const entry = replicas.wholeAt(device);
        if (entry === undefined) return;
        if (servers !== undefined && (report.state === 'failed' || report.state === 'unloaded')) return servers.withdrawn(device);
        Object.assign(entry, { memoryBytes, engine, placement });
        trial.onState(entry, report.state, report.reason);
        residencies.reported(entry, report.state, hold);
        replicas.state(entry, report);
        servers?.limitSequences();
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
      release({ device, owner, tokens, unused = false, keepFor, speed, timing }) {
        if (timing !== undefined) slots.measured(device, owner, timing);
        if (speed !== undefined) speeds.add({ ...speed, device }, context.clock.now());
        if (keepFor !== undefined) slots.keep(device, keepFor, owner);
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
        servers?.limitSequences();
        trial.configured();
        splits.configured();
        serve();
      },
      close({ successor, isReload = false }) {
        slots.isClosed = true;
        if (successor !== null) scheduler.handOver(successor, isReload);
        servers?.close();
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
        slots: size.slots,
        server: servers?.report,
        trial: trial.report,
        unserved: waits.report,
        overflow: waits.overflow,
        speeds: speeds.at(context.clock.now()),
      }),
    };
  },
});

function createParts(context: PoolParts['context'], args: ModelPoolArgs, known: KnownModel, changed: () => void): PoolParts {
  const { services, model, serving, allModels, serverJobs: jobs } = args;
  const { stored, server, settings = DEFAULT_SETTINGS } = known;
  const hosts = new ModelHosts({ model, stored, settings, serving, isServer: server !== undefined });
  const queues = new RequestQueues();
  const replicas = new Replicas({ context, services, hosts, changed });
  const splits = new Splits({ context, services, hosts, replicas, allModels, hasQueue: () => queues.size > 0, changed });
  const parts = { context, hosts, replicas, splits, queues };
  return { ...parts, servers: server && jobs && new ServerReplicas({ ...parts, server, jobs, allModels, log: services.log, changed }) };
}

/** Polls the store, because other coordinators quarantine devices too, and administrators end quarantines. */
function followQuarantines({ context, replicas, splits }: PoolParts, { services, model }: ModelPoolArgs, changed: () => void): () => void {
  function refresh(): void {
    context.pipe(services.store.reputations({ app: model.sha256 }), (result) => {
      if (!result.ok) return;
      replicas.quarantined = result.value.filter((row) => row.quarantine !== null).map((row) => row.device);
      splits.review();
      changed();
    });
  }
  context.every(QUARANTINE_POLL_MS, refresh);
  refresh();
  return refresh;
}

function enter({ replicas, servers }: PoolParts, { replica, ...offer }: KnownModel['offers'][number]): void {
  if (servers === undefined) replicas.offered(offer);
  else if (replica !== undefined) servers.offered(offer, replica);
}

function stateOf({ hosts, queues, replicas }: PoolParts): object {
  return {
    model: hosts.model.name,
    waiting: queues.size,
    replicas: replicas.all.map(({ ref: _ref, split, server, ...rest }) => ({ ...rest, job: server?.job, stages: split?.devices })),
  };
}
