import { encodeGguf, type GgufContent } from './gguf-writer.ts';

/** The files that `gguf-split` makes of a model, by name. */
export function splitGguf(stem: string, { metadata, tensors }: GgufContent, count: number): Record<string, Buffer> {
  const each = Math.ceil(tensors.length / count);
  const parts = Array.from({ length: count }, (_, index) => {
    const split: GgufContent['metadata'] = [
      ['split.no', { type: 'u32', value: index }],
      ['split.count', { type: 'u32', value: count }],
      ['split.tensors.count', { type: 'i32', value: tensors.length }],
    ];
    const content = { metadata: [...(index === 0 ? metadata : []), ...split], tensors: tensors.slice(index * each, (index + 1) * each) };
    return [`${stem}-0000${index + 1}-of-0000${count}.gguf`, encodeGguf(content)] as const;
  });
  return Object.fromEntries(parts);
}
