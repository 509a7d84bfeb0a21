import { hash, randomUUID } from 'node:crypto';

import { expect, it, onTestFinished } from 'vitest';

import type { LoadPlan } from '#contract/inference/model-settings.ts';
import { CHUNK_BYTES, chunkCount } from '#actors/services/models/chunk-hashes.ts';
import { PROCESSOR } from '#agent/inference/compute-device.ts';
import type { EngineEvents, EngineProcess } from '#agent/inference/engine.ts';
import type { GpuPlan } from '#agent/inference/gpu-plan.ts';
import type { ToHost } from '#agent/inference/host-protocol.ts';
import { upstream } from '#agent/inference/upstream/upstream.ts';
import { GenerationLogs } from '#agent/models/generation-logs.ts';
import { ModelFiles } from '#agent/models/model-files.ts';
import { modelsActor } from '#agent/models/models.actor.ts';
import type { ModelsRef } from '#agent/models/models.protocol.ts';
import type { OfferedModel, OfferedUpstream } from '#agent/models/offered-model.ts';
import type { FromAgent, ModelDelivery } from '#contract/agent/agent-link.ts';
import { createSystem } from '#runtime/actor/system.ts';
import { realHost } from '#runtime/host.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { generateKeyPair } from '#runtime/identity/keys.ts';
import type { Log } from '#runtime/observe/log.ts';
import { serveFile } from '#tests/support/file-server.ts';
import { encodeGguf } from '#tests/support/gguf/gguf-writer.ts';
import { tinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { json, scriptedHttp } from '#tests/support/scripted-http.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

const PLAN: LoadPlan = { kvCache: 'f16', isFixed: false };
const [ONE, TWO] = ['aa'.repeat(32), 'bb'.repeat(32)];

/** An engine that loads as soon as it is allowed to, unloads at once, and records the hash that it was started with. */
function engine(sha256: string, started: string[], mayLoad = Promise.resolve()): OfferedUpstream {
  const start = (events: EngineEvents): EngineProcess => {
    started.push(sha256);
    return {
      pid: undefined,
      send(message: ToHost) {
        const loaded = (): unknown => setImmediate(() => events.onMessage({ type: 'loaded', memoryBytes: 1, contextSize: 64 }));
        if (message.type === 'load') void mayLoad.then(loaded);
        const cancelled = { outcome: 'cancelled', promptTokens: 1, completionTokens: 0 } as const;
        if (message.type === 'cancel') setImmediate(() => events.onMessage({ type: 'ended', id: message.id, end: cancelled }));
        if (message.type === 'unload') setImmediate(() => events.onExit('it was told to'));
      },
      kill: () => setImmediate(() => events.onExit('it was killed')),
    };
  };
  return { name: 'tiny', file: { sha256, size: 1 }, contextSize: 64, engine: start };
}

const NO_GPUS: GpuPlan = { gpus: [], uses: [], deviceFor: () => PROCESSOR };
const TWO_GPUS: GpuPlan = { gpus: [], uses: ['cuda', 'cuda'], deviceFor: (gpus) => ({ engine: 'cuda', gpus, visible: {} }) };

interface Scene {
  readonly models: ModelsRef;
  readonly reported: string[];
  readonly sent: FromAgent[];
  readonly logged: string[];
  /** Of each engine that was started for a file. */
  readonly engines: EngineEvents[];
  /** A model from the grid. */
  readonly given: { readonly model: string; readonly sha256: string; readonly file: ModelDelivery; readonly plan: LoadPlan };
}

async function scene(
  offered: readonly (OfferedModel | OfferedUpstream)[],
  gpus = NO_GPUS,
  mayLoad = Promise.resolve(),
  host = realHost(),
): Promise<Scene> {
  const bytes = encodeGguf(tinyLlama());
  const server = await serveFile(bytes);
  onTestFinished(() => server.close());
  const logged: string[] = [];
  const log: Log = {
    debug() {},
    info: (_, text) => void logged.push(text),
    warn: (_, text) => void logged.push(text),
    error() {},
    child: () => log,
  };
  const folder = await temporaryFolder('models');
  const reported: string[] = [];
  const engines: EngineEvents[] = [];
  const sent: FromAgent[] = [];
  const send = (message: FromAgent, taken?: () => void): void => {
    sent.push(message);
    if (message.type === 'modelState')
      reported.push(
        [
          message.state,
          ...(message.gpus ?? []),
          ...(message.state === 'loading' && message.receivedBytes ? [message.receivedBytes] : []),
          ...(message.cpuBytes ? ['offloaded'] : []),
        ].join(' '),
      );
    if (message.type === 'generationEnding') reported.push(`answer ${message.outcome}, unsigned`);
    if (message.type === 'generationEnded') reported.push(['answer', message.outcome, message.code, message.retryAfterMs].join(' ').trim());
    taken?.();
  };
  const system = createSystem({ name: 'agent', host });
  onTestFinished(() => system.shutdown());
  const models = system.spawn({
    id: 'models',
    actor: modelsActor,
    restart: 'permanent',
    args: {
      host, offered, send, sequences: 1, gpus, log, isInUse: () => false, gridUrl: () => server.url,
      engineFor: ({ sha256 }) => (events) => {
        engines.push(events);
        return engine(sha256, [], mayLoad).engine(events);
      },
      files: (inUse) => new ModelFiles({ folder, quotaBytes: bytes.length, inUse }),
      signatory: { device: 'dev-0123456789', key: generateKeyPair() },
      logs: new GenerationLogs({ after: (ms, run) => host.scheduler.after(ms, run), send }),
    },
  }); // prettier-ignore
  const starts = Array.from({ length: chunkCount(bytes.length) }, (_, n) => n * CHUNK_BYTES);
  const chunks = Buffer.concat(starts.map((at) => hash('sha256', bytes.subarray(at, at + CHUNK_BYTES), 'buffer')));
  const file = {
    size: bytes.length,
    get: { method: 'GET', url: '/x.gguf', headers: {} },
    chunks: { sha256: sha256Hex(chunks), size: chunks.length, bytes: chunks },
    contextSize: 64,
  } as const;
  return { models, reported, sent, logged, engines, given: { model: 'tiny', sha256: sha256Hex(bytes), file, plan: PLAN } };
}

it('a model that is requested on other GPUs while it loads is reported with its actual GPUs', async () => {
  const { promise, resolve } = Promise.withResolvers<void>();
  const { models, reported, logged } = await scene([engine(ONE, [], promise)], TWO_GPUS);
  models.load({ model: 'tiny', sha256: ONE, plan: PLAN, gpus: [0] });
  models.load({ model: 'tiny', sha256: ONE, plan: PLAN, gpus: [1] });
  await waitUntil('the second order is refused', () => logged.includes('model not loaded'));
  resolve();
  await waitUntil('the model is ready', () => reported.some((state) => state.startsWith('ready')));
  expect(reported).toEqual(['loading', 'ready 0']);
});

it('a model that is unloaded during its download is gone at once, and is not loaded later', async () => {
  const { models, reported, logged, given } = await scene([]);
  models.load(given);
  models.unload('tiny');
  await waitUntil('the file is here', () => logged.includes('model fetched'));
  expect(reported).toEqual(['unloaded']);
});

it('a reclaimed machine unloads its models, ends its completions, and downloads nothing', async () => {
  const { models, reported, logged, given } = await scene([engine(ONE, [])]);
  models.load({ model: 'own', sha256: ONE, plan: PLAN });
  await waitUntil('one model is ready', () => reported.includes('ready'));
  const request = { prompt: 'x', sampling: { maxTokens: 9, temperature: 0, topP: 1, seed: 1, stop: [] } };
  models.generate({ generation: randomUUID(), model: 'own', request, note: undefined, receipt: undefined });
  models.load(given);
  models.unloadAll('its user has paused it');
  await waitUntil('it is unloaded, and the other model is not loaded', () => logged.includes('model not fetched') && reported.length === 5);
  expect(reported).toEqual(['loading', 'ready', 'unloaded', 'answer cancelled', 'unloaded']);
});

it.each([
  { to: 'a coordinator that asked for it', announceEnd: true, expected: ['answer stop, unsigned', 'answer stop'] },
  { to: 'no coordinator that did not ask', announceEnd: undefined, expected: ['answer stop'] },
] as const)('the end of a completion is announced before its statement to $to', async ({ announceEnd, expected }) => {
  const { models, reported, engines, given } = await scene([]);
  models.load(given);
  await waitUntil('the model is ready', () => reported.includes('ready'));
  const [id, request] = [randomUUID(), { prompt: 'x', sampling: { maxTokens: 9, temperature: 0, topP: 1, seed: 1, stop: [] } }];
  models.generate({ generation: id, model: 'tiny', request, note: 'a note', receipt: true, announceEnd });
  // Its failure shows that the earlier messages were handled.
  models.generate({ generation: randomUUID(), model: 'absent', request, note: undefined, receipt: undefined });
  await waitUntil('the completion runs', () => reported.includes('answer failed NOT_READY'));
  reported.length = 0;
  const end = { outcome: 'stop', promptTokens: 1, completionTokens: 0, cachedTokens: 0 } as const;
  engines[0]?.onMessage({ type: 'ending', id, ending: end });
  engines[0]?.onMessage({ type: 'ended', id, end });
  expect(reported).toEqual(expected);
});

it.each([false, true])('drafts are counted (a new session: %s)', async (isNewSession) => {
  const { models, reported, sent, engines, given } = await scene([]);
  models.load(given);
  await waitUntil('the model is ready', () => reported.includes('ready'));
  const [id, request] = [randomUUID(), { prompt: 'x', sampling: { maxTokens: 9, temperature: 0, topP: 1, seed: 1, stop: [] } }];
  models.generate({ generation: id, model: 'tiny', request, note: 'a note', receipt: undefined, drafts: true });
  if (isNewSession) models.abandon();
  models.generate({ generation: randomUUID(), model: 'absent', request, note: undefined, receipt: undefined });
  await waitUntil('the completion runs', () => reported.includes('answer failed NOT_READY'));
  const drafts = { proposed: 3, accepted: 0 };
  engines[0]?.onMessage({ type: 'ended', id, end: { outcome: 'stop', promptTokens: 1, completionTokens: 0, drafts } });
  expect(sent.at(-1)).toMatchObject({ type: 'generationEnded', generation: id });
  expect(Reflect.get(sent.at(-1) ?? {}, 'drafts')).toEqual(drafts);
});

it('a busy upstream is not asked again before the time that it named', async () => {
  const server = await scriptedHttp({
    '/v1/models': json({ data: [{ id: 'm' }] }),
    '/v1/completions': json({ error: { message: 'slow down' } }, 429, { 'retry-after': '7' }),
  });
  const start = upstream({ host: realHost(), url: `${server.url}/v1`, key: undefined, model: 'm' });
  const { models, reported } = await scene([{ name: 'm', file: { sha256: ONE, size: 1 }, contextSize: 64, engine: start }]);
  models.load({ model: 'm', sha256: ONE, plan: PLAN });
  await waitUntil('the model is ready', () => reported.includes('ready'));
  const request = { prompt: 'x', sampling: { maxTokens: 9, temperature: 0, topP: 1, seed: 1, stop: [] } };
  models.generate({ generation: randomUUID(), model: 'm', request, note: undefined, receipt: undefined });
  await waitUntil('it is refused', () => reported.length === 3);
  expect(reported.at(-1)).toBe('answer failed BUSY 7000');
});

it('the last order received during a download applies when the download ends', async () => {
  const elsewhere = await scene([], TWO_GPUS);
  elsewhere.models.load({ ...elsewhere.given, gpus: [0] });
  elsewhere.models.load({ ...elsewhere.given, gpus: [1] });
  await waitUntil('the model is ready', () => elsewhere.reported.some((state) => state.startsWith('ready')));
  expect(elsewhere.reported.at(-1)).toBe('ready 1');

  const started: string[] = [];
  const { models, reported, given } = await scene([engine(TWO, started)]);
  models.load(given);
  models.load({ model: 'tiny', sha256: TWO, plan: PLAN });
  await waitUntil('the other model is ready', () => reported.includes('ready'));
  expect([reported, started]).toEqual([['loading', 'ready'], [TWO]]);
});

it('a name that the grid reassigned serves the new model, without an unload report for the old one', async () => {
  const started: string[] = [];
  const { models, reported } = await scene([engine(ONE, started), engine(TWO, started)]);
  models.load({ model: 'tiny', sha256: ONE, plan: PLAN });
  await waitUntil('the first model is ready', async () => reported.includes('ready'));
  models.load({ model: 'tiny', sha256: TWO, plan: PLAN });
  await waitUntil('the second model is ready', async () => reported.length === 4);
  expect(reported).toEqual(['loading', 'ready', 'loading', 'ready']);
  expect(started).toEqual([ONE, TWO]);
});

it('a model that is unloaded while its predecessor is unloading is never loaded', async () => {
  const started: string[] = [];
  const { models, reported } = await scene([engine(ONE, started), engine(TWO, started)]);
  models.load({ model: 'tiny', sha256: ONE, plan: PLAN });
  await waitUntil('the first model is ready', async () => reported.includes('ready'));
  models.load({ model: 'tiny', sha256: TWO, plan: PLAN });
  models.unload('tiny');
  models.load({ model: 'other', sha256: ONE, plan: PLAN });
  await waitUntil('a model that was requested later is ready', async () => reported.filter((state) => state === 'ready').length === 2);
  expect(started).toEqual([ONE, ONE]);
});

it('a model whose file was evicted is no longer offered', async () => {
  const file = { path: '/nowhere/tiny.gguf', size: 1, sha256: ONE, identity: '', header: {} as never };
  const { models, reported } = await scene([{ name: 'tiny', file, contextSize: 64 }]);
  models.load({ model: 'tiny', sha256: ONE, plan: PLAN });
  await waitUntil('it is refused', async () => reported.length > 0);
  expect(reported).toEqual(['failed']);
});

it('the file of a model is not evicted while the model loads', async () => {
  const { promise, resolve } = Promise.withResolvers<void>();
  const { models, reported, given } = await scene([], NO_GPUS, promise);
  models.load(given);
  await waitUntil('it loads', () => reported.includes('loading'));
  models.load({ ...given, model: 'other', sha256: ONE });
  await waitUntil('the other model does not fit', () => reported.includes('failed'));
  resolve();
  await waitUntil('the model is ready', () => reported.at(-1) !== 'failed');
  expect(reported.at(-1)).toBe('ready');
});

it('a model is reloaded for another context size, also if it was downloaded with the first one', async () => {
  const { models, reported, given } = await scene([]);
  const states = (): string[] => reported.filter((state) => state !== 'downloading');
  models.load(given);
  await waitUntil('the model is ready', () => reported.includes('ready'));
  models.load({ ...given, file: { ...given.file, contextSize: 128 } });
  await waitUntil('the model is ready again', () => states().length === 4);
  models.load({ ...given, file: { ...given.file, contextSize: 128 } });
  await waitUntil('it only says so', () => states().length === 5);
  expect(states()).toEqual(['loading', 'ready', 'loading', 'ready', 'ready']);
});

it('a loaded model keeps the sequences that fitted, and reloads for other settings', async () => {
  const { models, reported, sent, given } = await scene([], TWO_GPUS);
  const readies = (): string[] =>
    sent.flatMap((one) =>
      one.type === 'modelState' && one.state === 'ready'
        ? `ready ${one.gpus?.join()} x${one.sequences}${one.cpuBytes ? ' offloaded' : ''}`
        : [],
    );
  async function order(plan: LoadPlan): Promise<string | undefined> {
    const before = readies().length;
    models.load({ ...given, gpus: [1], plan });
    await waitUntil('it is ready', () => readies().length > before);
    return `${readies().at(-1)} after ${reported.filter((state) => state === 'loading').length} loads`;
  }
  expect(await order({ kvCache: 'f16', sequences: 2, isFixed: false, gpuBytes: 500_000 })).toBe('ready 1 x2 offloaded after 1 loads');
  models.abandon();
  await waitUntil('it is reported again', () => readies().length === 2);
  expect(readies().at(-1)).toBe('ready 1 x2 offloaded');
  expect(await order({ kvCache: 'f16', sequences: 4, isFixed: false })).toBe('ready 1 x2 offloaded after 1 loads');
  expect(await order({ kvCache: 'f16', sequences: 4, isFixed: true })).toBe('ready 1 x4 after 2 loads');
  expect(await order({ kvCache: 'q8_0', sequences: 4, isFixed: true })).toBe('ready 1 x4 after 3 loads');
});

it('the progress of a load is reported at most twice a second', async () => {
  let now = 0;
  const host = realHost();
  const loaded = Promise.withResolvers<void>();
  const { models, reported, given, engines } = await scene([], NO_GPUS, loaded.promise, {
    ...host,
    clock: { ...host.clock, now: () => now },
  });
  models.load(given);
  await waitUntil('the engine is started', () => engines.length > 0);
  for (const share of [0.25, 0.5, 0.75, 1]) {
    now += 300;
    engines[0]?.onMessage({ type: 'loadProgress', share });
  }
  loaded.resolve();
  await waitUntil('it is ready', () => reported.includes('ready'));
  expect(reported.slice(-4)).toEqual(['loading', `loading ${given.file.size / 2}`, `loading ${given.file.size}`, 'ready']);
});
