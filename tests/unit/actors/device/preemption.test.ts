import { describe, expect, it } from 'vitest';

import type { DeviceArgs } from '#actors/device/device-args.ts';
import { deviceActor } from '#actors/device/device.actor.ts';
import { modelPoolActor } from '#actors/model-pool/model-pool.actor.ts';
import { modelsActor } from '#actors/model-pool/models.actor.ts';
import { poolRouterActor } from '#actors/model-pool/pool-router.actor.ts';
import type { Services } from '#actors/services.ts';
import { watchVitals } from '#agent/telemetry/watch-vitals.ts';
import { type AgentHello, type FromAgent, NOTHING_HELD, type ToAgent } from '#contract/agent/agent-link.ts';
import type { Vitals } from '#contract/agent/vitals.ts';
import type { GgufHeader } from '#contract/gguf/gguf-header.ts';
import { NO_RULES } from '#contract/pools/pool-rules.ts';
import { LEVEL } from '#contract/level.ts';
import { createMemoryStore } from '#tests/support/memory-store/memory-store.ts';
import { type Stage, withSystem } from '#tests/support/actors.ts';
import { logRecord } from '#tests/support/log-record.ts';

import { type Seen, setUp as setUpGenerations } from '../generation/scene.ts';
import { anybody, VITALS } from './scene.ts';

const FILE = { sha256: 'a'.repeat(64), size: 7 };
const HEADER = { contextLength: 512, attention: null, weightBytes: 1 } as GgufHeader; // all that an estimate reads of it
const LOAD_MS = 5_000;
const SAT_DOWN: Vitals = { ...VITALS, owner: 'present' };
const TOO_HOT: Vitals = { ...VITALS, celsius: 95 };

interface Machine {
  /** Sets the sensor readings. */
  vitals: Vitals;
  /** Whether the model is loaded. */
  loaded: boolean;
  /** Generations that run there. */
  readonly running: Set<string>;
  /** Ends the running generations. */
  readonly finish: () => Promise<void>;
}

interface Scene {
  readonly pass: (ms: number) => Promise<void>;
  /** @param has whether the model was loaded before this coordinator started */
  readonly machine: (name: string, has?: boolean) => Promise<Machine>;
  /** An operator asks for the model to be loaded there. */
  readonly load: (name: string) => Promise<void>;
  readonly ask: (notOn?: readonly string[]) => Promise<Seen>;
}

/**
 * Real sessions, pool and generations, with machines that take five seconds to load a stored model. A second coordinator has no machine.
 */
async function play(run: (scene: Scene) => Promise<void>): Promise<void> {
  await withSystem(async (stage) => {
    const watches: (() => void)[] = [];
    await run(await setUp(stage, watches));
    for (const end of watches) end();
  });
}

async function setUp(stage: Stage, watches: (() => void)[]): Promise<Scene> {
  const { system, host } = stage;
  const store = createMemoryStore();
  const services = {
    log: logRecord(),
    store,
    objects: { head: (sha256: string) => Promise.resolve({ sha256, size: 32 }), presignGet: () => Promise.resolve({}) },
    retrying: <T>(work: () => Promise<T>): Promise<T> => work(),
    presence: { set: async () => {}, remove: async () => {} },
  } as unknown as Services; // all that they ask for
  const kept = { adapter: null, contextSize: 4_096, source: 'here', createdAt: 1 };
  await store.storeModel({ name: 'm', ...FILE, chunks: 'c'.repeat(64), header: HEADER, ...kept });
  const models = system.spawn({ id: 'models', actor: modelsActor, restart: 'permanent', args: { services, pool: modelPoolActor } });
  const found = await models.find('m', { timeoutMs: 1_000 });
  if (found === null) throw new Error('the model is not there');
  const { pool, model } = found;
  const generations = await setUpGenerations(stage, []);
  const pools = [pool, generations.beside([])];
  const router = system.spawn({
    id: 'router',
    actor: poolRouterActor,
    restart: 'permanent',
    args: { model, pools: () => Promise.resolve(pools) },
  });
  let asked = 0;

  async function machine(name: string, has = false): Promise<Machine> {
    const running = new Set<string>();
    const one = { vitals: VITALS, loaded: false, running, finish };
    const say = (message: FromAgent): void => void device.fromAgent({ message, consumed() {} });
    const state = (now: 'ready' | 'unloaded'): void => {
      one.loaded = now === 'ready';
      say({ type: 'modelState', model: 'm', state: now, memoryBytes: one.loaded ? 7 : 0 });
    };
    async function finish(): Promise<void> {
      for (const generation of running)
        say({ type: 'generationEnded', generation, outcome: 'stop', promptTokens: 1, completionTokens: 0, retryable: false });
      running.clear();
      await host.settle();
    }
    function send(message: ToAgent): 'accepted' {
      if (message.type === 'loadModel') host.scheduler.after(LOAD_MS, () => state('ready'));
      if (message.type === 'unloadModel') state('unloaded');
      if (message.type === 'generate') running.add(message.generation);
      if (message.type === 'cancelGeneration') running.delete(message.generation);
      return 'accepted';
    }
    const capabilities = {
      level: LEVEL,
      kinds: ['inference'],
      gpus: [],
      models: [],
      slots: 0,
      memoryBytes: 2 ** 33,
      sequences: 4,
    };
    const row = { id: name, name, principal: name, publicKey: 'ab'.repeat(32), state: 'present', capabilities, lastSeenAt: 0 };
    const args = {
      services,
      session: { device: row, sessionEpoch: 1, attempts: [] },
      link: { send, onRoom() {}, rest() {}, close() {} },
      hello: { capabilities, vitals: VITALS, held: [], epochs: {}, ...NOTHING_HELD } as unknown as AgentHello, // a machine of few words
      graceSeconds: 0,
      devices: anybody(),
      jobs: () => anybody(),
      placement: () => anybody(),
      models: () => models,
      feed: anybody(),
      revive: () => null,
      assignment: { settings: undefined, rules: NO_RULES },
      pools: { hasChanges: false },
    } as unknown as DeviceArgs;
    const device = system.spawn({ id: `session-${name}`, actor: deviceActor, restart: 'temporary', args });
    const beat = (vitals: Vitals): void => say({ type: 'beat', load: 0, memoryFreeBytes: 2 ** 33, running: 0, vitals });
    watches.push(watchVitals(host, async () => one.vitals, beat));
    beat(VITALS);
    if (has) state('ready');
    await host.settle();
    return one;
  }

  return {
    pass: host.advance,
    machine,
    async load(device) {
      await pool.load({ device }, { timeoutMs: 1_000 });
      await host.settle();
      await host.advance(LOAD_MS);
    },
    async ask(notOn = []) {
      asked += 1;
      const seen = generations.ask(asked, 'key', {}, { pool: router, modelFile: model.sha256, notOn });
      await host.settle();
      return seen;
    },
  };
}

