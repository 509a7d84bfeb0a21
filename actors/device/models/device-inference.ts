import { isDeepStrictEqual } from 'node:util';

import { engineSupportOf } from '#actors/services/models/engine-support.ts';
import { singleTimer } from '#actors/single-timer.ts';
import type { FromAgent } from '#contract/agent/agent-link.ts';
import type { Vitals } from '#contract/agent/vitals.ts';
import { PROJECTORS } from '#contract/inference/chat-image.ts';
import { UPSTREAM_SIZE } from '#contract/inference/models.ts';
import type { Context } from '#runtime/actor/actor.ts';

import type { DeviceArgs } from '../device-args.ts';
import type { DeviceErasures } from '../device-erasures.ts';
import type { DeviceStatus } from '../device-status.ts';
import type { DeviceProtocol } from '../device.protocol.ts';
import type { Downlink } from '../downlink.ts';
import { DeviceModels } from './device-models.ts';
import { DeviceStages } from './device-stages.ts';
import { OpenGenerations } from './open-generations.ts';

/** The number of completions is published at most this often. */
const PUBLISH_INTERVAL_MS = 1_000;

export interface InferenceParts {
  readonly context: Context<typeof DeviceProtocol>;
  readonly args: DeviceArgs;
  readonly status: DeviceStatus;
  readonly downlink: Downlink;
  readonly erasures: DeviceErasures;
}

/** Connects the models, stages and generations of one session, and tells the model pools what the device can serve. */
export class DeviceInference {
  readonly generations: OpenGenerations;
  readonly models: DeviceModels;
  readonly stages: DeviceStages;
  readonly #parts: InferenceParts;
  #upstreams: Vitals['upstreams'];

  constructor(parts: InferenceParts) {
    const { context, args, status, downlink, erasures } = parts;
    const { hello, link } = args;
    const { condition, row } = status;
    const device = row.id;
    const publishAfter = singleTimer(context, () => status.changed());
    this.#parts = parts;
    this.generations = new OpenGenerations({
      allows(scope) {
        const isAllowed = status.gate.allows(scope);
        // The engine keeps the prompt in its cache.
        if (isAllowed) erasures.holds(scope);
        return isAllowed;
      },
      onUse: (model, delta) => {
        this.models.use(model, delta);
        // A gap between two completions does not mean that the device is idle: the next heartbeat decides.
        if (delta > 0) link.rest(false);
        if (delta < 0 && status.draining.on) status.changed();
        publishAfter(PUBLISH_INTERVAL_MS);
      },
      // A termination signal overtakes queued messages, so the actor sends itself a message, which arrives after them.
      watch: (ref, generation) => context.watch(ref, () => void context.self.orphaned(generation)),
      routeOf: (model, isRevived) => this.stages.routeOf(model, isRevived),
      after: (ms, run) => context.after(ms, run),
      now: () => context.clock.now(),
    });
    this.models = new DeviceModels({
      device,
      capabilities: hello.capabilities,
      vitals: condition.vitals,
      command: downlink.send,
      found: (model) => void args.models().found({ device, ref: context.self, model }),
      now: () => context.clock.now(),
    });
    this.stages = new DeviceStages({
      context,
      device,
      hello,
      models: this.models,
      command: downlink.send,
      withdraw: (wanted) => downlink.remove(wanted),
      condition: () => ({ avoided: condition.isAvoided, draining: condition.refusesModelWork, isDisconnected: condition.isDisconnected }),
      devicePools: () => status.gate.membership.pools,
      rerouted: (model, route) => this.generations.rerouted(model, route, downlink.send),
      headLost: (model) => this.generations.headLost(model, downlink.send),
      changed: () => {
        if (this.stages.isBusy) link.rest(false);
        status.changed();
      },
      announce: () => this.announce(),
    });
  }

  /** At the start of a session: offers the agent's own models, and the heads (last stages) of split models that it still has. */
  open(): void {
    const { context, args, status } = this.#parts;
    const { models } = args.hello.capabilities;
    const sender = { device: status.row.id, ref: context.self };
    this.announce();
    this.generations.setMoveAdvice(status.condition.moveAdvice);
    if (args.hello.vitals.upstreams !== undefined) this.offerUpstreams(args.hello.vitals);
    else if (models.length > 0) args.models().offered({ ...sender, models });
    for (const { model, isHead } of this.stages.held) if (isHead) args.models().foundHead({ ...sender, model });
  }

  /** Offers the agent's models again if those of its upstreams have changed. */
  offerUpstreams({ upstreams }: Vitals): void {
    const { context, args, status } = this.#parts;
    if (upstreams === undefined || isDeepStrictEqual(upstreams, this.#upstreams)) return;
    this.#upstreams = upstreams;
    const files = args.hello.capabilities.models.filter(({ size }) => size !== UPSTREAM_SIZE);
    const models = [...files, ...upstreams.map((model) => ({ ...model, size: UPSTREAM_SIZE }))];
    args.models().offered({ device: status.row.id, ref: context.self, models });
  }

  announce(): void {
    const { context, args, status } = this.#parts;
    const { kinds, sequences = 1, site, features, cachedModels } = args.hello.capabilities;
    if (!kinds.includes('inference') || status.isOutdated) return;
    const { row, condition } = status;
    args.models().serving({
      device: row.id,
      name: row.name,
      ref: context.self,
      memoryBytes: this.models.memoryBytes,
      gpuBytes: this.models.gpuBytes,
      offloadBytes: this.models.offloadBytes,
      capacity: sequences,
      cachedModels,
      loadsProjectors: features?.includes(PROJECTORS) === true,
      ...engineSupportOf(args.hello.capabilities),
      draining: condition.refusesModelWork,
      avoided: condition.isAvoided,
      coolsDown: condition.coolsDown,
      bar: condition.modelBar,
      isPaused: condition.isPausedByUser,
      site,
      trusted: row.trusted,
      ...status.gate.membership,
      limits: condition.vitals.limits,
      backends: this.stages.backends,
      stages: this.stages.held.map(({ model }) => model),
    });
  }

  /** Pools with a replica here are notified before the generations running here ask them for another replica. */
  availabilityChanged(): void {
    const { row, condition } = this.#parts.status;
    for (const pool of this.models.modelPools) {
      pool.avoid({ device: row.id, on: condition.isAvoided });
      pool.draining({ device: row.id, on: condition.refusesModelWork, coolsDown: condition.coolsDown });
    }
    this.stages.conditionChanged();
    this.announce();
    this.generations.setMoveAdvice(condition.moveAdvice);
  }

  /** Resumes a completion that an earlier coordinator started on this device. */
  resume(message: Extract<FromAgent, { type: 'reattached' }>): void {
    const { context, args, status, downlink } = this.#parts;
    const { generation, model } = message;
    const owned = args.revive({ message, device: status.row.id, ref: context.self, allows: (scope) => status.gate.allows(scope) });
    if (owned === null) downlink.send({ type: 'cancelGeneration', generation });
    else this.generations.add(generation, owned, model);
  }
}
