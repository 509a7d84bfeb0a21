import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { describe, expect, it } from 'vitest';

import { checkModel, readHeader } from '#actors/services/models/check-model.ts';
import { encoderSettingsOf } from '#contract/gguf/gguf-encoder.ts';
import { readGgufFrame } from '#contract/gguf/gguf-frame.ts';
import { type ByteFile, bytesFile, readRange } from '#contract/gguf/gguf-writer.ts';
import { checkEncoder, completeEncoder } from '#sdk/safetensors/encoder.ts';
import { encodeGguf } from '#tests/support/gguf/gguf-writer.ts';
import { BERT_WIDTH, type TinyBertOptions, writeTinyBert } from '#tests/support/gguf/tiny-bert.ts';
import { tinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { encodeFloats, safetensorsHeader, writeJson } from '#tests/support/safetensors/model-folder.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const modules = (...types: string[]): object[] =>
  types.map((type, i) => ({ type: `sentence_transformers.models.${type}`, path: i === 0 ? '' : `${i}_${type}` }));
const pooled = (pooling: object): Record<string, unknown> => ({
  'modules.json': modules('Transformer', 'Pooling'),
  '1_Pooling/config.json': pooling,
});
const CLASSIFIER = { architectures: ['BertForSequenceClassification'], model_type: 'bert', id2label: { 0: 'LABEL_0' } };

async function folderWith(files: Record<string, unknown>): Promise<string> {
  const folder = await temporaryFolder('encoder');
  mkdirSync(path.join(folder, '1_Pooling'));
  for (const [name, value] of Object.entries(files)) writeJson(folder, name, value);
  return folder;
}

function converted(folder: string, options: TinyBertOptions = {}): ByteFile {
  writeTinyBert(path.join(folder, 'converted.gguf'), options);
  return bytesFile(readFileSync(path.join(folder, 'converted.gguf')));
}

async function valuesOf(file: ByteFile, name: string): Promise<Float32Array> {
  const { tensors, dataOffset } = await readHeader(file, readGgufFrame);
  const { offset = 0, size = 0 } = tensors.find((tensor) => tensor.name === name) ?? {};
  return new Float32Array((await readRange(file, dataOffset + offset, dataOffset + offset + size)).buffer);
}

describe('a folder whose results would be wrong', () => {
  it.each([
    ['has a Dense module', { 'modules.json': modules('Transformer', 'Pooling', 'Dense') }],
    ['pooling mode is max;', pooled({ pooling_mode_mean_tokens: false, pooling_mode_max_tokens: true })],
    ['pooling mode is mean and cls;', pooled({ pooling_mode_mean_tokens: true, pooling_mode_cls_token: true })],
    ['pooling mode is weightedmean;', pooled({ pooling_mode: 'weightedmean' })],
    ['the file is missing', { 'modules.json': modules('Transformer', 'Pooling') }],
    ['name of a subfolder', { 'modules.json': [{ type: 'Pooling', path: '../other' }] }],
    ['classifier with 2 labels', { 'config.json': { ...CLASSIFIER, id2label: undefined } }],
    ['DistilBERT classifier uses ReLU', { 'config.json': { ...CLASSIFIER, model_type: 'distilbert' } }],
    ['activation relu', { 'config.json': { ...CLASSIFIER, hidden_act: 'relu' } }],
  ])('is refused: %s', async (why, files) => {
    await expect(checkEncoder(await folderWith(files))).rejects.toMatchObject({ code: 'BAD_MODEL', message: expect.stringContaining(why) });
  });
});

describe('a converted model', () => {
  it('is unchanged if it generates text', async () => {
    const file = bytesFile(encodeGguf(tinyLlama()));
    expect(await completeEncoder(file, await folderWith({ 'tokenizer_config.json': { model_max_length: 64 } }))).toBe(file);
  });

  it('gets the pooling, normalization and length of Sentence Transformers', async () => {
    const sentence = { 'sentence_bert_config.json': { max_seq_length: 100 }, 'tokenizer_config.json': { model_max_length: 1e30 } };
    const folder = await folderWith({ ...pooled({ pooling_mode_mean_tokens: false, pooling_mode_cls_token: true }), ...sentence });
    const before = converted(folder);
    const after = await completeEncoder(before, folder);
    expect(await checkModel(after)).toMatchObject({ purpose: 'vectors', contextLength: 100, hasEncoderSettings: true });
    const frame = await readHeader(after, readGgufFrame);
    expect([frame.entries.get('bert.pooling_type'), encoderSettingsOf(frame).normalize]).toEqual([2, false]);
    expect(await valuesOf(after, 'position_embd.weight')).toEqual(
      (await valuesOf(before, 'position_embd.weight')).slice(0, 100 * BERT_WIDTH),
    );

    writeJson(folder, 'modules.json', modules('Transformer', 'Pooling', 'Normalize'));
    for (const file of [before, await completeEncoder(before, folder)])
      expect(encoderSettingsOf(await readHeader(file, readGgufFrame)).normalize).toBe(true);
  });

  it('gets the pooler and the second token type of a BERT cross-encoder', async () => {
    const folder = await folderWith({ 'config.json': CLASSIFIER });
    const shapes = new Map([
      ['bert.pooler.dense.bias', [BERT_WIDTH]],
      ['bert.pooler.dense.weight', [BERT_WIDTH, BERT_WIDTH]],
    ]);
    const pooler = Float32Array.from({ length: BERT_WIDTH * (BERT_WIDTH + 1) }, (_, i) => i / 4);
    writeFileSync(path.join(folder, 'model.safetensors'), Buffer.concat([safetensorsHeader(shapes, 'F16'), encodeFloats(pooler, 'F16')]));
    const before = converted(folder, { reranks: true, withoutPooler: true });
    const after = await completeEncoder(before, folder);
    expect(Float32Array.of(...(await valuesOf(after, 'cls.bias')), ...(await valuesOf(after, 'cls.weight')))).toEqual(pooler);

    const { vocabularySize } = await checkModel(before);
    expect(await checkModel(after)).toMatchObject({ purpose: 'scores', vocabularySize: 2 * vocabularySize });
    expect(encoderSettingsOf(await readHeader(after, readGgufFrame))).toMatchObject({ secondSegment: vocabularySize, separator: 3 });
    const [words, types] = [await valuesOf(before, 'token_embd.weight'), await valuesOf(before, 'token_types.weight')];
    const second = words.map((value, i) => value + Math.fround((types[BERT_WIDTH + (i % BERT_WIDTH)] ?? 0) - (types[i % BERT_WIDTH] ?? 0)));
    expect(await valuesOf(after, 'token_embd.weight')).toEqual(Float32Array.of(...words, ...second));
    // A range that starts and ends within rows.
    expect(await readRange(after, 20_001, 30_003)).toEqual((await readRange(after, 0, after.size)).slice(20_001, 30_003));
  });
});
