import { ASK } from '#actors/ask-deadlines.ts';
import type { DeviceRef } from '#actors/device/device.protocol.ts';
import type { StageClaim, StageEvent, StageStatus } from '#actors/device/models/stage.protocol.ts';
import { layersText } from '#contract/inference/split-plan.ts';
import type { Timer } from '#runtime/actor/actor.ts';

import type { ModelPoolRef, ReplicaReport, StageHost } from '../model-pool.protocol.ts';
import { planNew, planRepair, whyNoPlan } from './choose-plan.ts';
import { PipelineEntry } from './pipeline-entry.ts';
import { isLost, isUsable, type PipelineStage, replacementsOf, ROUTE_OUTAGE_MS } from './pipeline.state.ts';
import type { PlannedStage, SplitPlan } from './plan-split.ts';
import type { PoolAccess } from './pool-access.ts';
import type { FailureKind } from './stage-failures.ts';

/** How a pipeline has ended. Neither field is set if it was unloaded. */
export interface PipelineEnd {
  readonly failure?: ReplicaReport & { readonly reason: string };
  /** The pool of another coordinator that takes over the stages, because the new head is connected there. */
  readonly successor?: ModelPoolRef;
}

/** Includes the time in which a device evicts idle models. */
const RESERVE_TIMEOUT = { timeoutMs: 30_000 };
/** Includes the residencies of other models, and ends before the requests' own wait. */
const WAITING_RESERVE_TIMEOUT = { timeoutMs: 270_000 };
const TICK_MS = 250;
/** The interval of the status requests that renew the claims and make up for lost events. */
const RENEW_MS = 10_000;
/** How often a replacement is looked for while the pipeline still works. */
const RELAXED_SEARCH_MS = 5_000;
/** How long completions wait for a machine that could replace a lost one, which is often the same machine after a restart. */
const REPLACEMENT_MS = 10_000;
/** After a coordinator's restart, the other stages have this long to reconnect before their layers go to other machines. */
const RECONNECT_MS = 5_000;
/** One invalid frame may be a message that was lost between coordinators. A second one within this time is the stage's fault. */
const BAD_FRAME_MS = 60_000;

/**
 * One replica of a split model; pipeline.state.ts describes its states. It runs inside the pool of the coordinator to which its head (the
 * last stage) is connected.
 *
 * All its stages are on devices in the same device pools, so a prompt that is permitted on the head may pass through every stage and
 * replacement.
 */
export class Pipeline {
  readonly id: string;
  readonly #pool: PoolAccess;
  readonly #claim: StageClaim;
  readonly #devicePools: readonly string[];
  readonly #onEnd: (end: PipelineEnd) => void;
  readonly #entry: PipelineEntry;
  readonly #timers: readonly Timer[];
  /** The stages that the pipeline has claimed, by device: those that it wants (`#target`) and those in use (`#routed`). */
  readonly #members = new Map<string, PipelineStage>();
  #target: readonly PipelineStage[] = [];
  #routed: readonly PipelineStage[] = [];
  #sequences = 1;
  #route = 0;
  /** `held`: generations wait for a route. `changing`: a route is being set up or diagnosed. `live`: frames flow. */
  #traffic: 'held' | 'changing' | 'live' = 'held';
  /** The pipeline is looking for machines or reserving them. */
  #isPlanning = false;
  #searchedAt = Number.NEGATIVE_INFINITY;
  #failingSince: number | null = null;
  /** The last loss of a stage, for error messages. */
  #lastLoss = '';
  /** A machine is being drained, and nothing can replace it. */
  #isStranded = false;
  /** A head that an earlier coordinator has loaded, until there is a plan. */
  #recoveredHead: { readonly ref: DeviceRef; readonly at: number } | null = null;
  #isEnded = false;

  constructor(pool: PoolAccess, devicePools: readonly string[], onEnd: (end: PipelineEnd) => void) {
    const { context, model } = pool;
    this.id = `${context.clock.wall().toString(36)}-${context.random().toString(36).slice(2, 10)}`;
    this.#pool = pool;
    this.#devicePools = devicePools;
    this.#claim = { model: model.name, pipeline: this.id };
    this.#onEnd = onEnd;
    this.#entry = new PipelineEntry(pool, () => this.end(this.#isStranded));
    this.#timers = [context.every(TICK_MS, () => this.#step()), context.every(RENEW_MS, () => this.#renew())];
  }

