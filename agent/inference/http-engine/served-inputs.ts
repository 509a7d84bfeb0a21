import { encoderSettingsOf } from '#contract/gguf/gguf-encoder.ts';
import type { Truncation } from '#contract/inference/model-task.ts';

import { cutTokens, embeddingInput, type Tokens } from '../encoder/encoder-input.ts';
import { Failure } from '../llama-cpp/failure.ts';
import { ServedError } from './http-client.ts';

/** Prepares the inputs of an embedding or reranking server as the built-in engine prepares its own. */

export interface ServerTokenizer {
  /** `special` parses the names of control tokens, and `enclosed` adds the tokens that the model expects around a text. */
  readonly read: (text: string, special: boolean, enclosed: boolean) => Promise<number[]>;
  readonly contextSize: number | undefined;
  /** The server obeys vLLM's fields for truncation. */
  readonly truncates: boolean;
  /** The names of control tokens in a text to embed must not be parsed, as the server would. */
  readonly readsNamesAsText?: boolean;
}

type Input = string | Tokens;

const mayNameToken = (input: Input): input is string => typeof input === 'string' && /[<[]/.test(input);

/** Encloses lists of tokens, which servers take as they are, and truncates unless the server does. @throws ServedError */
export async function embeddingInputs(
  { from, items }: { readonly from: number; readonly items: readonly Input[] },
  asked: Truncation | undefined,
  { read, contextSize = Infinity, truncates, readsNamesAsText = false }: ServerTokenizer,
): Promise<readonly Input[]> {
  const needsTokens = (asked !== undefined && !truncates) || (readsNamesAsText && items.some(mayNameToken));
  if (typeof items[0] === 'string' && !needsTokens) return items;
  const own = await read('a', true, false);
  const enclosed = await read('a', true, true);
  const at = enclosed.findIndex((token) => token === own[0]);
  const model = {
    settings: encoderSettingsOf({ entries: new Map() }),
    contextSize,
    vocabularySize: Infinity,
    begin: enclosed.slice(0, Math.max(0, at)),
    end: at < 0 ? [] : enclosed.slice(at + own.length),
    blank: own[0] ?? 0,
    read: async (text: string, _name: string, side?: Truncation['side']) =>
      cutTokens(await read(text, !readsNamesAsText, false), side === undefined ? Infinity : contextSize, side),
  };
  return Promise.all(items.map((input, index) => embeddingInput(input, `input ${from + index}`, { model, truncation: asked }))).catch(
    (error: unknown) => Promise.reject(error instanceof Failure ? new ServedError(error.code, error.message) : error),
  );
}

/** A reranker takes only texts, so the agent cannot cut them at a token. @throws ServedError if the server would ignore a limit */
export async function refuseUncutPairs(
  query: string,
  documents: readonly string[],
  { maxTokens, maxQueryTokens, maxDocumentTokens }: Truncation,
  { read, truncates }: ServerTokenizer,
): Promise<void> {
  if (truncates || (maxTokens ?? maxQueryTokens ?? maxDocumentTokens) === undefined) return;
  const [asked = 0, ...lengths] = await Promise.all([query, ...documents].map(async (text) => (await read(text, false, false)).length));
  const longest = Math.max(...lengths);
  if (asked > (maxQueryTokens ?? Infinity) || longest > (maxDocumentTokens ?? Infinity) || asked + longest > (maxTokens ?? Infinity))
    throw cannotTruncate();
}

/** @throws ServedError if a text has the name of a control token, which the server would read otherwise than the built-in engine */
export async function refuseControlTokens(texts: readonly string[], { read }: ServerTokenizer): Promise<void> {
  for (const text of texts.filter(mayNameToken)) {
    const [parsed, plain] = await Promise.all([read(text, true, false), read(text, false, false)]);
    if (parsed.join() !== plain.join())
      throw new ServedError('UNSUPPORTED', 'only the built-in engine reads a text with the name of a control token, such as [SEP]');
  }
}

export function cannotTruncate(): ServedError {
  return new ServedError('UNSUPPORTED', "its server does not truncate inputs to the request's token limit; shorten them, or leave it out");
}
