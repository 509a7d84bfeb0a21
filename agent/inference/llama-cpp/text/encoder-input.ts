import { type LlamaModel, LlamaVocabularyType, type Token } from 'node-llama-cpp';

import type { EncoderSettings } from '#contract/gguf/gguf-encoder.ts';
import type { Truncation } from '#contract/inference/model-task.ts';

import { controlSplitter } from './control-splitter.ts';
import { Failure } from '../failure.ts';
import type { LoadedModel } from '../loaded-model.ts';
import { checkTokens } from './plain-prompt.ts';
import { controlTokensOf, cutTokens, type PromptPart } from './tokenizer.ts';

/** Turns the inputs of embedding and reranking tasks into the tokens that the model reads, as the model's own tokenizer would. */

export interface InputOptions {
  readonly loaded: Pick<LoadedModel, 'model' | 'tokenizer' | 'options'>;
  readonly settings: EncoderSettings;
  /** Undefined: an input that exceeds the context fails. */
  readonly truncation: Truncation | undefined;
  /** Replaces the instruction in a reranker's template. */
  readonly instruction?: string | undefined;
  /** Yields to the event loop. */
  readonly pause: () => Promise<void>;
}

/** One text of a pair. `text` is null if `tokens` are only a part of it. */
interface Segment {
  readonly tokens: readonly Token[];
  readonly text: string | null;
}

/** The converter writes the default instruction into the template. */
const INSTRUCTION = /(?<=<Instruct>: ).*/;

type JoinPair = (query: Segment, document: Segment) => Token[] | Promise<Token[]>;

/** The tokens that a model expects before and after a text. */
export function enclosingTokens({ tokens, vocabularyType }: LlamaModel): { begin: Token[]; end: Token[] } {
  // llama.cpp encloses every WordPiece text, whatever the file says.
  if (vocabularyType === LlamaVocabularyType.wpm) return { begin: listOf(tokens.bos), end: listOf(tokens.sep) };
  const appends = tokens.shouldAppendEosToken || vocabularyType === LlamaVocabularyType.ugm;
  return { begin: tokens.shouldPrependBosToken ? listOf(tokens.bos) : [], end: appends ? listOf(tokens.eos) : [] };
}

/** @param name what an error calls the input @throws Failure */
export async function embeddingInput(input: string | readonly number[], name: string, options: InputOptions): Promise<Token[]> {
  const { loaded, truncation } = options;
  const { model } = loaded;
  const { begin, end } = enclosingTokens(model);
  const given = typeof input === 'string' ? (await segmentOf(input, name, options)).tokens : checkTokens(model, input);
  // A client's tokens may be enclosed already.
  const [from, to] = [given[0] === begin[0] ? 1 : 0, given.at(-1) === end[0] ? -1 : given.length];
  const own = typeof input === 'string' ? given : given.slice(from, to);
  const room = truncation === undefined ? Infinity : limitOf(options) - begin.length - end.length;
  const tokens = [...begin, ...cutTokens(own, room, truncation?.side), ...end];
  // The engine needs one token.
  return checkLength(tokens.length > 0 ? tokens : listOf(model.tokens.eos ?? model.tokens.bos ?? (0 as Token)), name, options);
}

/**
 * Returns a function that gives the tokens of the query together with one document. Truncation shortens the longer of the two first.
 *
 * @throws Failure, and so does the function
 */
