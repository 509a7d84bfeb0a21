import { setImmediate as yieldToEventLoop } from 'node:timers/promises';

import type { EncoderSettings } from '#contract/gguf/gguf-encoder.ts';
import { releaseMemory } from '#runtime/os/release-memory.ts';

import { checkVocabulary, cutTokens, type EncoderText } from '../encoder/encoder-input.ts';
import { Failure } from '../llama-cpp/failure.ts';
import { onnxPackage, type Tokenizer } from './onnx-packages.ts';

/**
 * Only a part of a long text is tokenized, starting with this length. Tokens near the cut may be wrong, so the part must yield somewhat
 * more tokens than the context holds.
 */
const FIRST_READ_LENGTH = 16_384;
const SPARE_TOKENS = 256;
/** The garbage collector does not know the native memory of the library's results, so it is called after this many characters. */
const MAX_UNCOLLECTED = 500_000;

/** An ONNX model's tokenizer. `join` encodes each token's type (query or document) in its id, as `id + type * vocabularySize`. */
export interface OnnxText extends EncoderText {
  /** @param controlTokens whether a name such as [SEP] becomes its token */
  tokenize(text: string, controlTokens: boolean): Promise<number[]>;
  detokenize(tokens: readonly number[]): Promise<string>;
}

/** Runs a model's tokenizer.json with the library that Transformers uses. */
export async function openText(json: string, settings: EncoderSettings, vocabularySize: number, contextSize: number): Promise<OnnxText> {
  const tokenizer = tokenizerOf(json);
  let plain: Tokenizer | undefined;
  let uncollected = 0;
  async function tokenize(text: string, controlTokens: boolean): Promise<number[]> {
    if (text === '') return [];
    if ((uncollected += text.length) > MAX_UNCOLLECTED) {
      uncollected = text.length;
      // The previous result is still referenced in this iteration of the event loop, and finalizers run in a later one.
      await yieldToEventLoop();
      releaseMemory();
      await yieldToEventLoop();
    }
    const chosen = controlTokens ? tokenizer : (plain ??= tokenizerOf(withoutControlTokens(json)));
    return (await chosen.encode(text, null, { addSpecialTokens: false })).getIds();
  }

  const single = await templateOf(tokenizer, null);
  const pair = await templateOf(tokenizer, 'a');
  const at = single.findIndex(({ token }) => token === null);
  return {
    settings,
    contextSize,
    vocabularySize,
    begin: single.slice(0, at).flatMap(({ token }) => token ?? []),
    end: single.slice(at).flatMap(({ token }) => token ?? []),
    blank: 0,
    tokenize,
    detokenize: (tokens) => tokenizer.decode(checkVocabulary(tokens, vocabularySize), false),
    async read(text, name, side) {
      for (let length = FIRST_READ_LENGTH; ; length *= 4) {
        const tokens = checkVocabulary(
          await tokenize(side === 'start' ? text.slice(-length) : text.slice(0, length), true),
          vocabularySize,
        );
        const isWhole = length >= text.length;
        if (!isWhole && tokens.length < contextSize + SPARE_TOKENS) continue;
        if (side !== undefined) return cutTokens(tokens, contextSize, side);
        if (isWhole) return tokens;
        const count = Math.round((tokens.length / length) * text.length);
        throw new Failure('CONTEXT_LENGTH', `The ${name} has about ${count} tokens and the model's context holds ${contextSize}.`, count);
      }
    },
    join: (...texts) =>
      pair.flatMap(({ token, type }) => (token === null ? (texts.shift()?.tokens ?? []) : [token]).map((id) => id + type * vocabularySize)),
  };
}

function tokenizerOf(json: string): Tokenizer {
  const tokenizer = onnxPackage('tokenizers').Tokenizer.fromString(json);
  // tokenizer.json has the padding and the truncation that happened to be set when it was saved.
  tokenizer.disablePadding();
  tokenizer.disableTruncation();
  return tokenizer;
}

/** The control tokens around one text or two, with null in the place of each text. */
async function templateOf(tokenizer: Tokenizer, second: string | null): Promise<{ token: number | null; type: number }[]> {
  const sample = await tokenizer.encode('a', second, { addSpecialTokens: true });
  const isControl = sample.getSpecialTokensMask();
  const types = sample.getTypeIds();
  const places = sample.getIds().map((token, i) => ({ token: isControl[i] === 1 ? token : null, type: types[i] ?? 0 }));
  if (places.filter(({ token }) => token === null).length === (second === null ? 1 : 2)) return places;
  throw new Error('its tokenizer does not have one token for the word "a"');
}

function withoutControlTokens(json: string): string {
  const file = JSON.parse(json) as { added_tokens?: { special: boolean }[] };
  return JSON.stringify({ ...file, added_tokens: file.added_tokens?.filter(({ special }) => !special) });
}
