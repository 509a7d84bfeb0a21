/** Builds tokenizer.json files with the pipelines that the supported families publish. */

const BYTES = { type: 'ByteLevel', add_prefix_space: false, trim_offsets: true, use_regex: false };
const splitBy = (Regex: string): object => ({
  type: 'Sequence',
  pretokenizers: [{ type: 'Split', pattern: { Regex }, behavior: 'Isolated', invert: false }, BYTES],
});

export interface Pipeline {
  readonly normalizer: object | null;
  readonly pre_tokenizer: object | null;
  readonly model?: object;
}

export const PIPELINES = {
  llama3: {
    normalizer: null,
    pre_tokenizer: splitBy(
      String.raw`(?i:'s|'t|'re|'ve|'m|'ll|'d)|[^\r\n\p{L}\p{N}]?\p{L}+|\p{N}{1,3}| ?[^\s\p{L}\p{N}]+[\r\n]*|\s*[\r\n]+|\s+(?!\S)|\s+`,
    ),
    model: { ignore_merges: true },
  },
  qwen2: {
    normalizer: { type: 'NFC' },
    pre_tokenizer: splitBy(
      String.raw`(?i:'s|'t|'re|'ve|'m|'ll|'d)|[^\r\n\p{L}\p{N}]?\p{L}+|\p{N}| ?[^\s\p{L}\p{N}]+[\r\n]*|\s*[\r\n]+|\s+(?!\S)|\s+`,
    ),
  },
  tekken: {
    normalizer: null,
    pre_tokenizer: splitBy(
      String.raw`[^\r\n\p{L}\p{N}]?[\p{Lu}\p{Lt}\p{Lm}\p{Lo}\p{M}]*[\p{Ll}\p{Lm}\p{Lo}\p{M}]+|[^\r\n\p{L}\p{N}]?[\p{Lu}\p{Lt}\p{Lm}\p{Lo}\p{M}]+[\p{Ll}\p{Lm}\p{Lo}\p{M}]*|\p{N}| ?[^\s\p{L}\p{N}]+[\r\n/]*|\s*[\r\n]+|\s+(?!\S)|\s+`,
    ),
    model: { ignore_merges: true },
  },
  gpt2: { normalizer: null, pre_tokenizer: { ...BYTES, use_regex: true } },
  smollm: {
    normalizer: null,
    pre_tokenizer: {
      type: 'Sequence',
      pretokenizers: [
        { type: 'Digits', individual_digits: true },
        { ...BYTES, use_regex: true },
      ],
    },
  },
  llama2: {
    normalizer: {
      type: 'Sequence',
      normalizers: [
        { type: 'Prepend', prepend: '▁' },
        { type: 'Replace', pattern: { String: ' ' }, content: '▁' },
      ],
    },
    pre_tokenizer: null,
    model: { byte_fallback: true, unk_token: '<unk>', fuse_unk: true },
  },
  metaspace: {
    normalizer: null,
    pre_tokenizer: { type: 'Metaspace', replacement: '▁', prepend_scheme: 'first', split: false },
    model: { byte_fallback: true, unk_token: '<unk>', fuse_unk: true },
  },
} satisfies Record<string, Pipeline>;

export interface Tokens {
  readonly tokens: readonly string[];
  readonly merges: readonly (string | readonly string[])[];
  /** Added tokens, which follow `tokens` unless they are among them. Those with `<|` or in `<s>`'s form are special. */
  readonly added: readonly string[];
  /** The token that the post-processor puts first. */
  readonly begin?: string;
}

export function tokenizerJson({ model, ...pipeline }: Pipeline, { tokens, merges, added, begin }: Tokens): Record<string, unknown> {
  const all = [...new Set([...tokens, ...added])];
  const flags = { single_word: false, lstrip: false, rstrip: false, normalized: false };
  const single = [{ SpecialToken: { id: begin, type_id: 0 } }, { Sequence: { id: 'A', type_id: 0 } }];
  return {
    version: '1.0',
    added_tokens: added.map((content) => ({ id: all.indexOf(content), content, ...flags, special: /^<(\||\/?s>|unk>)/.test(content) })),
    ...pipeline,
    post_processor:
      begin === undefined
        ? null
        : {
            type: 'TemplateProcessing',
            single,
            pair: [...single, { Sequence: { id: 'B', type_id: 1 } }],
            special_tokens: { [begin]: { id: begin, ids: [all.indexOf(begin)], tokens: [begin] } },
          },
    decoder: null,
    model: { type: 'BPE', ...model, vocab: Object.fromEntries(tokens.map((token, id) => [token, id])), merges },
  };
}

/** The 256 characters that stand for bytes in a byte-level vocabulary. */
export function byteAlphabet(): string[] {
  let unprintable = 256;
  const isPrintable = (byte: number): boolean => (byte > 32 && byte < 127) || (byte > 160 && byte !== 173);
  return Array.from({ length: 256 }, (_, byte) => String.fromCodePoint(isPrintable(byte) ? byte : unprintable++));
}

/** A byte-level tokenizer of 263 tokens. */
export function smallTokenizer(): Record<string, unknown> {
  const merges = ['h e', 'l l', 'Ġ t', 'Ġt he'].map((merge) => merge.split(' '));
  const tokens = [...byteAlphabet(), ...merges.map((pair) => pair.join(''))];
  return tokenizerJson(PIPELINES.qwen2, { tokens, merges, added: ['<|im_start|>', '<|im_end|>', '<think>'] });
}
