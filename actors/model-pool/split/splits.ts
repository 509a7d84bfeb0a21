import { type MemoryClaimant, holdersText } from '#actors/services/scheduling/memory-rule.ts';
import { ASK } from '#actors/ask-deadlines.ts';
import type { Services } from '#actors/services.ts';
import { isSameStage } from '#contract/agent/stage-link.ts';
import { permits } from '#contract/inference/model-settings.ts';
import { keyOfScope, type WorkScope } from '#contract/pools/pool-rules.ts';
import type { Context, Reply } from '#runtime/actor/actor.ts';
import type { StoredModelRow } from '#store/stored-models.ts';

import type { ModelHosts } from '../model-hosts.ts';
import type { ModelPoolProtocol, ModelPoolRef, ModelsRef, ReplicaReport, StageHost } from '../model-pool.protocol.ts';
import { RETRY_MS } from '../model-pool.state.ts';
import { cannotLoadError } from '../no-replica.ts';
import type { GiveWay } from '../replica-entry.ts';
import type { Replicas } from '../replicas.ts';
import { bySamePools, planNew, SAME_POOLS, whyNoPlan } from './choose-plan.ts';
import { Pipeline, type PipelineEnd } from './pipeline.ts';
import type { SplitPlan } from './plan-split.ts';
import { SliceSource } from './slice-source.ts';
import { splitNeedOf } from './split-model.ts';
import type { PoolAccess } from './pool-access.ts';
import { StageFailures } from './stage-failures.ts';

export interface SplitsArgs extends Pick<PoolAccess, 'hasQueue' | 'changed'> {
  readonly context: Context<typeof ModelPoolProtocol>;
  readonly services: Services<'updateStoredModel'>;
  readonly hosts: ModelHosts;
  readonly replicas: Replicas;
  /** The models of all coordinators. */
  readonly allModels: () => ModelsRef;
}

/** Where a new pipeline (split replica) runs: here, in the pool of another coordinator, or nowhere. `held`: other work has the memory. */
type Outcome = 'loading' | 'held' | 'nowhere' | ModelPoolRef;

interface StartAttempt {
  /** Devices that get no stage. */
  readonly exclude: readonly string[];
  /** The work for which the pipeline is started. If absent, any device pools may be used. */
  readonly scope?: WorkScope | undefined;
  readonly claimant?: MemoryClaimant | undefined;
  /** The attempt starts a pipeline only if no coordinator has one. */
  readonly isFirst?: boolean;
}

function keyOf({ exclude, scope, claimant }: StartAttempt): string {
  return `${exclude.join()} ${claimant} ${scope === undefined ? '' : keyOfScope(scope)}`;
}

function poolsOfHead({ stages }: SplitPlan, hosts: readonly StageHost[]): readonly string[] {
  return hosts.find(({ device }) => device === stages.at(-1)?.device)?.pools ?? [];
}

/** How long the outcome of an attempt to start a pipeline is reused, and the least interval between attempts that no request waits for. */
const OUTCOME_CACHE_MS = 1_000;
const BACKGROUND_INTERVAL_MS = 5_000;

/** The split replicas of one model on one coordinator. A model is split if no machine holds it, or if its settings say so. */
export class Splits {
  readonly #args: SplitsArgs;
  readonly #pipelines = new Set<Pipeline>();
  readonly #failures = new StageFailures();
  readonly #source: SliceSource;
  /** Recent results, by `keyOf`. */
  readonly #outcomes = new Map<string, { readonly at: number; readonly outcome: Outcome }>();
  #handedOver: { readonly at: number; readonly pool: ModelPoolRef } | null = null;
  /** When the last pipeline failed, and the devices that its requests excluded. */
  #abandoned = { at: Number.NEGATIVE_INFINITY, exclude: '' };
  #runningAttempts = 0;
  /** An attempt that began before an unload starts nothing. */
  #unloads = 0;
  #attemptedAt = Number.NEGATIVE_INFINITY;
  /** Why the last attempt found no plan. Empty if a split is irrelevant, as when one machine could hold the model. */
  #refusal = '';
  #failed: { readonly at: number; readonly report: NonNullable<PipelineEnd['failure']> } | null = null;
  #isClosed = false;