  /** Whether the pipeline is not live, or is replacing a stage. */
  get isChanging(): boolean {
    return this.#traffic !== 'live' || this.#isPlanning || this.#target !== this.#routed;
  }

  has(device: string): boolean {
    return this.#members.has(device);
  }

  /** Whether the pipeline has a stage on the device, or is still the pool's replica there because it has found no other head yet. */
  occupies(device: string): boolean {
    return this.#members.has(device) || this.#entry.device === device;
  }

  /** Applies new limits or quarantines before the next request is admitted. */
  review(): void {
    this.#step();
  }

  /** Refuses a device's request to free the stage's memory. */
  keep(device: string): void {
    this.#members.get(device)?.host.ref.keepStage(this.#claim.model);
  }

  get report(): ReplicaReport {
    return this.#entry.report(this.#traffic === 'live' ? this.#routed : this.#target);
  }

  start(plan: SplitPlan, hosts: readonly StageHost[]): void {
    this.#reserve(plan, hosts);
    this.#step();
  }

  /** Rebuilds the pipeline of a head that a device already has. */
  recover(head: Pick<StageHost, 'device' | 'ref'>): void {
    this.#recoveredHead = { ref: head.ref, at: this.#now };
    this.#entry.headedBy(head);
    this.#step();
  }

