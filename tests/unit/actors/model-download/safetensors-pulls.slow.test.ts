import { readdirSync, readFileSync } from 'node:fs';
import path from 'node:path';

import { describe, expect, it, onTestFinished } from 'vitest';

import { readHeader } from '#actors/services/models/check-model.ts';
import { RESERVE_BYTES } from '#actors/model-download/disk-space.ts';
import { modelDownloadActor } from '#actors/model-download/model-download.actor.ts';
import { modelConverter } from '#bin/conversion/converter.ts';
import { readGgufFrame } from '#contract/gguf/gguf-frame.ts';
import { bytesFile, readRange } from '#contract/gguf/gguf-writer.ts';
import type { PullModel } from '#contract/inference/models.ts';
import { createSystem } from '#runtime/actor/system.ts';
import { realHost } from '#runtime/host.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { convertKnownModel } from '#sdk/safetensors/convert.ts';
import { createMemoryStore } from '#tests/support/memory-store/memory-store.ts';
import { type Repository, startHubDouble } from '#tests/support/hub-double.ts';
import { logRecord } from '#tests/support/log-record.ts';
import { memoryObjects } from '#tests/support/memory-objects.ts';
import { type FolderOptions, writeModelFolder } from '#tests/support/safetensors/model-folder.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

const ASK = { timeoutMs: 60_000 };
const UNWANTED = [
  'modeling_x.py',
  'pytorch_model.bin',
  'training_args.bin',
  'consolidated.safetensors',
  'onnx/model.onnx',
  'x/config.json',
];

async function setUp(options: FolderOptions = {}, change = (repository: Repository) => repository, freeBytes = 2 ** 40) {
  const source = await temporaryFolder('model');
  writeModelFolder(source, options);
  const own = readdirSync(source).map((name) => [name, readFileSync(path.join(source, name))]);
  const hub = await startHubDouble();
  onTestFinished(() => hub.close());
  hub.repositories.set('o/m', change({ files: Object.fromEntries([...own, ...UNWANTED.map((name) => [name, Buffer.from('x')])]) }));
  const host = realHost();
  const system = createSystem({ name: 'hub', host });
  onTestFinished(() => system.shutdown());
  const [store, objects, folder] = [createMemoryStore(), memoryObjects(), await temporaryFolder('downloads')];
  const models = () => ({ stored() {}, configured() {}, machines: async () => [], names: async () => [], find: async () => null });
  const services = { store, objects, log: logRecord() };
  const args = { services, host, folder, freeBytes: async () => freeBytes, hubUrl: hub.url, converter: modelConverter, models };
  const actor = system.spawn({
    id: 'hub',
    actor: modelDownloadActor,
    restart: 'permanent',
    args: { ...args, randomId: () => crypto.randomUUID() },
  });
  const reportOf = async (id: string) => (await actor.pulls(undefined, ASK)).find((pull) => pull.id === id);
  async function endOf(id: string) {
    await waitUntil('the pull has ended', async () => ['done', 'failed'].includes((await reportOf(id))?.state ?? ''));
    return reportOf(id);
  }
  return {
    source,
    hub,
    actor,
    store,
    objects,
    reportOf,
    endOf,
    pull: async (wanted: Partial<PullModel> = {}) => endOf((await actor.pull({ source: 'hf:o/m', ...wanted }, ASK)).id),
    left: () => readdirSync(folder),
    /** The ranges of the requests for weights. A download asks for an open one. */
    weightRanges: () => hub.requests.filter(({ path }) => /resolve.*safetensors$/.test(path)).map(({ range }) => range),
  };
}

