import { readFileSync, renameSync, rmSync, statSync, truncateSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { describe, expect, it } from 'vitest';

import { checkModel, readHeader } from '#actors/services/models/check-model.ts';
import { readGgufFrame } from '#contract/gguf/gguf-frame.ts';
import { readRange } from '#contract/gguf/gguf-writer.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { convertKnownModel } from '#sdk/safetensors/convert.ts';
import { CHAT_TEMPLATE, type FolderOptions, writeJson, writeModelFolder } from '#tests/support/safetensors/model-folder.ts';
import { smallTokenizer } from '#tests/support/safetensors/tokenizers.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const SMALL = { num_hidden_layers: 1, hidden_size: 16, intermediate_size: 8 };
const WEIGHTS = 'model.safetensors';

type Change = (at: (name: string) => string, folder: string) => void;

async function folderWith(options: FolderOptions = {}, change?: Change): Promise<string> {
  const folder = await temporaryFolder('safetensors');
  writeModelFolder(folder, { ...options, config: { ...SMALL, ...options.config } });
  change?.((name) => path.join(folder, name), folder);
  return folder;
}

async function hashOf(folder: string): Promise<string> {
  const file = await convertKnownModel(folder);
  return sha256Hex(await readRange(file, 0, file.size));
}

async function entriesOf(folder: string): Promise<Record<string, unknown>> {
  return Object.fromEntries((await readHeader(await convertKnownModel(folder), readGgufFrame)).entries);
}

const rewrite =
  (name: string, edit: (text: string) => string | Buffer, encoding: BufferEncoding = 'utf8'): Change =>
  (at) =>
    writeFileSync(at(name), edit(readFileSync(at(name), encoding)), encoding);

describe('the conversion of a safetensors folder', () => {
  it('gives a model that the grid accepts, of which any range can be read', async () => {
    const file = await convertKnownModel(await folderWith({ type: 'BF16', config: { attention_bias: true } }));
    expect(await checkModel(file)).toMatchObject({ architecture: 'llama', contextLength: 512, vocabularySize: 288, hasChatTemplate: true });
    const pieces: Uint8Array[] = [];
    for (let start = 0; start < file.size; start += 333) pieces.push(await readRange(file, start, Math.min(start + 333, file.size)));
    expect(Buffer.concat(pieces).equals(await readRange(file, 0, file.size))).toBe(true);
  });

  it.each<[string, FolderOptions, Change?]>([
    ['another architecture', { config: { architectures: ['Gemma3ForCausalLM'] } }],
    ['quantized weights', { config: { quantization_config: { quant_method: 'fp8' } } }],
    ['a Sentence Transformers model', {}, (_, folder) => writeJson(folder, 'modules.json', [])],
    ['a Qwen3 reranker', {}, (at) => writeFileSync(at('README.md'), '# Qwen3-Reranker-0.6B')],
    ['a model without tokenizer.json', {}, (at) => rmSync(at('tokenizer.json'))],
    ['a Unigram tokenizer', { tokenizer: { model: { type: 'Unigram', vocab: [] } } }],
    ['another byte-level pipeline', { tokenizer: { ...smallTokenizer(), normalizer: { type: 'Lowercase' } } }],
  ])('leaves %s to llama.cpp’s converter', async (_, options, change) => {
    expect(await convertKnownModel(await folderWith(options, change))).toBeNull();
  });

  it.each<[string, FolderOptions, Change?]>([
    ['shards', { shards: 3 }],
    ['shards without an index', { shards: 2 }, (at) => rmSync(at('model.safetensors.index.json'))],
    ['a byte order mark', {}, rewrite('config.json', (text) => `\ufeff${text}`)],
    ['UTF-16', {}, rewrite('tokenizer.json', (text) => Buffer.from(`\ufeff${text}`, 'utf16le'))],
    ['Python’s Infinity', {}, rewrite('tokenizer_config.json', (text) => text.replace('{', '{"model_max_length": Infinity,'))],
    ['merges as strings', {}, rewrite('tokenizer.json', (text) => text.replaceAll(/\[\s*"(\S+)",\s*"(\S+)"\s*\]/g, '"$1 $2"'))],
    ['a template file with CRLF', {}, (at) => writeFileSync(at('chat_template.jinja'), CHAT_TEMPLATE.replaceAll('\n', '\r\n'))],
    [
      'stored rotary frequencies',
      { edit: (all) => void all.set('model.layers.0.self_attn.rotary_emb.inv_freq', { shape: [2], values: new Float32Array(2) }) },
    ],
  ])('gives the same file for %s', async (_, options, change) => {
    expect(await hashOf(await folderWith(options, change))).toBe(await hashOf(await folderWith()));
  });

  it('limits the context to a sliding window, which the engine would not apply', async () => {
    const mistral = await folderWith({ config: { architectures: ['MistralForCausalLM'], sliding_window: 128 } });
    const qwen = await folderWith({ config: { architectures: ['Qwen2ForCausalLM'], sliding_window: 128, use_sliding_window: false } });
    expect([(await entriesOf(mistral))['llama.context_length'], (await entriesOf(qwen))['qwen2.context_length']]).toEqual([128, 512]);
  });

  it('takes named templates, and further end tokens from generation_config.json', async () => {
    const folder = await folderWith();
    const templates = ['tool_use', 'default'].map((name) => ({ name, template: `{{ '${name}' }}` }));
    writeJson(folder, 'tokenizer_config.json', { eos_token: { content: '<|im_end|>' }, chat_template: templates });
    writeJson(folder, 'generation_config.json', { eos_token_id: [261, 260] });
    expect(await entriesOf(folder)).toMatchObject({
      'tokenizer.chat_template': "{{ 'default' }}",
      'tokenizer.chat_template.tool_use': "{{ 'tool_use' }}",
      'tokenizer.ggml.eos_token_id': 261,
      'tokenizer.ggml.eot_token_id': 260,
      'tokenizer.ggml.add_bos_token': false,
    });
  });

  it.each<[string, FolderOptions, Change?]>([
    ['T5Model has an encoder and a decoder', { config: { architectures: ['T5Model'], is_encoder_decoder: true } }],
    ['hidden_act: "relu"', { config: { hidden_act: 'relu', quantization_config: {} } }],
    ['sliding window', { config: { architectures: ['MistralForCausalLM'], sliding_window: 64, quantization_config: {} } }],
    ['quantized with MLX', { config: { quantization: { bits: 4 } } }],
    ['has the type I32', {}, rewrite(WEIGHTS, (text) => text.replace('"F32"', '"I32"'), 'latin1')],
    ['rope scaling longrope', { config: { rope_scaling: { rope_type: 'longrope' } } }],
    ['rope_scaling.factor: is missing', { config: { rope_scaling: { rope_type: 'yarn' } } }],
    ['hidden_act: "gelu"', { config: { hidden_act: 'gelu' } }],
    ['hidden_size: is missing', {}, rewrite('config.json', (text) => text.replace('hidden_size', 'size'))],
    ['invalid JSON', {}, rewrite('config.json', (text) => text.slice(0, 50))],
    ['PEFT adapter', {}, (at) => renameSync(at('config.json'), at('adapter_config.json'))],
    ['the file is truncated: it has', {}, (at) => truncateSync(at(WEIGHTS), statSync(at(WEIGHTS)).size - 1)],
    ['ends within its header', {}, (at) => truncateSync(at(WEIGHTS), 100)],
    ['not a safetensors file', {}, (at) => writeFileSync(at(WEIGHTS), '<!doctype html><title>Sign in</title>')],
    ['Git LFS pointer', {}, (at) => writeFileSync(at(WEIGHTS), 'version https://git-lfs.github.com/spec/v1\n')],
    ['.bin and .pth files are not read', {}, (at) => renameSync(at(WEIGHTS), at('pytorch_model.bin'))],
    ['the file is missing, although', { shards: 2 }, (at) => rmSync(at('model-00002-of-00002.safetensors'))],
    ['a file in this folder', { shards: 2 }, rewrite('model.safetensors.index.json', (text) => text.replace('"model-', '"../model-'))],
    ['needs the tensor lm_head.weight', { edit: (all) => void all.delete('lm_head.weight') }],
    ['score.weight is not part of', { edit: (all) => void all.set('score.weight', { shape: [1], values: new Float32Array(1) }) }],
    ['config.json implies [16, 16]', {}, rewrite('config.json', (text) => text.replace('value_heads": 2', 'value_heads": 4'))],
    ['NaN or infinity', { type: 'F16', edit: (all) => void all.get('lm_head.weight')?.values.fill(Number.NaN, -1) }],
    ['NaN or infinity', { edit: (all) => void all.get('model.norm.weight')?.values.fill(Infinity, -1) }],
    ['vocab_size in config.json is 260', { config: { vocab_size: 260 } }],
    ['eos_token: "<end>" is not in', {}, (_, folder) => writeJson(folder, 'tokenizer_config.json', { eos_token: '<end>' })],
  ])('refuses with: %s', async (cause, options, change) => {
    const refusal = { code: 'BAD_MODEL', message: expect.stringContaining(cause), fix: expect.any(String) };
    await expect(hashOf(await folderWith(options, change))).rejects.toMatchObject(refusal);
  });
});
