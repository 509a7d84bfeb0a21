import { randomUUID } from 'node:crypto';
import { writeFile } from 'node:fs/promises';

import type { ComputeDevice } from '#agent/inference/compute-device.ts';
import { createInferenceHost } from '#agent/inference/inference-host.ts';
import type { GenerationOutcome } from '#agent/inference/running-generations.ts';
import { bytesFile, encodeEntry, type MetadataValue, readRange, type TensorToWrite, writeGguf } from '#contract/gguf/gguf-writer.ts';
import { realHost } from '#runtime/host.ts';

import { ok, type Verdict } from './finding.ts';

/**
 * A generated Llama model of one layer that continues the alphabet. Each token has a pseudo-random embedding, which is also the output row of
 * the next token. The layer's weights are too small to change the result, unless a device computes garbage.
 */

const WIDTH = 64;
const CONTROL_TOKENS = ['<unk>', '<s>', '</s>'];
const TOKENS = [...CONTROL_TOKENS, ...Array.from({ length: 256 }, (_, byte) => `<0x${byte.toString(16).toUpperCase().padStart(2, '0')}>`)];
/** llama.cpp's token types. */
const UNKNOWN = 2;
const CONTROL = 3;
const BYTE = 6;
const PROMPT = [1, CONTROL_TOKENS.length + 'a'.charCodeAt(0)];
const EXPECTED = 'bcdefghijklmnopq';
const LAYER = ['attn_q', 'attn_k', 'attn_v', 'attn_output', 'ffn_gate', 'ffn_up', 'ffn_down'];
const TIMEOUT_MS = 120_000;

const METADATA: Readonly<Record<string, MetadataValue>> = {
  'general.architecture': 'llama',
  'llama.context_length': { u32: 256 },
  'llama.embedding_length': { u32: WIDTH },
  'llama.block_count': { u32: 1 },
  'llama.feed_forward_length': { u32: WIDTH },
  'llama.attention.head_count': { u32: 1 },
  'llama.attention.head_count_kv': { u32: 1 },
  'llama.attention.layer_norm_rms_epsilon': { f32: 1e-5 },
  'tokenizer.ggml.model': 'llama',
  'tokenizer.ggml.tokens': TOKENS,
  'tokenizer.ggml.scores': new Float32Array(TOKENS.length),
  'tokenizer.ggml.token_type': Int32Array.from(TOKENS, (_, id) => (id === 0 ? UNKNOWN : id < CONTROL_TOKENS.length ? CONTROL : BYTE)),
  'tokenizer.ggml.unknown_token_id': { u32: 0 },
  'tokenizer.ggml.bos_token_id': { u32: 1 },
  'tokenizer.ggml.eos_token_id': { u32: 2 },
};

export async function writeTrialModel(file: string): Promise<void> {
  let seed = 1;
  const signs = (length: number, size: number): Float32Array =>
    Float32Array.from({ length }, () => ((seed = (seed * 48_271) % 0x7fff_ffff) % 2 === 0 ? size : -size));
  const tensor = (name: string, values: Float32Array): TensorToWrite => ({
    name: `${name}.weight`,
    dimensions: values.length === WIDTH ? [WIDTH] : [WIDTH, values.length / WIDTH],
    type: 0,
    data: bytesFile(new Uint8Array(values.buffer)),
  });
  const embeddings = signs(TOKENS.length * WIDTH, 1);
  const output = new Float32Array(embeddings.length);
  output.set(embeddings.subarray(0, -WIDTH), WIDTH);
  const tensors = [
    tensor('token_embd', embeddings),
    tensor('output', output),
    ...['output_norm', 'blk.0.attn_norm', 'blk.0.ffn_norm'].map((name) => tensor(name, new Float32Array(WIDTH).fill(1))),
    ...LAYER.map((name) => tensor(`blk.0.${name}`, signs(WIDTH * WIDTH, 0.02))),
  ];
  const gguf = writeGguf({ metadata: Object.entries(METADATA).map(([key, value]) => encodeEntry(key, value)), tensors });
  await writeFile(file, await readRange(gguf, 0, gguf.size));
}

/** Loads the model as an agent would, and checks its completion. @throws with the last lines that the engine printed */
export async function runTrialModel(modelPath: string, device: ComputeDevice): Promise<Verdict> {
  const lines: string[] = [];
  const keep = (_fields: object, message: string): void => void lines.push(message);
  const model = createInferenceHost({
    host: realHost(),
    modelPath,
    name: 'self-test',
    contextSize: 256,
    sequences: 1,
    threads: 1,
    limits: { loadMs: TIMEOUT_MS, silenceMs: TIMEOUT_MS },
    log: { info: keep, warn: keep },
    onState: () => undefined,
  });
  try {
    await model.load(device);
    let text = '';
    const request = { prompt: PROMPT, sampling: { maxTokens: EXPECTED.length, temperature: 0, topP: 1, seed: 0, stop: [] } };
    const end = await new Promise<GenerationOutcome>((ended) => {
      model.generate({ generation: randomUUID(), request }, { tokens: (_from, _ids, more) => void (text += more), ended });
    });
    if (end.outcome === 'failed') throw new Error(end.reason);
    if (text !== EXPECTED) throw new Error(`the model wrote ${JSON.stringify(text)} instead of "${EXPECTED}"`);
    return ok(`a tiny model gave the expected ${EXPECTED.length} tokens${device.engine === false ? '' : ` with ${device.engine}`}`);
  } catch (cause) {
    throw new Error([(cause as Error).message, ...lines.slice(-3)].join(' | '), { cause });
  } finally {
    await model.unload();
  }
}
