import { writeFileSync } from 'node:fs';

import { encodeGguf, type GgufValue } from './gguf-writer.ts';
import { tinyLlama, WIDTH } from './tiny-llama.ts';
import { END_TOKEN, tinyVocabulary } from './tiny-vocabulary.ts';

export interface ScriptedLlamaOptions {
  readonly template: string;
  /** What the model replies to every prompt. */
  readonly reply: string;
}

const [NORMAL, CONTROL] = [1, 3];
/** What the families' vocabularies have as control tokens. */
const CONTROL_NAME = /(<\|[^<>\s]+>|<[^<>\s]+\|>|<｜[^<>]+｜>|\[[A-Z_]+\])/;

/** Cuts the reply into pieces that are all different: control names at their first use, and a few characters otherwise. */
function piecesOf(reply: string, taken: ReadonlySet<string>): string[] {
  const pieces: string[] = [];
  const size = Math.max(5, Math.ceil(reply.length / 30));
  let open = '';
  for (const part of reply.split(CONTROL_NAME).flatMap((text, index) => (index % 2 === 1 ? [text] : Array.from(text)))) {
    const isNew = (piece: string): boolean => !pieces.includes(piece) && !taken.has(piece.replaceAll(' ', '▁'));
    const isName = part.length > 2 && isNew(part) && (open === '' || (isNew(open) && open.length > 1));
    if (isName && open !== '') pieces.push(open);
    open = isName ? part : open + part;
    if (!isName && (open.length < size || !isNew(open))) continue;
    pieces.push(open);
    open = '';
  }
  if (open !== '') pieces.push((pieces.pop() ?? '') + open);
  return pieces;
}

/**
 * Writes a Llama that gives one reply. Each piece of the reply is a token with a dimension of its own, which selects the next piece; every
 * other token selects the first. The layers add nothing.
 */
export function writeScriptedLlama(path: string, { template, reply }: ScriptedLlamaOptions): void {
  const base = tinyVocabulary();
  const pieces = piecesOf(reply, new Set(base.tokens));
  if (pieces.length >= WIDTH) throw new Error('the reply has more pieces than the model has dimensions');
  // The engine decides by the template's other tokens, too, which ones end a turn.
  const others = template.split(CONTROL_NAME).filter((text, index) => index % 2 === 1 && !base.tokens.includes(text));
  const added = [...new Set([...pieces, ...others])];
  const tokens = [...base.tokens, ...added.map((piece) => piece.replaceAll(' ', '▁'))];
  const types = [...base.types, ...added.map((piece) => (CONTROL_NAME.exec(piece)?.[0] === piece ? CONTROL : NORMAL))];
  const [input, output] = [new Float32Array(tokens.length * WIDTH), new Float32Array(tokens.length * WIDTH)];
  for (const token of tokens.keys()) input[token * WIDTH + pieces.indexOf(added[token - base.tokens.length] ?? '') + 1] = 1;
  for (const index of pieces.keys()) output[(base.tokens.length + index) * WIDTH + index] = 10;
  output[END_TOKEN * WIDTH + pieces.length] = 10;
  const changed: Record<string, GgufValue> = {
    'llama.vocab_size': { type: 'u32', value: tokens.length },
    'tokenizer.ggml.tokens': { type: 'array', of: 'string', values: tokens },
    'tokenizer.ggml.scores': { type: 'array', of: 'f32', values: tokens.map((_, token) => base.scores[token] ?? -1e9) },
    'tokenizer.ggml.token_type': { type: 'array', of: 'i32', values: types },
  };
  const { metadata, tensors } = tinyLlama({ template, contextLength: 16_384 });
  const tables: Record<string, Float32Array> = { 'token_embd.weight': input, 'output.weight': output };
  const content = {
    metadata: metadata.map(([key, value]) => [key, changed[key] ?? value] as const),
    tensors: tensors.map((tensor) => {
      const values = tables[tensor.name];
      if (values !== undefined) return { ...tensor, dimensions: [WIDTH, tokens.length], values };
      return /attn_output|ffn_down/.test(tensor.name) ? { ...tensor, values: (tensor.values as Float32Array).fill(0) } : tensor;
    }),
  };
  writeFileSync(path, encodeGguf(content));
}