  constructor(args: SplitsArgs) {
    this.#args = args;
    this.#source = new SliceSource(args.services, (row) => args.allModels().stored(row));
    args.context.onStop(() => {
      this.#isClosed = true;
      this.#source.close();
      for (const pipeline of this.#pipelines) pipeline.end(true);
    });
  }

  /** Whether this coordinator can try to split the model. */
  get isPossible(): boolean {
    return this.#poolAccess() !== null;
  }

  /** Why its last pipeline has failed, if that was recently. */
  get failure(): string | undefined {
    return this.#recentFailure?.reason;
  }

  /**
   * Why no split replica serves the model. Empty if that needs no explanation.
   *
   * @param elsewhere the failure of a pipeline on another coordinator
   */
  whyNot(elsewhere?: string): string {
    const { stored, serving, fitsWhole } = this.#args.hosts;
    const need = stored && this.#needOf(stored);
    if (typeof need === 'string') return serving.size > 1 && !fitsWhole ? need : '';
    return [...new Set([this.failure ?? elsewhere, this.#refusal])].filter(Boolean).join('; ');
  }

  get reports(): ReplicaReport[] {
    const failure = this.#pipelines.size === 0 ? this.#recentFailure : undefined;
    return failure === undefined ? Array.from(this.#pipelines, ({ report }) => report) : [failure];
  }

  /** Starts a split replica for a waiting request that no whole replica can serve. */
  loadFor(exclude: readonly string[], scope: WorkScope, claimant?: MemoryClaimant): Outcome {
    const now = this.#now;
    if (this.#runningAttempts > 0 || this.#isChanging || this.#args.replicas.all.some((r) => r.split && r.isYielding)) return 'loading';
    if (this.#handedOver !== null && now - this.#handedOver.at < OUTCOME_CACHE_MS) return this.#handedOver.pool;
    const known = this.#outcomes.get(keyOf({ exclude, scope, claimant }));
    if (known !== undefined && now - known.at < OUTCOME_CACHE_MS) return known.outcome;
    // A pipeline that keeps failing must not be started again at once for the same requests.
    if (now - this.#abandoned.at < OUTCOME_CACHE_MS && ['', this.#abandoned.exclude].includes(exclude.join())) return 'nowhere';
    return this.#tryStart({ exclude, scope, claimant }) ? 'loading' : 'nowhere';
  }

  /** Adds a replica that no request is waiting for, if there are machines for one. With `isFirst`, only if no coordinator has one. */
  grow(isFirst: boolean, scope?: WorkScope, claimant?: MemoryClaimant): void {
    if (this.#runningAttempts > 0 || this.#isChanging || this.#now - this.#attemptedAt < BACKGROUND_INTERVAL_MS) return;
    this.#tryStart({ exclude: this.#args.replicas.avoided, scope, claimant, isFirst });
  }

  /** An administrator's request for a replica. The reply comes when the machines are chosen. */
  load(reply: Reply<void>): void {
    const answer = (outcome: Outcome): void => {
      if (outcome === 'nowhere')
        reply.reject(cannotLoadError(this.#args.hosts.model.name, undefined, this.#refusal || 'no device has enough free memory'));
      else reply.resolve();
    };
    if (this.#isChanging) answer('loading');
    else if (!this.#tryStart({ exclude: [] }, answer)) answer('nowhere');
  }

  /** Starts a plan whose head (last stage) is connected to this coordinator, unless a pipeline is being set up already. */
  start(plan: SplitPlan, hosts: readonly StageHost[]): void {
    const pool = this.#poolAccess();
    if (pool === null || this.#isChanging || plan.stages.some(({ device }) => this.#isOccupied(device))) return;
    const { count, sequences } = pool.need;
    // The other coordinator may have planned with earlier settings.
    if (plan.stages.length === (count ?? plan.stages.length) && sequences.includes(plan.sequences))
      this.#createPipeline(pool, poolsOfHead(plan, hosts)).start(plan, hosts);
    else this.#tryStart({ exclude: [] });
  }

  /** A device has a head from an earlier session. An existing pipeline that has lost this head finds it without this call. */
  foundHead(head: Pick<StageHost, 'device' | 'ref'>): void {
    const pool = this.#poolAccess();
    if (pool !== null && !this.#isOccupied(head.device)) this.#createPipeline(pool, this.#args.hosts.poolsOf(head.device)).recover(head);
    // The head's generations would otherwise wait for a route that may never come. The device ignores this if a pipeline has claimed the
    // head.
    else head.ref.releaseStage({ model: this.#args.hosts.model.name, pipeline: '', keepsWeights: true });
  }

  /** Applies a change of the quarantines. */
  review(): void {
    for (const pipeline of this.#pipelines) pipeline.review();
  }

  /** Applies new limits, also to stages that belong to no pipeline. */
  configured(): void {
    const { settings } = this.#args.hosts;
    this.review();
    if (!permits(settings, {})) this.#unloadOrphans((host) => !permits(settings, host));
  }

  onEvent({ pipeline: id, device, event }: Parameters<ModelPoolRef['stage']>[0], giveWay: GiveWay): void {
    const pipeline = [...this.#pipelines].find((one) => one.id === id);
    if (event.type !== 'evict') return pipeline?.onEvent(device, event);
    if (pipeline === undefined) return;
    const entry = this.#args.replicas.at(pipeline.report.device);
    if (pipeline.isChanging || entry === undefined) pipeline.keep(device);
    else giveWay(entry, event.to, () => pipeline.keep(device));
  }

  suspect(devices: readonly string[]): void {
    this.#failures.suspect(devices, this.#now);
  }

  /** Unloads the pipelines and the orphans (loaded stages without a pipeline) on this device, or on all. */
  unloadOn(device: string | undefined): void {
    this.#unloads += 1;
    for (const pipeline of this.#pipelines) if (device === undefined || pipeline.has(device)) pipeline.end(false);
    this.#failed = null;
    this.#unloadOrphans((host) => (device ?? host.device) === host.device);
  }

  /** @param isReload the successor needs the machines, so running completions resume there instead of finishing here */
  close(isReload: boolean): void {
    if (isReload) for (const pipeline of this.#pipelines) pipeline.end(false);
    this.#isClosed = true;
  }

  get #now(): number {
    return this.#args.context.clock.now();
  }

  get #isChanging(): boolean {
    return this.#pipelines.size > 0 && [...this.#pipelines].some(({ isChanging }) => isChanging);
  }

  get #recentFailure(): PipelineEnd['failure'] {
    return this.#failed !== null && this.#now - this.#failed.at < RETRY_MS ? this.#failed.report : undefined;
  }

  /** The devices' reports may be older than a pipeline's reservations, and the pool holds only one head per device. */
  #isOccupied(device: string, except?: string): boolean {
    return [...this.#pipelines].some((pipeline) => pipeline.id !== except && pipeline.occupies(device));
  }

  #unloadOrphans(isAffected: (host: StageHost) => boolean): void {
    const { context, hosts } = this.#args;
    const pool = this.#poolAccess();
    if (pool === null) return;
    context.pipe(pool.survey([], { limits: {} }), (result) => {
      for (const host of result.ok ? result.value : [])
        if (host.orphan !== null && isAffected(host)) host.ref.releaseStage({ model: hosts.model.name, pipeline: '', keepsWeights: false });
    });
  }

  /** Returns false, and does not call `done`, if the model cannot be split here. */
  #tryStart({ exclude, scope, claimant, isFirst = false }: StartAttempt, done: (outcome: Outcome) => void = () => {}): boolean {
    const { context, changed } = this.#args;
    const pool = this.#poolAccess();
    if (pool === null) return false;
    this.#runningAttempts += 1;
    this.#attemptedAt = this.#now;
    const unloads = this.#unloads;
    const finish = (outcome: Outcome): void => {
      this.#runningAttempts -= 1;
      for (const [key, { at }] of this.#outcomes) if (this.#now - at >= OUTCOME_CACHE_MS) this.#outcomes.delete(key);
      if (outcome !== 'loading') this.#outcomes.set(keyOf({ exclude, scope, claimant }), { at: this.#now, outcome });
      done(outcome);
      changed();
    };
    context.pipe(pool.survey([], { scope, claimant }), (result) => {
      const hosts = result.ok ? result.value : [];
      // The outcome `loading` is not cached, so a request that is still queued makes a new attempt.
      if (this.#isChanging || this.#unloads !== unloads || (isFirst && hosts.some(({ isTaken }) => isTaken))) return finish('loading');
      const plan = this.#isClosed ? null : this.#plan(pool, hosts, { exclude, claimant });
      if (plan === 'held') return finish(plan);
      const owner = hosts.find(({ device }) => device === plan?.stages.at(-1)?.device)?.pool;
      if (plan === null || owner === undefined) return finish('nowhere');
      if (owner !== context.self)
        return context.pipe(owner.startSplit({ plan, hosts }, ASK), (started) => finish(started.ok ? owner : 'nowhere'));
      this.#createPipeline(pool, poolsOfHead(plan, hosts), exclude).start(plan, hosts);
      finish('loading');
    });
    return true;
  }

  #plan(pool: PoolAccess, hosts: readonly StageHost[], { exclude, claimant }: StartAttempt): SplitPlan | 'held' | null {
    const { minBytes } = this.#args.hosts;
    this.#refusal = '';
    if (pool.need.count === null && hosts.some((host) => host.wholeBytes >= minBytes && !host.draining && pool.allows(host))) return null;
    const groupsWith = (backendsOf: (host: StageHost) => StageHost['backends']) =>
      bySamePools(hosts.map((host) => (host.backends.length > 0 ? { ...host, backends: backendsOf(host) } : host)))
        .map((group) => pool.machinesOf(group).filter(({ device }) => !exclude.includes(device)))
        .sort((a, b) => b.length - a.length);
    // A stage keeps its memory while the others wait. So only requests wait in the ledgers, and only for residencies, which end soon.
    const waits = claimant === 'request';
    // `later.turn` is a host's capacity after those residencies, and `later.other` its capacity without any model or job.
    const groups = groupsWith(({ backends }) => backends);
    for (const machines of waits ? [...groups, ...groupsWith(({ later }) => later.turn)] : groups) {
      const plan = planNew(pool.need, machines);
      if (plan !== null) return { ...plan, waits };
    }
    const poolsHint = groups.length > 1 ? `; ${SAME_POOLS}` : '';
    if (hosts.length > 1 || pool.need.count !== null) this.#refusal = whyNoPlan(pool.need, groups[0] ?? []) + poolsHint;
    if (claimant === undefined || groupsWith(({ later }) => later.other).every((machines) => planNew(pool.need, machines) === null))
      return null;
    this.#refusal += holdersText(hosts.flatMap(({ holders }) => holders));
    // Placement makes room on the machines of one plan, and a later attempt finds that memory.
    const groupsWithoutShards = waits ? groupsWith(({ withoutShards }) => withoutShards) : [];
    const [awaited] = groupsWithoutShards.flatMap((machines) => planNew(pool.need, machines) ?? []);
    for (const { device, memoryBytes: bytes } of awaited?.stages ?? [])
      hosts.find((host) => host.device === device)?.ref.awaitStage({ model: pool.model.name, bytes });
    return 'held';
  }

  /** @param exclude the devices that are excluded by the requests for which the pipeline is started */
  #createPipeline(pool: PoolAccess, devicePools: readonly string[], exclude: readonly string[] = []): Pipeline {
    const pipeline = new Pipeline(pool, devicePools, ({ failure, successor }) => {
      this.#pipelines.delete(pipeline);
      if (failure !== undefined) this.#failed = { at: this.#now, report: failure };
      if (successor !== undefined) this.#handedOver = { at: this.#now, pool: successor };
      else if (failure !== undefined) this.#abandoned = { at: this.#now, exclude: exclude.join() };
      pool.changed();
    });
    this.#failed = null;
    this.#pipelines.add(pipeline);
    return pipeline;
  }

  #needOf({ header, adapter }: StoredModelRow): ReturnType<typeof splitNeedOf> {
    const { model, settings } = this.#args.hosts;
    return splitNeedOf({ header, hasAdapter: adapter !== null, contextSize: model.contextSize, settings });
  }

  /** Null if the model cannot be split, or no device of this coordinator could be its head. */
  #poolAccess(): PoolAccess | null {
    const { context, services, hosts, replicas, allModels, hasQueue, changed } = this.#args;
    const { model, stored, serving } = hosts;
    if (stored === null || this.#isClosed || ![...serving.values()].some(({ backends }) => backends !== undefined)) return null;
    const need = this.#needOf(stored);
    if (typeof need === 'string') return null;
    const failures = this.#failures;
    let isQueued = false;
    const pool: PoolAccess = {
      context,
      log: services.log,
      model,
      need,
      replicas,
      failures,
      hasQueue,
      // A pipeline may change while the pool serves its queue, which must not be entered again.
      changed() {
        if (isQueued) return;
        isQueued = true;
        context.pipe(Promise.resolve(), () => {
          isQueued = false;
          changed();
        });
      },
      survey: (include, only) => {
        const table = this.#source.made ?? hosts.stored?.rangeTable;
        return allModels().stageHosts({ model: model.name, sha256: model.sha256, table, limits: hosts.settings, include, ...only }, ASK);
      },
      machinesOf: (surveyed, pipeline) =>
        surveyed
          .filter((host) => !host.isTaken && !host.draining && pool.allows(host) && !failures.isResting(host.device, this.#now))
          .filter(({ device }) => !this.#isOccupied(device, pipeline))
          .map(({ device, site, backends, avoided, cached, orphan }) => {
            const isCurrent = orphan !== null && isSameStage(orphan.spec, pool.specOf(orphan.spec, orphan.spec.sequences));
            const loaded = isCurrent ? { ...orphan.spec, engine: orphan.engine } : null;
            return { device, site, backends, cached, loaded, avoided: avoided || failures.isLastResort(device, this.#now) };
          }),
      allows: (host) => permits(hosts.settings, host) && !replicas.quarantined.includes(host.device),
      specOf: ({ from, to }, sequences) => ({
        model: model.name,
        sha256: stored.sha256,
        from,
        to,
        isHead: to === need.model.cuts.at(-1),
        contextSize: model.contextSize,
        sequences,
        kvCache: hosts.settings.kvCache,
      }),
      delivery: () => this.#source.deliveryOf(hosts.stored ?? stored),
      isClosed: () => this.#isClosed,
    };
    return pool;
  }
}
