import { writeFileSync } from 'node:fs';

import { encodeGguf, type GgufTensor, type GgufValue } from './gguf-writer.ts';
import { randomFrom, randomWeights } from './random-weights.ts';
import { tinyLlama } from './tiny-llama.ts';
import { FIRST_PIECE_TOKEN, tinyVocabulary } from './tiny-vocabulary.ts';

/**
 * A BERT of 200 KB with random weights, built like embedding models and rerankers: it reads a whole text at once, has no chat template and
 * generates no text. Its bytes are the same on every machine.
 */
export interface TinyBertOptions {
  /** Default 1. */
  readonly seed?: number;
  /** Adds the head that scores a document for a query. Default false: the model computes embeddings. */
  readonly reranks?: boolean;
  /** Leaves out the first layer of that head, as llama.cpp's converter does. */
  readonly withoutPooler?: boolean;
  /** A template for a query and a document. The model then has a SentencePiece vocabulary, in which a space belongs to a token. */
  readonly template?: string;
}

/** The number of dimensions of an embedding. */
export const BERT_WIDTH = 32;
/** The size of its position table, which limits the number of tokens. */
export const BERT_CONTEXT = 256;
const HIDDEN = 64;
const LAYERS = 2;
const HEADS = 4;
const MEAN = 1;

const CONTROLS = ['[PAD]', '[UNK]', '[CLS]', '[SEP]', '[MASK]'];
const CONTROL = 3;
const NORMAL = 1;

const u32 = (value: number): GgufValue => ({ type: 'u32', value });
const text = (value: string): GgufValue => ({ type: 'string', value });

function metadata(): [string, GgufValue][] {
  return [
    ['general.architecture', text('bert')],
    ['general.name', text('tiny-bert')],
    ['general.file_type', u32(0)],
    ['bert.context_length', u32(BERT_CONTEXT)],
    ['bert.embedding_length', u32(BERT_WIDTH)],
    ['bert.block_count', u32(LAYERS)],
    ['bert.feed_forward_length', u32(HIDDEN)],
    ['bert.attention.head_count', u32(HEADS)],
    ['bert.attention.layer_norm_epsilon', { type: 'f32', value: 1e-12 }],
    ['bert.attention.causal', { type: 'bool', value: false }],
    ['tokenizer.ggml.token_type_count', u32(2)],
  ];
}

function withTemplate(template: string): (readonly [string, GgufValue])[] {
  return [...tinyLlama().metadata.filter(([key]) => key.startsWith('tokenizer.ggml.')), ['tokenizer.chat_template.rerank', text(template)]];
}

function wordPiece(tokens: readonly string[]): [string, GgufValue][] {
  const idOf = (token: string): GgufValue => u32(tokens.indexOf(token));
  return [
    ['tokenizer.ggml.model', text('bert')],
    ['tokenizer.ggml.tokens', { type: 'array', of: 'string', values: tokens }],
    ['tokenizer.ggml.token_type', { type: 'array', of: 'i32', values: tokens.map((_, id) => (id < CONTROLS.length ? CONTROL : NORMAL)) }],
    ['tokenizer.ggml.padding_token_id', idOf('[PAD]')],
    ['tokenizer.ggml.unknown_token_id', idOf('[UNK]')],
    ['tokenizer.ggml.bos_token_id', idOf('[CLS]')],
    ['tokenizer.ggml.cls_token_id', idOf('[CLS]')],
    ['tokenizer.ggml.seperator_token_id', idOf('[SEP]')],
    ['tokenizer.ggml.mask_token_id', idOf('[MASK]')],
  ];
}

/** Writes the model to `path`; the same options always give the same bytes. */
export function writeTinyBert(path: string, { seed = 1, reranks = false, withoutPooler = false, template }: TinyBertOptions = {}): void {
  const tokens = template !== undefined ? tinyVocabulary().tokens : [...CONTROLS, ...tinyVocabulary().tokens.slice(FIRST_PIECE_TOKEN)];
  const random = randomFrom(seed * 7919);
  const weights = (name: string, dimensions: readonly [number, number], deviation = 1 / Math.sqrt(dimensions[0])): GgufTensor => ({
    name: `${name}.weight`,
    dimensions,
    values: randomWeights(dimensions[0] * dimensions[1], random, deviation),
  });
  const bias = (name: string, width: number): GgufTensor => ({
    name: `${name}.bias`,
    dimensions: [width],
    values: new Float32Array(width),
  });
  const norm = (name: string): GgufTensor[] => [
    { name: `${name}.weight`, dimensions: [BERT_WIDTH], values: new Float32Array(BERT_WIDTH).fill(1) },
    bias(name, BERT_WIDTH),
  ];
  const layer = (index: number): GgufTensor[] => {
    const of = (name: string): string => `blk.${index}.${name}`;
    return [
      ...['attn_q', 'attn_k', 'attn_v', 'attn_output'].flatMap((name) => [
        weights(of(name), [BERT_WIDTH, BERT_WIDTH]),
        bias(of(name), BERT_WIDTH),
      ]),
      ...norm(of('attn_output_norm')),
      weights(of('ffn_up'), [BERT_WIDTH, HIDDEN]),
      bias(of('ffn_up'), HIDDEN),
      weights(of('ffn_down'), [HIDDEN, BERT_WIDTH]),
      bias(of('ffn_down'), BERT_WIDTH),
      ...norm(of('layer_output_norm')),
    ];
  };
  const head = [
    ...(withoutPooler ? [] : [weights('cls', [BERT_WIDTH, BERT_WIDTH]), bias('cls', BERT_WIDTH)]),
    weights('cls.output', [BERT_WIDTH, 1]),
    bias('cls.output', 1),
  ];
  const content = {
    // Rerankers declare no pooling type; their head determines it.
    metadata: [
      ...metadata(),
      ...(template === undefined ? wordPiece(tokens) : withTemplate(template)),
      ...(reranks ? [] : [['bert.pooling_type', { type: 'u32', value: MEAN }] as const]),
    ],
    tensors: [
      weights('token_embd', [BERT_WIDTH, tokens.length], 0.5),
      weights('position_embd', [BERT_WIDTH, BERT_CONTEXT], 0.1),
      weights('token_types', [BERT_WIDTH, 2], 0.1),
      ...norm('token_embd_norm'),
      ...Array.from({ length: LAYERS }, (_, index) => layer(index)).flat(),
      ...(reranks ? head : []),
    ],
  };
  writeFileSync(path, encodeGguf(content));
}
