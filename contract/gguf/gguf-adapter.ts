import { BadGguf } from './gguf-bytes.ts';
import { architectureOf, type GgufFrame, type GgufTensor, textOf } from './gguf-frame.ts';

/**
 * Checks that a LoRA adapter fits this model. For each matrix W that it changes, it has two low-rank matrices, and the engine computes W +
 * scale · B · A. What the engine would refuse after minutes of loading is refused here, with a precise error.
 *
 * Source: Hu et al. 2021, "LoRA: Low-Rank Adaptation of Large Language Models"; names and shapes as llama.cpp's converter writes them.
 *
 * @throws BadGguf `where` names the part of the adapter that is wrong
 */
export function checkAdapter(adapter: GgufFrame, base: GgufFrame): void {
  if (textOf(adapter, 'general.type') !== 'adapter') throw new BadGguf('metadata.general.type', 'the file is not an adapter');
  const own = architectureOf(adapter);
  const wanted = architectureOf(base);
  if (own !== wanted) throw new BadGguf('metadata.general.architecture', `the adapter is for a ${own} model, and this one is a ${wanted}`);
  const kind = textOf(adapter, 'adapter.type');
  if (kind !== 'lora') throw new BadGguf('metadata.adapter.type', `adapters of the kind ${kind ?? 'unknown'} are not supported, lora is`);
  // An activated LoRA starts in the middle of a prompt; applied from the start it would give other output.
  if (adapter.entries.has('adapter.alora.invocation_tokens'))
    throw new BadGguf(
      'metadata.adapter.alora.invocation_tokens',
      'adapters that are activated by certain tokens (aLoRA) are not supported',
    );

  const pairs = new Map<string, { a?: GgufTensor; b?: GgufTensor }>();
  for (const tensor of adapter.tensors) {
    const [, name, side] = /^(.+)\.lora_([ab])$/.exec(tensor.name) ?? [];
    if (name !== undefined) pairs.set(name, { ...pairs.get(name), [side === 'a' ? 'a' : 'b']: tensor });
    // The engine ignores norm tensors in an adapter.
    else if (!tensor.name.endsWith('_norm.weight'))
      throw new BadGguf(`tensors.${tensor.name}`, 'its name is not that of an adapter tensor');
  }
  if (pairs.size === 0) throw new BadGguf('tensors', 'the adapter changes nothing');
  const shapes = new Map(base.tensors.map(({ name, dimensions }) => [name, dimensions]));
  for (const [name, { a, b }] of pairs) {
    const where = `tensors.${name}`;
    if (a === undefined || b === undefined) throw new BadGguf(where, 'its lora_a or lora_b counterpart is missing');
    const shape = shapes.get(name);
    if (shape === undefined) throw new BadGguf(where, 'the model has no such tensor: the adapter is for another model');
    checkShapes({ where, shape, a: a.dimensions, b: b.dimensions });
  }
}

interface Shapes {
  readonly where: string;
  readonly shape: readonly number[];
  readonly a: readonly number[];
  readonly b: readonly number[];
}

function checkShapes({ where, shape, a, b }: Shapes): void {
  // Embedding rows are looked up instead of multiplied, so their two matrices are transposed.
  const [columns, rows] = where.endsWith('token_embd.weight') ? [b[1], a[1]] : [a[0], b[1]];
  const ranks = where.endsWith('token_embd.weight') ? [a[0], b[0]] : [a[1], b[0]];
  if (columns !== shape[0] || rows !== shape[1] || ranks[0] !== ranks[1]) {
    const of = (dimensions: readonly number[]): string => dimensions.join(' × ');
    throw new BadGguf(where, `${of(a)} and ${of(b)} do not fit the model's ${of(shape)}: the adapter is for another model`);
  }
}
