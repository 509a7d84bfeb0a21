import { z } from 'zod';

/**
 * The files of a Hugging Face model that a conversion gets. llama.cpp's converter runs the Python files that a repository's configuration
 * names, and reads pickled weights, so everything that is not listed here is neither downloaded nor shown to it.
 */

export const WEIGHT_INDEX = 'model.safetensors.index.json';
export const SINGLE_FILE = 'model.safetensors';

const TOKENIZER =
  /^(?:tokenizer\.(?:json|jsonl|model|model\.v3)|vocab\.(?:json|txt)|(?:spiece|sentencepiece\.bpe)\.model|rwkv_vocab_\w+\.txt)$/;
const SETTINGS = [
  /^(?:|generation_|tokenizer_|hf_quant_|(?:pre)?processor_|adapter_|sentence_\w+_)config\.json$/,
  /^(?:special_tokens_map|added_tokens|modules|config_sentence_transformers|chat_template)\.json$/,
  /^(?:README\.md|merges\.txt|chat_template\.jinja|additional_chat_templates\/[\w-]+\.jinja)$/,
  // The modules of Sentence Transformers, such as 1_Pooling.
  /^\d_\w+\/config\.json$/,
  /^\d_Dense\/model\.safetensors$/,
];
/** Mistral's repositories hold the same weights a second time, in consolidated.safetensors. */
const WEIGHTS = /^(?!\.|consolidated|adapter_)[^/\\\0]+\.safetensors$/;

const Index = z.object({ weight_map: z.record(z.string(), z.string()) });

export function isTokenizerFile(path: string): boolean {
  return TOKENIZER.test(path);
}

export function isWeightFile(path: string): boolean {
  return WEIGHTS.test(path);
}

/** The configuration and the tokenizer among a folder's files. */
export function descriptionFilesOf(paths: readonly string[]): string[] {
  const isSharded = !paths.includes(SINGLE_FILE);
  return paths.filter((path) => isTokenizerFile(path) || SETTINGS.some((form) => form.test(path)) || (isSharded && path === WEIGHT_INDEX));
}

/**
 * The weights among a folder's files.
 *
 * @param index the content of `WEIGHT_INDEX`, which tells the parts of a multi-file model from other copies of the weights
 */
export function weightFilesOf(paths: readonly string[], index: unknown): string[] {
  if (paths.includes(SINGLE_FILE)) return [SINGLE_FILE];
  const listed = Index.safeParse(index);
  const shards = listed.success ? new Set(Object.values(listed.data.weight_map)) : null;
  return paths.filter((path) => isWeightFile(path) && (shards?.has(path) ?? true));
}
