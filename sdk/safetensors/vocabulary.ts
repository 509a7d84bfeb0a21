import { z } from 'zod';

import type { MetadataValue } from '#contract/gguf/gguf-writer.ts';

import { type ModelConfig, TokenIds } from './model-config.ts';
import { checked, damaged, readJson, UnknownKind, unsupported } from './model-folder.ts';
import { SPACE, Steps, tokenizerKindOf } from './tokenizer-kind.ts';

/** Translates tokenizer.json and the special tokens into GGUF metadata. */

const FILE = 'tokenizer.json';
const TOKEN_TYPE = { normal: 1, unknown: 2, control: 3, userDefined: 4, unused: 5, byte: 6 } as const;
/** The engine ends a completion at these tokens without being told. */
const KNOWN_END_TOKENS = new Set(['</s>', '<|endoftext|>', '<|end_of_text|>', '<|im_end|>', '<|eot_id|>', '<|eom_id|>']);

const isObject = (value: unknown): boolean => typeof value === 'object' && value !== null && !Array.isArray(value);
const isMerge = (merge: unknown): boolean =>
  typeof merge === 'string' ? merge.indexOf(' ', 1) > 0 : Array.isArray(merge) && merge.length === 2 && merge.every(isText);
const isText = (value: unknown): boolean => typeof value === 'string' && value !== '';

const AddedToken = z.object({ content: z.string().min(1), special: z.boolean().default(false) });
const TokenizerType = z.looseObject({ model: z.looseObject({ type: z.string().default('BPE') }) });
const Tokenizer = z.object({
  added_tokens: z.array(AddedToken.extend({ id: z.number().int().nonnegative() })).default([]),
  normalizer: Steps,
  pre_tokenizer: Steps,
  post_processor: Steps,
  model: z.object({
    // This field and the next are large, so they are checked without being copied.
    vocab: z.custom<Record<string, unknown>>(isObject, 'must map tokens to ids'),
    merges: z.custom<(string | [string, string])[]>((list) => Array.isArray(list) && list.every(isMerge), 'must list pairs of tokens'),
    unk_token: z.string().nullish(),
    byte_fallback: z.boolean().default(false),
    ignore_merges: z.boolean().default(false),
  }),
});
type Tokenizer = z.infer<typeof Tokenizer>;

const TokenName = z.union([z.string(), z.object({ content: z.string() }).transform(({ content }) => content)]).nullish();
const SpecialTokens = z.object({ bos_token: TokenName, eos_token: TokenName, pad_token: TokenName });
const TokenizerConfig = SpecialTokens.extend({
  add_bos_token: z.boolean().nullish(),
  added_tokens_decoder: z.record(z.string().regex(/^\d+$/), AddedToken).nullish(),
});
type TokenizerConfig = z.infer<typeof TokenizerConfig>;

interface Vocabulary {
  readonly tokens: string[];
  readonly types: Int32Array;
  readonly ids: ReadonlyMap<string, number>;
}

/** The `tokenizer.ggml.*` entries. @throws GridError BAD_MODEL */
export async function readVocabulary(folder: string, model: ModelConfig): Promise<Record<string, MetadataValue>> {
  const given = await readJson(folder, FILE, TokenizerType);
  if (given?.model.type !== 'BPE') throw new UnknownKind();
  const tokenizer = checked(FILE, Tokenizer, given);
  const kind = tokenizerKindOf(tokenizer);
  const config = (await readJson(folder, 'tokenizer_config.json', TokenizerConfig)) ?? {};
  const vocabulary = vocabularyOf(tokenizer, config, model.vocabularySize);
  const ranks = mergeRanks(tokenizer, vocabulary);
  const entries: Record<string, MetadataValue> = {
    model: kind.model,
    tokens: vocabulary.tokens,
    token_type: vocabulary.types,
    ...(kind.model === 'gpt2'
      ? { pre: kind.preTokenizer, merges: tokenizer.model.merges.map((merge) => pairOf(merge).join(' ')) }
      : // The engine's SentencePiece merges first the pair whose token has the highest score.
        { scores: Float32Array.from(ranks, (rank) => -rank), add_space_prefix: kind.addsSpace }),
    ...(await specialTokens(folder, tokenizer, config, model, vocabulary)),
  };
  return Object.fromEntries(Object.entries(entries).map(([key, value]) => [`tokenizer.ggml.${key}`, value]));
}