describe('a pull of a repository with only safetensors', () => {
  it('stores what the folder converts to, and downloads no code, no pickle and no second copy', async () => {
    const { source, hub, store, pull, left } = await setUp({ shards: 3 }, ({ files }) => ({
      files: { ...files, 'model-00001-of-00001.safetensors': Buffer.from('of an earlier upload') },
    }));
    expect(await pull()).toMatchObject({ state: 'done', name: 'm' });
    const converted = await convertKnownModel(source);
    expect(await store.listStoredModels()).toMatchObject([
      { source: 'hf:o/m', sha256: sha256Hex(await readRange(converted, 0, converted.size)) },
    ]);
    const downloaded = hub.requests.flatMap(({ path }) => /resolve\/main\/(.*)/.exec(path)?.[1] ?? []);
    expect([...new Set(downloaded)].sort()).toEqual(readdirSync(source).sort());
    expect(left()).toEqual([]);
  });

  it('quantizes, previews the same size, and does not take another quantization for the stored model', async () => {
    const { actor, store, objects, pull, left, weightRanges } = await setUp();
    const preview = await actor.inspect({ source: 'hf:o/m:q8_0' }, ASK);
    expect([weightRanges(), left()]).toEqual([['bytes=0-65535'], []]);
    expect(await pull({ quantize: 'Q8_0' })).toMatchObject({ state: 'done', name: 'm:Q8_0' });
    const [{ sha256, header }] = await store.listStoredModels();
    expect(preview).toMatchObject({ header: { weightBytes: header.weightBytes, layout: header.layout } });
    const bytes = Buffer.concat(await (await objects.open(sha256)).stream.toArray());
    const { tensors } = await readHeader(bytesFile(bytes), readGgufFrame);
    expect(new Set(tensors.filter(({ dimensions }) => dimensions.length === 2).map(({ type }) => type))).toEqual(new Set([8]));
    await expect(pull({ quantize: 'Q4_K_M', name: 'm:Q8_0' })).rejects.toMatchObject({ code: 'CONFLICT' });
  });

  it('stores the sampling values of generation_config.json as settings', async () => {
    const config = Buffer.from('{"temperature": 0.7, "top_k": null, "repetition_penalty": 1.05}');
    const { store, pull } = await setUp({}, ({ files }) => ({ files: { ...files, 'generation_config.json': config } }));
    await pull({ source: 'hf.co/o/m' });
    expect((await store.listModelSettings())[0]?.settings.sampling).toEqual({ temperature: 0.7, repetitionPenalty: 1.05 });
  });

  const without = (name: string) => (repository: Repository) => ({
    files: Object.fromEntries(Object.entries(repository.files).filter(([path]) => path !== name)),
  });
  it.each<[string, FolderOptions, Partial<PullModel>?, ReturnType<typeof without>?]>([
    ['needs the tensor lm_head.weight', { edit: (all) => void all.delete('lm_head.weight') }],
    ['has an encoder and a decoder', { config: { architectures: ['WhisperForConditionalGeneration'], is_encoder_decoder: true } }],
    ['has no tokenizer', {}, {}, without('tokenizer.json')],
    ['its weights are pickled', {}, {}, without('model.safetensors')],
    ['cannot be converted to that', {}, { source: 'hf:o/m:IQ1_S' }],
    ['supports a context of 512 tokens', {}, { contextSize: 1_024 }],
  ])('is refused before the weights are downloaded: %s', async (cause, options, wanted, change) => {
    const { pull, weightRanges } = await setUp(options, change);
    expect(await pull(wanted)).toMatchObject({ state: 'failed', reason: expect.stringContaining(cause), fix: expect.any(String) });
    expect(weightRanges()).not.toContain('bytes=0-');
  });

  it('needs disk space for the weights, the result and its stored copy', async () => {
    const { source, pull, weightRanges } = await setUp({ type: 'BF16' }, undefined, RESERVE_BYTES);
    const size = readFileSync(path.join(source, 'model.safetensors')).length;
    const { code, reason, workBytes } = await pull({ quantize: 'F32' });
    expect([code, Math.round(workBytes / size)]).toEqual(['TOO_LARGE', 4]);
    expect(reason).toContain(`${size + workBytes} more`);
    expect(weightRanges()).not.toContain('bytes=0-');
  });

  it('keeps only the downloads when the result has another hash than expected', async () => {
    const { pull, left } = await setUp();
    expect(await pull({ sha256: '0'.repeat(64) })).toMatchObject({ code: 'HASH_MISMATCH' });
    expect(new Set(left().map((name) => name.replace(/^m(#\d+)?/, '')))).toEqual(new Set(['.part', '.part.json']));
  });

  it('refuses weights that were replaced after the listing', async () => {
    const { pull } = await setUp({}, ({ files }) => ({
      files,
      listed: { 'model.safetensors': Buffer.from(files['model.safetensors']).reverse() },
    }));
    expect(await pull()).toMatchObject({ state: 'failed', code: 'HASH_MISMATCH' });
  });

  it('stops the converter and leaves nothing when it is cancelled', async () => {
    const { actor, reportOf, endOf, left } = await setUp();
    const { id } = await actor.pull({ source: 'hf:o/m', quantize: 'Q8_0' }, ASK);
    await waitUntil('the weights have arrived', async () => ((await reportOf(id))?.received ?? 0) > 0);
    await actor.cancel(id, ASK);
    expect(await endOf(id)).toMatchObject({ state: 'failed', reason: 'the pull was cancelled' });
    expect(left()).toEqual([]);
  });

  it('prefers the repository’s GGUF file of the quantization, and refuses to quantize a remote GGUF file', async () => {
    const { pull, weightRanges } = await setUp({}, ({ files }) => ({ files: { ...files, 'm-Q8_0.gguf': Buffer.from('GGUF') } }));
    expect(await pull({ quantize: 'Q8_0' })).toMatchObject({ file: 'm-Q8_0.gguf' });
    expect(weightRanges()).toEqual([]);
    await expect(pull({ source: 'hf:o/m/m-Q8_0.gguf', quantize: 'Q4_0' })).rejects.toMatchObject({ code: 'BAD_REQUEST', path: 'quantize' });
  });
});
