import { DeviceProtocol, type DeviceRef } from '#actors/device/device.protocol.ts';
import { generationActor } from '#actors/generation/generation.actor.ts';
import { usageActor } from '#actors/generation/usage.actor.ts';
import { modelPoolActor } from '#actors/model-pool/model-pool.actor.ts';
import type { FoundModel, ModelPoolRef } from '#actors/model-pool/model-pool.protocol.ts';
import { poolRouterActor } from '#actors/model-pool/pool-router.actor.ts';
import type { Services } from '#actors/services.ts';
import { commonLength } from '#agent/inference/llama-cpp/sequence.ts';
import { DEFAULT_SETTINGS } from '#contract/inference/model-settings.ts';
import type { GatewayArgs } from '#gateway/context.ts';
import { AdmissionControl } from '#gateway/inference/admission.ts';
import { type Context, defineActor, type Handlers, type Timer } from '#runtime/actor/actor.ts';

import type { Stage } from './actors.ts';
import { logRecord } from './log-record.ts';
import { memoryObjects } from './memory-objects.ts';
import { createMemoryStore } from './memory-store/memory-store.ts';

/** The gateway's inference core on real pools and generations, in virtual time. A simulated token is one character. */

export const SEQUENCES = 4;
const READ_MS = 1;
const WRITE_MS = 20;
const LOAD_MS = 3_000;
/** The time to find a model, during which a slot that a batch's line has freed is idle. */
const LOOKUP_MS = 5;

/** A replica whose sequences keep their last prompts. It computes one embedding input at a time, which takes `inputMs`. */
export class SimulatedReplica {
  readonly ref: DeviceRef;
  /** The uncached prompt tokens, and the inputs of tasks. */
  readonly computed = { tokens: 0, inputs: 0 };
  /** The claimant of each load. */
  readonly loads: (string | undefined)[] = [];
  readonly #name: string;
  readonly #inputMs: number;
  readonly #running = new Map<string, { timer: Timer | undefined; readonly free: () => void }>();
  /** Least recently used first. */
  readonly #idle: number[][] = Array.from({ length: SEQUENCES }, () => []);
  #busyUntil = 0;