function vocabularyOf({ model, added_tokens: added }: Tokenizer, config: TokenizerConfig, size: number): Vocabulary {
  // The embedding matrix often has more rows than the tokenizer has tokens.
  const tokens = Array.from({ length: size }, (_, id) => `[PAD${id}]`);
  const types = new Int32Array(size).fill(TOKEN_TYPE.unused);
  const ids = new Map<string, number>();
  const add = (token: string, id: unknown, type: number): void => {
    const name = JSON.stringify(token);
    if (typeof id !== 'number' || !Number.isInteger(id) || id < 0) throw damaged(FILE, `the id of the token ${name} is not a whole number`);
    if (id >= size) throw damaged(FILE, `the token ${name} has the id ${id}, but vocab_size in config.json is ${size}`);
    if ((ids.get(token) ?? id) !== id) throw damaged(FILE, `the token ${name} has the ids ${ids.get(token)} and ${id}`);
    if (types[id] !== TOKEN_TYPE.unused && !ids.has(token)) throw damaged(FILE, `the id ${id} belongs to ${name} and to another token`);
    ids.set(token, id);
    tokens[id] = type === TOKEN_TYPE.userDefined && model.byte_fallback ? token.replaceAll(SPACE, ' ') : token;
    types[id] = token === model.unk_token ? TOKEN_TYPE.unknown : type;
  };
  for (const token of Object.keys(model.vocab)) {
    add(token, model.vocab[token], model.byte_fallback && /^<0x[\dA-F]{2}>$/.test(token) ? TOKEN_TYPE.byte : TOKEN_TYPE.normal);
  }
  for (const token of added) add(token.content, token.id, addedType(token));
  // Transformers also adds the tokens that only tokenizer_config.json lists.
  for (const [id, token] of Object.entries(config.added_tokens_decoder ?? {})) {
    if (types[Number(id)] === TOKEN_TYPE.unused && !ids.has(token.content)) add(token.content, Number(id), addedType(token));
  }
  if (model.byte_fallback && types.filter((type) => type === TOKEN_TYPE.byte).length < 256)
    throw unsupported(FILE, 'the vocabulary lacks some of the 256 byte tokens, which the engine requires');
  if (new Set(tokens).size < size) throw unsupported(FILE, 'two tokens have the same text, which the engine does not allow');
  return { tokens, types, ids };
}

/** A control token cannot be produced by a user's text. Qwen does not mark some of its `<|…|>` tokens as special. */
function addedType({ content, special }: z.infer<typeof AddedToken>): number {
  return special || /^<[|｜].*[|｜]>$/.test(content) ? TOKEN_TYPE.control : TOKEN_TYPE.userDefined;
}

/** For each token, the rank of the first merge that produces it. A token without a merge ranks last. */
function mergeRanks({ model: { merges } }: Tokenizer, { tokens, ids }: Vocabulary): Int32Array {
  const ranks = new Int32Array(tokens.length).fill(merges.length);
  for (const [rank, merge] of merges.entries()) {
    const [left, right] = pairOf(merge);
    const id = ids.get(left + right);
    if (id === undefined || !ids.has(left) || !ids.has(right))
      throw damaged(FILE, `the merge ${JSON.stringify(merge)} names a token that is not in the vocabulary`);
    ranks[id] = Math.min(ranks[id] ?? rank, rank);
  }
  return ranks;
}

/** Before version 0.20, the tokenizers library wrote a merge as one string. */
function pairOf(merge: string | [string, string]): [string, string] {
  if (typeof merge !== 'string') return merge;
  const space = merge.indexOf(' ', 1);
  return [merge.slice(0, space), merge.slice(space + 1)];
}

async function specialTokens(
  folder: string,
  { model: { unk_token: unknownToken }, post_processor: postProcessor }: Tokenizer,
  config: TokenizerConfig,
  model: ModelConfig,
  { tokens, ids }: Vocabulary,
): Promise<Record<string, MetadataValue>> {
  const map = await readJson(folder, 'special_tokens_map.json', SpecialTokens);
  const generation = await readJson(folder, 'generation_config.json', z.object({ eos_token_id: TokenIds }));
  const idOf = (key: keyof z.infer<typeof SpecialTokens>): number | undefined => {
    const token = config[key] ?? map?.[key] ?? '';
    if (token === '' || ids.has(token) || key === 'pad_token') return ids.get(token);
    throw damaged('tokenizer_config.json', `${key}: ${JSON.stringify(token)} is not in the vocabulary`);
  };
  const isToken = (id: number | null | undefined): id is number => typeof id === 'number' && id >= 0 && id < tokens.length;
  const template = postProcessor.find(({ single }) => single !== undefined)?.single ?? [];
  const [prepended, appended] = [template[0], template.at(-1)].map((item) => ids.get(item?.SpecialToken?.id ?? ''));
  const [end, ...otherEnds] = new Set([idOf('eos_token'), ...model.endTokens, ...[generation?.eos_token_id].flat()].filter(isToken));
  if (end === undefined) throw damaged('tokenizer_config.json', 'no file names the end-of-sequence token (eos_token)');
  // GGUF has two more keys for tokens that end a completion.
  const [endOfTurn, endOfMessage] = otherEnds.filter((id) => !KNOWN_END_TOKENS.has(tokens[id] ?? ''));
  const begin = [idOf('bos_token'), prepended, model.beginToken].find(isToken);
  const special = {
    bos: begin ?? end,
    eos: end,
    eot: endOfTurn,
    eom: endOfMessage,
    unknown: ids.get(unknownToken ?? ''),
    padding: idOf('pad_token'),
  };
  return {
    ...Object.fromEntries(Object.entries(special).flatMap(([key, id]) => (id === undefined ? [] : [[`${key}_token_id`, { u32: id }]]))),
    add_bos_token: begin !== undefined && (prepended !== undefined || config.add_bos_token === true),
    add_eos_token: appended !== undefined,
  };
}
