import { type LlamaModel, LlamaVocabularyType, type Token } from 'node-llama-cpp';

import type { EncoderSettings } from '#contract/gguf/gguf-encoder.ts';

import type { EncoderText, Segment } from '../../encoder/encoder-input.ts';
import { controlSplitter } from './control-splitter.ts';
import { Failure } from '../failure.ts';
import type { LoadedModel } from '../loaded-model.ts';
import { checkTokens } from './plain-prompt.ts';
import { controlTokensOf, type PromptPart } from './tokenizer.ts';

interface InputOptions {
  readonly loaded: Pick<LoadedModel, 'model' | 'tokenizer' | 'options'>;
  readonly settings: EncoderSettings;
  /** Replaces the instruction in a reranker's template. */
  readonly instruction?: string | undefined;
  /** Yields to the event loop. */
  readonly pause: () => Promise<void>;
}

/** Matches the default instruction, which the conversion to GGUF writes into a reranker's template. */
const INSTRUCTION = /(?<=<Instruct>: ).*/;

type JoinPair = EncoderText['join'];

/** The tokens that a model expects before and after a text. */
export function enclosingTokens({ tokens, vocabularyType }: LlamaModel): { begin: Token[]; end: Token[] } {
  // llama.cpp encloses every WordPiece text, whatever the file says.
  if (vocabularyType === LlamaVocabularyType.wpm) return { begin: listOf(tokens.bos), end: listOf(tokens.sep) };
  const appends = tokens.shouldAppendEosToken || vocabularyType === LlamaVocabularyType.ugm;
  return { begin: tokens.shouldPrependBosToken ? listOf(tokens.bos) : [], end: appends ? listOf(tokens.eos) : [] };
}

/** The tokenizer of an embedding or reranking model. It yields to other work, and stops at the context's size. @throws Failure */
export function encoderTextOf(options: InputOptions): EncoderText {
  const { loaded, settings, pause } = options;
  const { model, tokenizer } = loaded;
  const { contextSize } = loaded.options;
  const known = model.fileInfo.metadata.tokenizer;
  const template = known?.['chat_template.rerank'];
  if (options.instruction !== undefined && !INSTRUCTION.test(template ?? ''))
    throw new Failure('UNSUPPORTED', "its template has no instruction; leave out 'instruction'");
  // Encoders were trained with names such as [SEP] in their texts. For a causal model, they would let a text end its message.
  const special = model.fileInfo.architectureMetadata.attention?.causal === false;
  let join: JoinPair | undefined;
  return {
    settings,
    contextSize,
    vocabularySize: known?.ggml?.tokens.length ?? 0,
    ...enclosingTokens(model),
    blank: model.tokens.eos ?? model.tokens.bos ?? 0,
    read(text, name, side) {
      const part = { text, special, option: undefined };
      if (side === undefined) return tokenizer.read([part], { room: contextSize, contextSize, name, pause });
      return tokenizer.readAtMost(part, { room: contextSize, side, pause });
    },
    join: (...texts) => (join ??= template === undefined ? joinBySeparators(options) : joinByTemplate(template, options))(...texts),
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
  const textOf = ({ text, tokens }: Segment): string => text ?? model.detokenize(tokens as Token[]);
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

function listOf(token: Token | null): Token[] {
  return token === null ? [] : [token];
}