  constructor({ system }: Stage, name: string, inputMs: number) {
    this.#name = name;
    this.#inputMs = inputMs;
    const actor = defineActor({ protocol: DeviceProtocol, start: (context) => this.#handlers(context) });
    this.ref = system.spawn({ id: name, actor, restart: 'temporary', args: undefined });
  }

  get running(): number {
    return this.#running.size;
  }

  kill(): void {
    this.ref.cancelGeneration('all');
  }

  #handlers(context: Context<typeof DeviceProtocol>): Handlers<typeof DeviceProtocol> {
    const ignored = Object.fromEntries(DeviceProtocol.kinds.map((kind) => [kind, () => {}])) as unknown as Handlers<typeof DeviceProtocol>;
    return {
      ...ignored,
      loadModel: ({ pool, urgency }) => {
        this.loads.push(urgency?.claimant);
        context.after(LOAD_MS, () => void pool.state({ device: this.#name, state: 'ready', memoryBytes: 1 }));
      },
      generate: (order) => this.#generate(context, order),
      compute: (order) => this.#compute(context, order),
      cancelGeneration: (id) => (id === 'all' ? context.stop() : this.#end(id)),
    };
  }

  #end(id: string): void {
    this.#running.get(id)?.timer?.cancel();
    this.#running.get(id)?.free();
    this.#running.delete(id);
  }

  #generate(context: Context<typeof DeviceProtocol>, { generation, request, owner }: Parameters<DeviceRef['generate']>[0]): void {
    const prompt = [...Buffer.from(request.messages?.map(({ content }) => content).join('') ?? '')];
    const common = this.#idle.map((last) => commonLength(last, prompt));
    const best = common.indexOf(Math.max(...common));
    const [last = []] = this.#idle.splice((common[best] ?? 0) > prompt.length / 2 ? best : 0, 1);
    const cachedTokens = commonLength(last, prompt);
    const completionTokens = request.sampling.maxTokens;
    this.computed.tokens += prompt.length - cachedTokens;
    // Streams advance in rounds, so several may end together.
    const ms = (prompt.length - cachedTokens) * READ_MS * (1 + context.random() / 4) + completionTokens * WRITE_MS;
    const timer = context.after(ms + WRITE_MS - ((context.clock.now() + ms) % WRITE_MS), () => {
      this.#end(generation);
      owner.tokens({ generation, from: 0, tokens: Array<number>(completionTokens).fill(1), text: 'a' });
      owner.ended({ generation, outcome: 'length', promptTokens: prompt.length, completionTokens, cachedTokens, retryable: false });
    });
    this.#running.set(generation, { timer, free: () => void this.#idle.push(prompt) });
  }

  /** An input is a number, which is also its value. Any other input is too long. */
  #compute(context: Context<typeof DeviceProtocol>, { generation, task, owner }: Parameters<DeviceRef['compute']>[0]): void {
    if (task.kind !== 'embedding' && task.kind !== 'rerank') throw new Error(`unexpected task ${task.kind}`);
    const numbers = (task.kind === 'embedding' ? task.inputs : task.documents).map(Number);
    const end = { generation, promptTokens: numbers.length, completionTokens: 0, retryable: false };
    const bad = numbers.findIndex(Number.isNaN);
    if (bad >= 0)
      return void owner.ended({ ...end, outcome: 'failed', code: 'CONTEXT_LENGTH', reason: `input ${(task.firstIndex ?? 0) + bad}` });
    const run: { timer: Timer | undefined; free: () => void } = { timer: undefined, free() {} };
    const step = (from: number): void => {
      const value = numbers[from];
      if (value === undefined) {
        this.#end(generation);
        return void owner.ended({ ...end, outcome: 'stop' });
      }
      this.#busyUntil = Math.max(this.#busyUntil, context.clock.now()) + this.#inputMs;
      run.timer = context.after(this.#busyUntil - context.clock.now(), () => {
        this.computed.inputs += 1;
        const vectors = [new Uint8Array(Float32Array.of(value).buffer)];
        owner.values({ generation, from, ...(task.kind === 'embedding' ? { vectors } : { scores: [value] }) });
        step(from + 1);
      });
    };
    this.#running.set(generation, run);
    step(0);
  }
}

export interface PoolShape {
  readonly replicas: number;
  /** Default: all. */
  readonly loaded?: number;
  readonly coordinators?: number;
  readonly inputMs?: number;
  /** Overrides what the gateway knows of the model. */
  readonly found?: Partial<FoundModel>;
}

export const POOL_MODEL = { name: 'm', sha256: 'a'.repeat(64), size: 1_000, contextSize: 16_384 };

export async function simulatedPool(
  stage: Stage,
  { replicas: count, loaded = count, coordinators = 1, inputMs = 50, ...shape }: PoolShape,
) {
  const { system, host } = stage;
  const store = createMemoryStore();
  const services = {
    store,
    objects: memoryObjects(),
    log: logRecord(),
    retrying: <T>(work: () => Promise<T>) => work(),
  } as unknown as Services;
  const pools = Array.from({ length: coordinators }, (_, n): ModelPoolRef => {
    const args = { services, model: POOL_MODEL, known: () => ({ stored: null, offers: [] }), serving: new Map() };
    return system.spawn({ id: `pool-${n}`, actor: modelPoolActor, restart: 'transient', args });
  });
  const replicas = Array.from({ length: count }, (_, n) => {
    const device = `device-${n}`;
    const replica = new SimulatedReplica(stage, device, inputMs);
    pools[n % coordinators]?.offered({ device, ref: replica.ref, capacity: SEQUENCES });
    if (n < loaded) pools[n % coordinators]?.state({ device, state: 'ready', memoryBytes: 1 });
    return replica;
  });
  const pool = system.spawn({
    id: 'router',
    actor: poolRouterActor,
    restart: 'transient',
    args: { model: POOL_MODEL, pools: async () => pools },
  });
  const usageLog = system.spawn({ id: 'usage', actor: usageActor, restart: 'permanent', args: { services } });
  const found: FoundModel = { pool, model: POOL_MODEL, createdAt: 0, settings: DEFAULT_SETTINGS, images: 'text only', ...shape.found };
  let ids = 0;
  const randomId = (): string => `00000000-0000-4000-8000-${String(++ids).padStart(12, '0')}`;
  const generate: GatewayArgs['generate'] = (args) =>
    system.spawn({
      id: `generation-${args.generation}`,
      actor: generationActor,
      restart: 'temporary',
      args: { ...args, services, usageLog, answers: null, attemptId: randomId },
    });
  const models = {
    names: async () => [found],
    find: () => new Promise((resolve) => host.scheduler.after(LOOKUP_MS, () => resolve(found))),
  };
  const args = { services, host, randomId, generate, models, foundModels: { find() {} } } as unknown as GatewayArgs;
  await host.settle();
  return {
    context: { args, admission: new AdmissionControl(store, host.clock) },
    store,
    pools,
    replicas,
    total: (of: (replica: SimulatedReplica) => number): number => replicas.reduce((sum, replica) => sum + of(replica), 0),
    /** Advances the time until the work has ended. */
    async finish<T>(this: void, work: Promise<T>): Promise<T> {
      const state = { isOver: false };
      void Promise.allSettled([work]).then(() => (state.isOver = true));
      for (let step = 0; step < 100_000 && !state.isOver; step++) await host.advance(20);
      return work;
    },
  };
}