export async function pairInputs(query: string, options: InputOptions): Promise<(document: string, name: string) => Promise<Token[]>> {
  const { loaded, truncation } = options;
  const template = templateOf(loaded.model);
  if (options.instruction !== undefined && !INSTRUCTION.test(template ?? ''))
    throw new Failure('UNSUPPORTED', "its template has no instruction; leave out 'instruction'");
  const join = template === undefined ? joinBySeparators(options) : joinByTemplate(template, options);
  const cut = (segment: Segment, length = Infinity): Segment =>
    segment.tokens.length <= length ? segment : { tokens: cutTokens(segment.tokens, length, truncation?.side), text: null };
  const asked = cut(await segmentOf(query, 'query', options), truncation?.maxQueryTokens);
  return async (document, name) => {
    let [first, second] = [asked, cut(await segmentOf(document, name, options), truncation?.maxDocumentTokens)];
    for (;;) {
      const tokens = await join(first, second);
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

/** BERT reads `[CLS] query [SEP] document [SEP]`, and RoBERTa `<s> query </s></s> document </s>`. */
function joinBySeparators({ loaded: { model }, settings: { separator, secondSegment } }: InputOptions): JoinPair {
  const { bos, eos, sep } = model.tokens;
  const isWordPiece = model.vocabularyType === LlamaVocabularyType.wpm;
  const end = (separator as Token | null) ?? (isWordPiece ? sep : (eos ?? sep));
  if (end === null) throw new Failure('UNSUPPORTED', 'it has neither a separator token nor a template for a query and a document');
  const known: object = model.fileInfo.metadata.tokenizer?.ggml ?? {};
  const hasTwo = !isWordPiece && eos !== null && !('add_sep_token' in known && known.add_sep_token === false);
  const between = [end, ...(hasTwo ? listOf(sep) : [])];
  return (query, document) => {
    const second = [...document.tokens, end].map((token) => token + secondSegment);
    return checkTokens(model, [...listOf(bos), ...query.tokens, ...between, ...second]);
  };
}

/** The filled template is tokenized as one text, in which only the template itself can name control tokens. */
function joinByTemplate(template: string, { loaded: { model, tokenizer }, instruction, pause }: InputOptions): JoinPair {
  const parts = controlSplitter(new Map([...controlTokensOf(model)].filter(([name]) => template.includes(name))))(template);
  const textOf = ({ text, tokens }: Segment): string => text ?? model.detokenize(tokens);
  const { begin } = enclosingTokens(model);
  return async (query, document) => {
    const texts = { query: textOf(query), document: textOf(document), instruction: instruction ?? '' };
    const filled = parts.map((part): PromptPart => {
      if (typeof part === 'number') return { token: part as Token };
      const blank = instruction === undefined ? part : part.replace(INSTRUCTION, '{instruction}');
      const text = blank.replaceAll(/\{(query|document|instruction)\}/g, (_, name: keyof typeof texts) => texts[name]);
      return { text, special: false, option: undefined };
    });
    const tokens = await tokenizer.read(filled, { room: Infinity, contextSize: Infinity, pause });
    return tokens[0] === begin[0] ? tokens : [...begin, ...tokens];
  };
}

function templateOf({ fileInfo }: LlamaModel): string | undefined {
  return fileInfo.metadata.tokenizer?.['chat_template.rerank'];
}

/** Tokenizes a text without blocking other work, and no further than the context needs. */
async function segmentOf(given: string, name: string, { loaded, settings, truncation, pause }: InputOptions): Promise<Segment> {
  const { model, tokenizer, options: { contextSize } } = loaded; // prettier-ignore
  const trimmed = settings.trim ? given.trim() : given;
  const text = settings.lowercase ? trimmed.toLowerCase() : trimmed;
  // Encoders were trained with names such as [SEP] in their texts. For a causal model, they would let a text end its turn.
  const special = model.fileInfo.architectureMetadata.attention?.causal === false;
  const part = { text, special, option: undefined };
  if (truncation === undefined) return { text, tokens: await tokenizer.read([part], { room: contextSize, contextSize, name, pause }) };
  const tokens = await tokenizer.readAtMost(part, { room: contextSize, side: truncation.side, pause });
  return { tokens, text: tokens.length < contextSize ? text : null };
}

function limitOf({ loaded, truncation }: InputOptions): number {
  return Math.min(loaded.options.contextSize, truncation?.maxTokens ?? Infinity);
}

function checkLength(tokens: Token[], name: string, { loaded: { options } }: InputOptions): Token[] {
  const { length } = tokens;
  if (length <= options.contextSize) return tokens;
  throw new Failure('CONTEXT_LENGTH', `The ${name} has ${length} tokens and the model's context holds ${options.contextSize}.`, length);
}

function listOf(token: Token | null): Token[] {
  return token === null ? [] : [token];
}
