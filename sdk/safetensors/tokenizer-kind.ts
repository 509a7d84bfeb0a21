import { z } from 'zod';

import { UnknownKind, unsupported } from './model-folder.ts';

/** Recognises the pipeline of a tokenizer.json. The engine cannot run an arbitrary one: a GGUF file names one that is built in. */

export type TokenizerKind =
  | { readonly model: 'gpt2'; readonly preTokenizer: string }
  | { readonly model: 'llama'; readonly addsSpace: boolean };

const Pattern = z.object({ Regex: z.string().optional(), String: z.string().optional() });
const SimpleStep = z.object({
  type: z.string(),
  pattern: Pattern.optional(),
  behavior: z.string().optional(),
  invert: z.boolean().optional(),
  content: z.string().optional(),
  prepend: z.string().optional(),
  replacement: z.string().optional(),
  prepend_scheme: z.string().optional(),
  split: z.boolean().optional(),
  add_prefix_space: z.boolean().optional(),
  use_regex: z.boolean().optional(),
  individual_digits: z.boolean().optional(),
  /** Of a post-processor's template: the items of one sequence. */
  single: z.array(z.object({ SpecialToken: z.object({ id: z.string() }).optional() })).optional(),
});
type SimpleStep = z.infer<typeof SimpleStep>;

/** A normalizer, pre-tokenizer or post-processor, as the list of its steps. */
export const Steps = SimpleStep.extend({
  normalizers: z.array(SimpleStep).optional(),
  pretokenizers: z.array(SimpleStep).optional(),
  processors: z.array(SimpleStep).optional(),
})
  .nullish()
  .transform((step): SimpleStep[] => (step ? (step.normalizers ?? step.pretokenizers ?? step.processors ?? [step]) : []));

interface Pipeline {
  readonly normalizer: readonly SimpleStep[];
  readonly pre_tokenizer: readonly SimpleStep[];
  readonly model: { readonly byte_fallback: boolean; readonly ignore_merges: boolean };
}

const CONTRACTIONS = "(?i:'s|'t|'re|'ve|'m|'ll|'d)";
const LEAD = String.raw`[^\r\n\p{L}\p{N}]?`;
const SPACES = String.raw`\s*[\r\n]+|\s+(?!\S)|\s+`;
const UPPER = String.raw`[\p{Lu}\p{Lt}\p{Lm}\p{Lo}\p{M}]`;
const LOWER = String.raw`[\p{Ll}\p{Lm}\p{Lo}\p{M}]`;
const LLAMA_3 = String.raw`${CONTRACTIONS}|${LEAD}\p{L}+|\p{N}{1,3}| ?[^\s\p{L}\p{N}]+[\r\n]*|${SPACES}`;
const QWEN_2 = String.raw`${CONTRACTIONS}|${LEAD}\p{L}+|\p{N}| ?[^\s\p{L}\p{N}]+[\r\n]*|${SPACES}`;
const TEKKEN = String.raw`${LEAD}${UPPER}*${LOWER}+|${LEAD}${UPPER}+${LOWER}*|\p{N}| ?[^\s\p{L}\p{N}]+[\r\n/]*|${SPACES}`;

/** The engine's byte-level pre-tokenizers (llama.cpp, `src/llama-vocab.cpp`). `ignoresMerges`: a word in the vocabulary is one token. */
const BYTE_LEVEL = [
  { name: 'llama-bpe', steps: [LLAMA_3, 'bytes'], ignoresMerges: true },
  { name: 'smaug-bpe', steps: [LLAMA_3, 'bytes'], ignoresMerges: false },
  { name: 'qwen2', steps: [QWEN_2, 'bytes'], ignoresMerges: false },
  { name: 'tekken', steps: [TEKKEN, 'bytes'], ignoresMerges: true },
  { name: 'smollm', steps: ['digits', 'words and bytes'], ignoresMerges: false },
  { name: 'gpt-2', steps: ['words and bytes'], ignoresMerges: false },
] as const;

/** SentencePiece's sign for a space. */
export const SPACE = '▁';

/** @throws UnknownKind; GridError BAD_MODEL when the engine would tokenize differently */
export function tokenizerKindOf(pipeline: Pipeline): TokenizerKind {
  const kind = pipeline.model.byte_fallback ? sentencePiece(pipeline) : byteLevel(pipeline);
  if (kind !== null) return kind;
  const steps = [...pipeline.normalizer, ...pipeline.pre_tokenizer].map(({ type }) => type).join(', ') || 'none';
  // llama.cpp's converter recognises more byte-level pipelines by their output. It takes any other for Llama's without checking.
  if (!pipeline.model.byte_fallback) throw new UnknownKind();
  throw unsupported('tokenizer.json', `its normalizer and pre-tokenizer (${steps}) are not those of a Llama, Mistral or Qwen tokenizer`);
}

function byteLevel({ normalizer, pre_tokenizer: given, model }: Pipeline): TokenizerKind | null {
  // The engine does not normalize, which matters only for text that is not in NFC.
  if (normalizer.some(({ type }) => type !== 'NFC')) return null;
  const steps = given.map(describe).join('\n');
  const known = BYTE_LEVEL.find((entry) => entry.steps.join('\n') === steps && entry.ignoresMerges === model.ignore_merges);
  return known === undefined ? null : { model: 'gpt2', preTokenizer: known.name };
}

function describe(step: SimpleStep): string {
  if (step.type === 'Split' && step.behavior === 'Isolated' && step.invert !== true) return step.pattern?.Regex ?? 'unknown';
  if (step.type === 'ByteLevel' && step.add_prefix_space === false) return step.use_regex === false ? 'bytes' : 'words and bytes';
  return step.type === 'Digits' && step.individual_digits === true ? 'digits' : 'unknown';
}

/** Older files replace spaces in the normalizer, and newer ones in a Metaspace pre-tokenizer. */
function sentencePiece({ normalizer, pre_tokenizer: preTokenizer }: Pipeline): TokenizerKind | null {
  let replacesSpaces = false;
  let addsSpace = false;
  for (const step of [...normalizer, ...preTokenizer]) {
    if (step.type === 'Prepend' && step.prepend === SPACE) addsSpace = true;
    else if (step.type === 'Replace' && step.pattern?.String === ' ' && step.content === SPACE) replacesSpaces = true;
    else if (step.type === 'Metaspace' && step.replacement === SPACE && step.split === false) {
      replacesSpaces = true;
      addsSpace ||= step.prepend_scheme !== 'never' && step.add_prefix_space !== false;
    } else return null;
  }
  return replacesSpaces ? { model: 'llama', addsSpace } : null;
}
