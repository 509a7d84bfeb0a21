import { describe, expect, it } from 'vitest';

import { checkAdapter } from '#contract/gguf/gguf-adapter.ts';
import { type GgufFrame, readGgufFrame } from '#contract/gguf/gguf-frame.ts';
import { encodeGguf, type GgufContent } from '#tests/support/gguf/gguf-writer.ts';
import { type ChangedMatrix, randomAdapter, recitingAdapter } from '#tests/support/gguf/tiny-adapter.ts';
import { tinyLlama } from '#tests/support/gguf/tiny-llama.ts';

function frameOf(content: GgufContent): GgufFrame {
  const bytes = encodeGguf(content);
  const read = (into: Uint8Array, position: number): number => bytes.copy(into, 0, position);
  return readGgufFrame({ size: bytes.length, read });
}

const model = frameOf(tinyLlama());
const QUERY: ChangedMatrix = { name: 'blk.0.attn_q.weight', shape: [64, 64] };
const KEY: ChangedMatrix = { name: 'blk.1.attn_k.weight', shape: [64, 32] };

const check = (content: GgufContent): void => checkAdapter(frameOf(content), model);

describe('an adapter', () => {
  it('fits a model that has its matrices', () => {
    check(randomAdapter([QUERY, KEY]));
    check(recitingAdapter(' a fox', {}));
  });

  it('may change embeddings, where its two matrices are transposed', () => {
    const { metadata } = randomAdapter([QUERY]);
    const half = (side: string, rows: number) => ({
      name: `token_embd.weight.lora_${side}`,
      dimensions: [2, rows],
      values: new Float32Array(2 * rows),
    });
    const [, vocabulary = 0] = model.tensors.find(({ name }) => name === 'token_embd.weight')?.dimensions ?? [];
    check({ metadata, tensors: [half('a', vocabulary), half('b', 64)] });
    expect(() => check({ metadata, tensors: [half('a', 64), half('b', vocabulary)] })).toThrow('do not fit');
  });

  const whole = randomAdapter([QUERY]);
  const without = (key: string) => whole.metadata.filter(([name]) => name !== key);
  const refused: [why: string, content: GgufContent, where: string, message: string][] = [
    ['is a model', tinyLlama(), 'metadata.general.type', 'not an adapter'],
    [
      'is for another architecture',
      randomAdapter([QUERY], { architecture: 'qwen2' }),
      'metadata.general.architecture',
      'for a qwen2 model',
    ],
    ['is of another kind', { ...whole, metadata: without('adapter.type') }, 'metadata.adapter.type', 'not supported'],
    [
      'is activated by certain tokens',
      { ...whole, metadata: [...whole.metadata, ['adapter.alora.invocation_tokens', { type: 'array', of: 'u32', values: [1] }]] },
      'metadata.adapter.alora.invocation_tokens',
      'not supported',
    ],
    [
      'changes a tensor that the model lacks',
      randomAdapter([{ ...QUERY, name: 'blk.9.attn_q.weight' }]),
      'tensors.blk.9.attn_q.weight',
      'no such tensor',
    ],
    ['is for a wider model', randomAdapter([{ ...QUERY, shape: [128, 64] }]), 'tensors.blk.0.attn_q.weight', 'do not fit'],
    ['is for a model with more heads', randomAdapter([{ ...KEY, shape: [64, 64] }]), 'tensors.blk.1.attn_k.weight', 'do not fit'],
    ['lacks one matrix of a pair', { ...whole, tensors: whole.tensors.slice(1) }, 'tensors.blk.0.attn_q.weight', 'missing'],
    ['changes nothing', { ...whole, tensors: [] }, 'tensors', 'changes nothing'],
  ];
  it.each(refused)('is refused when it %s', (_why, content, where, message) => {
    expect(() => check(content)).toThrow(expect.objectContaining({ where, message: expect.stringContaining(message) }));
  });
});