async function loaded({ machine, load }: Scene, name: string): Promise<Machine> {
  const one = await machine(name);
  await load(name);
  expect(one.loaded).toBe(true);
  return one;
}

describe('a machine that is being reclaimed', () => {
  it('gets no requests once another machine has loaded the model for them', () =>
    play(async (scene) => {
      const a = await loaded(scene, 'a');
      const b = await scene.machine('b');
      a.vitals = SAT_DOWN;
      await scene.pass(1_000);
      const first = await scene.ask();
      expect(first.devices).toEqual(['a']);
      await scene.pass(LOAD_MS);
      expect(first.devices).toEqual(['a', 'b']);
      expect([a.loaded, b.loaded]).toEqual([false, true]);
      expect((await scene.ask()).devices).toEqual(['b']);
    }));

  it('releases its memory once another machine has the model, even if the completions have ended', () =>
    play(async (scene) => {
      const a = await loaded(scene, 'a');
      const b = await scene.machine('b');
      a.vitals = SAT_DOWN;
      await scene.pass(1_000);
      await scene.ask();
      await a.finish();
      await scene.pass(LOAD_MS);
      expect([a.loaded, b.loaded]).toEqual([false, true]);
    }));

  it.each([
    ['its owner is back', SAT_DOWN],
    ['it runs on its battery', { ...VITALS, power: 'battery' } as const],
    ['it is too hot', TOO_HOT],
  ])('is cleared of its completions and the model within a second when %s', (_, vitals) =>
    play(async (scene) => {
      const a = await loaded(scene, 'a');
      const b = await loaded(scene, 'b');
      const answer = await scene.ask();
      expect([answer.devices, b.loaded]).toEqual([['a'], true]);
      a.vitals = vitals;
      await scene.pass(999);
      expect([answer.devices, a.loaded]).toEqual([['a', 'b'], false]);
    }),
  );

  it('keeps its completions if all other machines are being reclaimed too', () =>
    play(async (scene) => {
      const a = await loaded(scene, 'a');
      const b = await scene.machine('b');
      a.vitals = { ...VITALS, power: 'battery' };
      b.vitals = { ...VITALS, power: 'battery' };
      await scene.pass(1_000);
      const answer = await scene.ask();
      await scene.pass(30_000);
      expect(answer.devices).toEqual(['a']);
      expect(b.loaded).toBe(false);
    }));
});

describe('an overheated machine that is the only replica', () => {
  it('finishes its running completions, and accepts new ones only after cooling down', () =>
    play(async (scene) => {
      const a = await loaded(scene, 'a');
      const before = await scene.ask();
      a.vitals = TOO_HOT;
      await scene.pass(1_000);
      const after = await scene.ask();
      await scene.pass(10_000);
      expect([before.devices, after.devices, after.result]).toEqual([['a'], [], null]);
      await a.finish();
      expect([before.result, a.loaded]).toEqual([expect.objectContaining({ finish: 'stop' }), false]);
      a.vitals = VITALS;
      await scene.pass(1_000 + LOAD_MS);
      expect(after.devices).toEqual(['a']);
    }));

  it('keeps the requests that wait for one of its slots', () =>
    play(async (scene) => {
      const a = await loaded(scene, 'a');
      for (let n = 0; n < 4; n++) await scene.ask();
      const next = await scene.ask();
      expect(next.devices).toEqual([]);
      a.vitals = TOO_HOT;
      await scene.pass(1_000);
      expect(next.result).toBeNull();
      await a.finish();
      a.vitals = VITALS;
      await scene.pass(1_000 + LOAD_MS);
      expect(next.devices).toEqual(['a']);
    }));

  it('delays only the requests that have no alternative, not later ones of the same key', () =>
    play(async (scene) => {
      const a = await loaded(scene, 'a');
      await scene.machine('b');
      a.vitals = TOO_HOT;
      await scene.pass(1_000);
      const first = await scene.ask(['b']);
      const next = await scene.ask();
      await scene.pass(LOAD_MS);
      expect([first.devices, next.devices]).toEqual([[], ['b']]);
    }));
});

describe('a machine that loaded the model before this coordinator started', () => {
  it('serves the model, and no other machine loads it', () =>
    play(async (scene) => {
      await scene.machine('a');
      await scene.machine('b', true);
      await scene.pass(LOAD_MS);
      expect((await scene.ask()).devices).toEqual(['b']);
    }));

  it('releases its memory when the model is idle', () =>
    play(async (scene) => {
      const a = await scene.machine('a', true);
      await scene.pass(45 * 60_000);
      expect(a.loaded).toBe(false);
    }));
});
