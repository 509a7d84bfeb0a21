import { DeviceProtocol, type DeviceRef } from '#actors/device/device.protocol.ts';
import type { GenerationResult } from '#actors/generation/generation-sink.ts';
import type { GenerationArgs } from '#actors/generation/generation-args.ts';
import { generationActor } from '#actors/generation/generation.actor.ts';
import type { GenerationRef } from '#actors/generation/generation.protocol.ts';
import { usageActor } from '#actors/generation/usage.actor.ts';
import { modelPoolActor } from '#actors/model-pool/model-pool.actor.ts';
import type { ModelPoolRef } from '#actors/model-pool/model-pool.protocol.ts';
import type { Services } from '#actors/services.ts';
import type { FromAgent } from '#contract/agent/agent-link.ts';
import type { GenerationRequest } from '#contract/inference/generation.ts';
import { defineActor, type Handlers } from '#runtime/actor/actor.ts';
import { createMemoryStore } from '#tests/support/memory-store/memory-store.ts';
import type { Stage } from '#tests/support/actors.ts';
import { logRecord } from '#tests/support/log-record.ts';

/** Generations in virtual time, with real pool, queue and usage, and devices whose engine the test controls. */

const MODEL = { name: 'm', sha256: 'a'.repeat(64), size: 1, contextSize: 512 };
export const REQUEST: GenerationRequest = { prompt: 'x', sampling: { maxTokens: 6, temperature: 0, topP: 1, seed: 1, stop: [] } };
export const ANSWER = ['one', ' two', ' three', ' four', ' five', ' six'];
/** Requests one completion from the pool. Its tokens are 100, 101, … on every device. */
export const uuid = (n: number): string => `00000000-0000-4000-8000-${String(n).padStart(12, '0')}`;

export type End = Omit<Extract<FromAgent, { type: 'generationEnded' }>, 'type' | 'generation'>;

/** A device whose engine the test controls. */
export interface HeldDevice {
  readonly name: string;
  readonly ref: DeviceRef;
  readonly asked: { generation: string; request: GenerationRequest; owner: GenerationRef }[];
  readonly cancelled: string[];
  /** Emits the next tokens of the newest generation, from where it was asked to go on. */
  emit(count: number): void;
  end(end?: Partial<End>): void;
}

export function heldDevice(stage: Stage, name: string): HeldDevice {
  const asked: HeldDevice['asked'] = [];
  const cancelled: string[] = [];
  let at = 0;
  const nothing = (): void => {};
  const definition = defineActor({
    protocol: DeviceProtocol,
    start() {
      const handlers = Object.fromEntries(DeviceProtocol.kinds.map((kind) => [kind, nothing])) as unknown as Handlers<
        typeof DeviceProtocol
      >;
      return {
        ...handlers,
        loadModel: ({ pool }) => void pool.state({ device: name, state: 'ready', memoryBytes: 1 }),
        generate(message) {
          asked.push(message);
          at = message.request.resume?.tokens.length ?? 0;
        },
        cancelGeneration: (generation) => void cancelled.push(generation),
      };
    },
  });
  const ref = stage.system.spawn({ id: `device-${name}`, actor: definition, restart: 'temporary', args: undefined });
  return {
    name,
    ref,
    asked,
    cancelled,
    emit(count) {
      const newest = asked.at(-1);
      const tokens = Array.from({ length: count }, (_, i) => 100 + at + i);
      const text = ANSWER.slice(at, at + count).join('');
      newest?.owner.tokens({ generation: newest.generation, from: at, tokens, text });
      at += count;
    },
    end(end = {}) {
      const newest = asked.at(-1);
      const all = { outcome: 'length', promptTokens: 3, completionTokens: at, retryable: false, ...end } as const;
      newest?.owner.ended({ generation: newest.generation, ...all });
    },
  };
}

export interface Seen {
  readonly ref: GenerationRef;
  text: string;
  readonly devices: string[];
  result: GenerationResult | string | null;
}

export interface Play {
  readonly pool: ModelPoolRef;
  /** Another pool of the model, as another coordinator has one, with these devices. */
  readonly beside: (devices: readonly HeldDevice[]) => ModelPoolRef;
  /** A pool of another file under the same name, with these devices. */
  readonly replaced: (by: readonly HeldDevice[]) => ModelPoolRef;
  readonly store: ReturnType<typeof createMemoryStore>;
  readonly usage: () => Promise<{ requests: number; completionTokens: number }>;
  readonly ask: (n: number, key?: string, limits?: GenerationArgs['limits'], more?: Partial<GenerationArgs>) => Seen;
}

export async function setUp(stage: Stage, devices: readonly HeldDevice[], capacity = 4): Promise<Play> {
  const store = createMemoryStore();
  const services = { store, log: logRecord() } as unknown as Services; // neither actor asks for more of them
  function open(id: string, model: typeof MODEL, on: readonly HeldDevice[]): ModelPoolRef {
    const args = { services, model, known: () => ({ stored: null, offers: [] }), serving: new Map() };
    const opened = stage.system.spawn({ id, actor: modelPoolActor, restart: 'transient', args });
    for (const { name, ref } of on) {
      opened.offered({ device: name, ref, capacity });
      opened.state({ device: name, state: 'ready', memoryBytes: 1 });
    }
    return opened;
  }
  const pool = open('pool', MODEL, devices);
  const usageLog = stage.system.spawn({ id: 'usage', actor: usageActor, restart: 'permanent', args: { services } });
  await stage.host.settle();
  return {
    pool,
    beside: (devices) => open('beside', MODEL, devices),
    replaced(by) {
      const successor = open('successor', { ...MODEL, sha256: 'b'.repeat(64) }, by);
      pool.close({ successor });
      return successor;
    },
    store,
    async usage() {
      await stage.host.advance(1_000);
      const [sum] = await store.usageSums({ tenant: null, apiKey: null, from: 0, to: Number.MAX_SAFE_INTEGER });
      return { requests: sum?.requests ?? 0, completionTokens: sum?.completionTokens ?? 0 };
    },
    ask(n, key = 'key', limits = {}, more = {}) {
      let attempts = 0;
      const seen: { -readonly [K in keyof Seen]: Seen[K] } = { ref: null as unknown as GenerationRef, text: '', devices: [], result: null };
      seen.ref = stage.system.spawn({
        id: `generation-${n}`,
        actor: generationActor,
        restart: 'temporary',
        args: {
          services, usageLog, answers: null, modelFile: MODEL.sha256, pool, limits, generation: uuid(n), model: 'm', work: { request: REQUEST }, usage: { tenant: 't', apiKey: key },
          attemptId: () => uuid(n * 1_000 + ++attempts),
          sink: {
            started: (device) => seen.devices.push(device),
            text: (text) => (seen.text += text),
            ended: (result) => (seen.result = result),
            failed: (error) => (seen.result = `failed: ${error.code} ${error.message}`),
            refused: ({ code }) => (seen.result = `refused: ${code}`),
          },
          ...more,
        },
      }); // prettier-ignore
      return seen;
    },
  };
}

export const WHOLE = ANSWER.join('');
export const LOST: Partial<End> = { outcome: 'failed', code: 'DEVICE_LOST', reason: 'the device was lost', retryable: true };
