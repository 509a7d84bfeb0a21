import type { EncoderSettings } from '#contract/gguf/gguf-encoder.ts';
import type { Truncation } from '#contract/inference/model-task.ts';

import { Failure } from '../llama-cpp/failure.ts';

/** Turns the inputs of embedding and reranking tasks into the tokens that the model reads, as the model's own tokenizer would. */

export type Tokens = readonly number[];

/** A model's tokenizer, on either engine. */
export interface EncoderText {
  readonly settings: EncoderSettings;
  readonly contextSize: number;
  readonly vocabularySize: number;
  /** The tokens that the model expects before and after a text. */
  readonly begin: Tokens;
  readonly end: Tokens;
  /** Stands for an input without tokens, because an engine needs one. */
  readonly blank: number;
  /** With `side`, an input that exceeds the context is truncated on that side. Otherwise it may cause a `Failure` that mentions `name`. */
  read(text: string, name: string, side: Truncation['side'] | undefined): Promise<Tokens>;
  join(query: Segment, document: Segment): Tokens | Promise<Tokens>;
}

interface InputOptions<Model = Omit<EncoderText, 'join'>> {
  readonly model: Model;
  /** Undefined: an input that exceeds the context fails. */
  readonly truncation: Truncation | undefined;
}

/** One text of a pair. `text` is null if `tokens` are only a part of it. */
export interface Segment {
  readonly tokens: Tokens;
  readonly text: string | null;
}

/** @param name what an error calls the input @throws Failure */
export async function embeddingInput(input: string | readonly number[], name: string, options: InputOptions): Promise<Tokens> {
  const { model, truncation } = options;
  const { begin, end } = model;
  const given = typeof input === 'string' ? (await segmentOf(input, name, options)).tokens : checkVocabulary(input, model.vocabularySize);
  // Tokens from a client may already include the begin and end tokens.
  const from = given[0] === begin[0] ? 1 : 0;
  const to = given.at(-1) === end[0] ? -1 : given.length;
  const own = typeof input === 'string' ? given : given.slice(from, to);
  const room = truncation === undefined ? Infinity : limitOf(options) - begin.length - end.length;
  const tokens = [...begin, ...cutTokens(own, room, truncation?.side), ...end];
  return checkLength(tokens.length > 0 ? tokens : [model.blank], name, options);
}

/**
 * Returns a function that gives the tokens of the query together with one document. Truncation shortens the longer of the two first.
 *
 * @throws Failure, and so does the function
 */
export async function pairInputs(
  query: string,
  options: InputOptions<EncoderText>,
): Promise<(document: string, name: string) => Promise<Tokens>> {
  const { model, truncation } = options;
  const cut = (segment: Segment, length = Infinity): Segment =>
    segment.tokens.length <= length ? segment : { tokens: cutTokens(segment.tokens, length, truncation?.side), text: null };
  const asked = cut(await segmentOf(query, 'query', options), truncation?.maxQueryTokens);
  return async (document, name) => {
    let first = asked;
    let second = cut(await segmentOf(document, name, options), truncation?.maxDocumentTokens);
    for (;;) {
      const tokens = await model.join(first, second);
      const excess = truncation === undefined ? 0 : tokens.length - limitOf(options);
      const own = first.tokens.length + second.tokens.length;
      if (excess <= 0 || own === 0) return checkLength(tokens, `${name} with the query`, options);
      // A template's text is tokenized again, which may give a few more tokens, so the result is checked again.
      const room = Math.max(0, own - excess);
      const half = first.tokens.length > second.tokens.length ? Math.ceil(room / 2) : Math.floor(room / 2);
      first = cut(first, Math.max(half, room - second.tokens.length));
      second = cut(second, room - first.tokens.length);
    }
  };
}

async function segmentOf(given: string, name: string, options: InputOptions): Promise<Segment> {
  const { model, truncation } = options;
  const trimmed = model.settings.trim ? given.trim() : given;
  const text = model.settings.lowercase ? trimmed.toLowerCase() : trimmed;
  const tokens = checkLength(await model.read(text, name, truncation?.side), name, options);
  return { tokens, text: truncation === undefined || tokens.length < model.contextSize ? text : null };
}

function limitOf({ model, truncation }: InputOptions): number {
  return Math.min(model.contextSize, truncation?.maxTokens ?? Infinity);
}

function checkLength(tokens: Tokens, name: string, { model }: InputOptions): Tokens {
  const { length } = tokens;
  if (length <= model.contextSize) return tokens;
  throw new Failure('CONTEXT_LENGTH', `The ${name} has ${length} tokens and the model's context holds ${model.contextSize}.`, length);
}

/** At most `length` tokens. The others are removed at `side`. */
export function cutTokens<Token>(tokens: readonly Token[], length: number, side: Truncation['side'] = 'end'): Token[] {
  const kept = Math.min(Math.max(0, length), tokens.length);
  return side === 'end' ? tokens.slice(0, kept) : tokens.slice(tokens.length - kept);
}

/** An engine reads past the end of its tables for a token that the model does not have. @throws Failure */
export function checkVocabulary(tokens: Tokens, count: number): number[] {
  const bad = tokens.find((token) => token >= count);
  if (bad !== undefined) throw new Failure('PROMPT', `The model has ${count} tokens, and ${bad} is not one of them.`);
  return [...tokens];
}