  end(keepsWeights: boolean, end: PipelineEnd = {}): void {
    if (this.#isEnded) return;
    this.#isEnded = true;
    for (const timer of this.#timers) timer.cancel();
    for (const member of this.#members.values()) this.#release(member, keepsWeights);
    this.#recoveredHead?.ref.releaseStage({ ...this.#claim, keepsWeights });
    this.#entry.remove();
    this.#onEnd(end);
  }

  onEvent(device: string, event: Exclude<StageEvent, { type: 'evict' }>): void {
    const member = this.#members.get(device);
    if (member?.status == null) return;
    if (event.type === 'status') this.#setStatus(member, event.status);
    else if (event.type === 'failed') this.#lose(member, event.reason, member.status.state === 'ready' ? 'crash' : 'load');
    else if (event.route === this.#route && this.#traffic !== 'held') this.#routeFailed(member, event);
    this.#step();
  }

  get #now(): number {
    return this.#pool.context.clock.now();
  }

  /** Does whatever the current state calls for. It runs after every event, and periodically for the timeouts. */
  #step(): void {
    if (this.#isEnded) return;
    const now = this.#now;
    for (const member of this.#members.values())
      if (!this.#pool.allows(member.host)) this.#lose(member, 'the model may no longer run there');
    // A replacement has failed, and the stages that it was to replace still work.
    if (this.#target.some((member) => isLost(member, now)) && isUsable(this.#routed, now)) this.#target = this.#routed;
    if (!this.#isPlanning && !this.#lacksStage(now)) this.#failingSince = null;
    const isBroken = this.#routed.some(({ isGone }) => isGone);
    if (this.#traffic === 'live' ? !isUsable(this.#routed, now, ROUTE_OUTAGE_MS) : this.#traffic === 'changing' && isBroken)
      this.#pauseTraffic();
    const chain = [this.#target, this.#routed].find((members) => isUsable(members, now));
    if (chain !== undefined && (this.#traffic === 'held' || (this.#traffic === 'live' && chain !== this.#routed))) this.#connect(chain);
    const fallback = this.#routed.some(({ isGone }) => isGone) ? [] : this.#routed;
    if (!this.#isPlanning)
      for (const one of this.#members.values()) if (![...this.#target, ...fallback].includes(one)) this.#release(one, false);
    this.#search(now);
    // A change of the route takes a moment, in which the head queues new requests.
    const isReady = this.#traffic !== 'held';
    this.#entry.update({ chain: isReady ? this.#routed : this.#target, isReady, sequences: this.#sequences, isStranded: this.#isStranded });
  }

  #lacksStage(now: number): boolean {
    return this.#target.length === 0 || this.#target.some((member) => isLost(member, now));
  }

  #pauseTraffic(): void {
    this.#traffic = 'held';
    this.#routed.at(-1)?.host.ref.holdStage(this.#claim);
  }

  /** Gives the stages a new route. The head gets it last, because it sends the first frame. */
  #connect(chain: readonly PipelineStage[]): void {
    const { context, log, model } = this.#pool;
    const route = 1 + Math.max(this.#route, ...chain.map(({ status }) => status?.route ?? 0));
    const stages = chain.map(({ plan: { device, from, to }, status }) => ({ device, from, to, engine: status?.engine ?? null }));
    const sendRoute = async ({ host }: PipelineStage, at: number): Promise<boolean> =>
      host.ref.routeStage({ ...this.#claim, route, next: (chain[(at + 1) % chain.length]?.host ?? host).ref, stages }, ASK);
    const sendRoutes = async (): Promise<boolean> => {
      const given = await Promise.all(chain.slice(0, -1).map(sendRoute));
      const head = chain.at(-1);
      return head !== undefined && !given.includes(false) && sendRoute(head, chain.length - 1);
    };
    this.#route = route;
    this.#routed = chain;
    this.#traffic = 'changing';
    this.#failingSince = null;
    context.pipe(sendRoutes(), (result) => {
      if (this.#isEnded || this.#route !== route || this.#traffic !== 'changing') return;
      if (!result.ok || !result.value) return this.#diagnose(() => {});
      this.#traffic = 'live';
      log.info({ model: model.name, route, stages: stages.map((stage) => `${stage.device} ${layersText(stage)}`) }, 'split model routed');
      this.#step();
      this.#pool.changed();
    });
  }

  #routeFailed(reporter: PipelineStage, { code, reason }: Extract<StageEvent, { type: 'routeFailed' }>): void {
    const { log, model } = this.#pool;
    const chain = this.#routed;
    log.warn({ model: model.name, device: reporter.plan.device, code, reason }, 'the route of a split model failed');
    if (code === 'ROUTE_SILENT') {
      return this.#diagnose(() => {
        const hung = chain.slice(0, -1).find(({ status }) => status?.owesFrames === true && !status.isDisconnected);
        if (hung !== undefined) this.#lose(hung, 'it stopped answering frames', 'crash');
      });
    }
    this.#pauseTraffic();
    const sender = chain.at(chain.indexOf(reporter) - 1);
    if (sender === undefined) return;
    if (this.#now - (sender.badFrameAt ?? -Infinity) < BAD_FRAME_MS) this.#lose(sender, `it sent invalid frames: ${reason}`, 'crash');
    sender.badFrameAt = this.#now;
  }

  /** Asks all stages for their status, calls `judge`, and then lets the next step make a new route. */
  #diagnose(judge: () => void): void {
    const route = this.#route;
    this.#traffic = 'changing';
    this.#poll(() => {
      if (this.#route !== route) return;
      judge();
      this.#pauseTraffic();
    });
  }

  #renew(): void {
    // The claim of a stage that still waits for its memory would expire too.
    for (const { host, status } of this.#members.values()) if (status === null) host.ref.stageStatus(this.#claim, ASK).catch(() => {});
    this.#poll(() => this.#step());
  }

  #poll(done: () => void): void {
    const asked = [...this.#members.values()].filter(({ status }) => status !== null);
    const before = asked.map(({ status }) => status);
    const replies = asked.map(({ host }) => host.ref.stageStatus(this.#claim, ASK).catch(() => undefined));
    this.#pool.context.pipe(Promise.all(replies), (result) => {
      if (this.#isEnded || !result.ok) return;
      for (const [at, member] of asked.entries()) {
        const status = result.value[at];
        if (status === null) this.#lose(member, 'its device no longer has the stage');
        // An event that has arrived meanwhile may be newer than the reply.
        else if (member.status === before[at] && member.status !== null)
          this.#setStatus(member, status ?? { ...member.status, isDisconnected: true });
      }
      done();
    });
  }

  #setStatus(member: PipelineStage, status: StageStatus): void {
    const before = member.status;
    if (before?.avoided !== status.avoided || before.draining !== status.draining) this.#searchedAt = Number.NEGATIVE_INFINITY;
    member.status = status;
    member.awaySince = status.isDisconnected ? (member.awaySince ?? this.#now) : null;
  }

  /** Looks for machines, if a stage is missing or should move. */
  #search(now: number): void {
    const { context, failures } = this.#pool;
    const wanted = (): ReturnType<typeof replacementsOf> =>
      replacementsOf(this.#target, this.#now, (device) => failures.isSuspect(device, this.#now));
    if (this.#isPlanning) return;
    this.#isStranded &&= this.#target.some(({ status }) => status?.draining === true);
    const isUrgent = this.#lacksStage(now);
    if (now - this.#searchedAt < (isUrgent ? TICK_MS : RELAXED_SEARCH_MS) || (!isUrgent && wanted().length === 0)) return;
    this.#isPlanning = true;
    this.#searchedAt = now;
    const own = this.#target.map(({ plan }) => plan.device);
    context.pipe(this.#pool.survey(own, { devicePools: this.#devicePools }), (result) => {
      if (this.#isEnded) return;
      this.#isPlanning = false;
      const hosts = result.ok ? result.value : [];
      if (this.#target.length === 0) this.#planAll(hosts);
      else this.#replace(hosts, wanted());
      this.#step();
      this.#pool.changed();
    });
  }

  #planAll(hosts: readonly StageHost[]): void {
    const { need } = this.#pool;
    // A head recovered from an earlier coordinator continues its own completions. Other loaded heads are left to their coordinators.
    const isOtherHead = ({ device, orphan }: StageHost): boolean => orphan?.spec.isHead === true && device !== this.#entry.device;
    const machines = this.#pool.machinesOf(this.#recoveredHead === null ? hosts : hosts.filter((host) => !isOtherHead(host)), this.id);
    const plan = planNew(need, machines);
    const isLoaded = ({ device, from, to }: PlannedStage): boolean =>
      machines.some((one) => one.device === device && one.loaded?.from === from && one.loaded.to === to);
    if (this.#recoveredHead !== null && plan?.stages.every(isLoaded) !== true) {
      if (this.#now - this.#recoveredHead.at < RECONNECT_MS) return;
      if (!this.#entry.isBusy && !this.#pool.hasQueue()) return this.end(true);
    }
    if (plan === null) this.#noPlan(whyNoPlan(need, machines));
    else this.#reserve(plan, hosts);
  }

  #replace(hosts: readonly StageHost[], choices: ReturnType<typeof replacementsOf>): void {
    const all = this.#pool.machinesOf(hosts, this.id).filter(({ device }) => !this.#members.has(device));
    for (const { members, mayUseAvoided } of choices) {
      const stages = this.#target.filter((member) => !members.includes(member)).map(({ plan }) => plan);
      const machines = all.filter(({ avoided }) => mayUseAvoided || !avoided);
      const plan = planRepair(this.#pool.need, machines, { stages, sequences: this.#sequences });
      if (plan !== null) return this.#reserve(plan, hosts);
    }
    const lost = this.#target.filter((member) => isLost(member, this.#now));
    this.#isStranded = lost.length === 0 && this.#target.some(({ status }) => status?.draining === true);
    for (const { isGone, host, plan } of lost) if (!isGone) this.#lastLoss = `${host.name} (${layersText(plan)}): its connection was lost`;
    if (lost.length > 0) this.#noPlan('no other machine can take its layers');
  }

  #noPlan(why: string): void {
    this.#failingSince ??= this.#now;
    const hasFailedToLoad = this.#route === 0 && this.#target.some(({ isGone }) => isGone);
    if (hasFailedToLoad || this.#now - this.#failingSince >= REPLACEMENT_MS)
      this.#fail(this.#lastLoss === '' ? why : `${this.#lastLoss}; ${why}`);
  }

  #fail(reason: string): void {
    const { log, model } = this.#pool;
    log.warn({ model: model.name, reason }, 'split model failed');
    const { device } = this.report;
    this.end(true, { failure: { device, state: 'failed', memoryBytes: 0, engine: null, active: 0, reason } });
  }

  /** Reserves the memory of all new stages of a plan, and loads them only if every device has granted it. */
  #reserve(plan: SplitPlan, hosts: readonly StageHost[]): void {
    const { context, log, model } = this.#pool;
    const before = this.#target;
    const keptAs = (stage: PlannedStage): PipelineStage | undefined => before.find((member) => member.plan === stage);
    const head = plan.stages.at(-1);
    const successor = head && keptAs(head) === undefined ? hosts.find(({ device }) => device === head.device)?.pool : undefined;
    if (successor !== undefined && successor !== context.self) {
      for (const member of this.#members.values()) if (!plan.stages.includes(member.plan)) this.#release(member, false);
      const known = [...hosts, ...before.map(({ host }) => host)];
      this.end(true, { successor });
      return void successor.startSplit({ plan, hosts: known }, ASK).catch(() => {});
    }
    const chain = plan.stages.flatMap((stage) => keptAs(stage) ?? this.#addMember(stage, hosts) ?? []);
    const added = chain.filter((member) => !before.includes(member));
    this.#target = chain;
    this.#sequences = plan.sequences;
    this.#isPlanning = true;
    this.#isStranded = false;
    log.info({ model: model.name, stages: added.map(({ plan: stage }) => `${stage.device} ${layersText(stage)}`) }, 'loading stages');
    const deadline = plan.waits === true ? WAITING_RESERVE_TIMEOUT : RESERVE_TIMEOUT;
    let pendingReplies = added.length;
    for (const member of added) {
      const order = { spec: this.#pool.specOf(member.plan, plan.sequences), pool: context.self, pipeline: this.id, waits: plan.waits };
      context.pipe(
        member.host.ref.reserveStage({ ...order, bytes: member.plan.memoryBytes, devicePools: this.#devicePools }, deadline),
        (result) => {
          if (this.#isEnded) return;
          if (result.ok) this.#setStatus(member, result.value);
          else this.#lose(member, result.error instanceof Error ? result.error.message : 'it did not reply', 'refused');
          if (--pendingReplies === 0) this.#reserved(added, before);
        },
      );
    }
  }

  #reserved(added: readonly PipelineStage[], before: readonly PipelineStage[]): void {
    const { context, need } = this.#pool;
    this.#isPlanning = false;
    if (added.some(({ isGone }) => isGone)) {
      for (const member of added) this.#release(member, true);
      this.#target = before;
      if (!isUsable(this.#routed, this.#now)) this.#noPlan('the memory for its stages could not be reserved');
      return this.#step();
    }
    // The recovered head is not needed. Its device ignores this if it has another stage of the plan instead.
    if (this.#recoveredHead !== null && this.#target.at(-1)?.host.ref !== this.#recoveredHead.ref)
      this.#recoveredHead.ref.releaseStage({ model: this.#claim.model, pipeline: '', keepsWeights: false });
    this.#recoveredHead = null;
    this.#failingSince = null;
    context.pipe(this.#pool.delivery(), (result) => {
      if (this.#isEnded) return;
      if (!result.ok) return this.#fail(`its file could not be read: ${result.error instanceof Error ? result.error.message : 'unknown'}`);
      for (const { host, plan } of added.filter(({ isGone }) => !isGone)) {
        const { from, to } = plan;
        host.ref.loadStage({
          ...this.#claim,
          slice: { ...result.value, layers: { from, to } },
          readBytes: need.model.readBytesOf(from, to),
        });
      }
    });
    this.#step();
  }

  #addMember(plan: PlannedStage, hosts: readonly StageHost[]): PipelineStage | undefined {
    const host = hosts.find(({ device }) => device === plan.device);
    if (host === undefined) return undefined;
    const unwatch = this.#pool.context.watch(host.ref, () => {
      this.#lose(member, 'its device was lost');
      this.#step();
    });
    const member: PipelineStage = { plan, host, unwatch, status: null, isGone: false, awaySince: null, badFrameAt: null };
    this.#members.set(plan.device, member);
    return member;
  }

  /** @param kind absent if the stage is not at fault */
  #lose(member: PipelineStage, reason: string, kind?: FailureKind): void {
    if (member.isGone) return;
    const { log, model, failures } = this.#pool;
    const { host, plan } = member;
    log.warn({ model: model.name, device: plan.device, from: plan.from, to: plan.to, reason }, 'stage lost');
    if (kind !== undefined) failures.record(plan.device, kind, this.#route > 0, this.#now);
    this.#lastLoss = `${host.name} (${layersText(plan)}): ${reason}`;
    if (kind !== 'refused') this.#searchedAt = Number.NEGATIVE_INFINITY;
    // A stage that was refused because another pipeline had it may belong to none by now, so its weights stay loaded.
    this.#release(member, kind === 'refused');
  }

  #release(member: PipelineStage, keepsWeights: boolean): void {
    if (member.isGone) return;
    member.isGone = true;
    member.unwatch();
    this.#members.delete(member.plan.device);
    member.host.ref.releaseStage({ ...this.#claim, keepsWeights });
  }
}
