import type { LlamaModel, Token } from 'node-llama-cpp';
import { z } from 'zod';

import type { Truncation } from '#contract/inference/model-task.ts';

import { cutTokens } from '../../encoder/encoder-input.ts';
import { Failure } from '../failure.ts';
import { bytesOfPiece } from './token-bytes.ts';
import { WordPiece } from './word-piece.ts';

/** A part of a prompt: the arguments for the engine's tokenizer, or a single token. */
export type PromptPart = TextPart | { readonly token: Token };
type TextPart = { readonly text: string; readonly special: boolean; readonly option: 'trimLeadingSpace' | undefined };

/** The UTF-16 units that are tokenized between two yields to the event loop. The engine takes about a millisecond for a few thousand. */
const UNITS_PER_YIELD = 8_192;
const USUAL_BYTES_PER_TOKEN = 4;
const CONTROL_TOKEN_TYPE = 3;

/** Where a text may be split: between two words, or after a line. A text without such a place is tokenized in one piece. */
const SPLIT_POINT = /[A-Za-z](?= [A-Za-z])|\S\n(?=[A-Za-z\u0400-\u052f\u3041-\u9fff\uac00-\ud7a3])/g;
/** Matches the bytes of a token that spans such a split point. */
const SPANS_SPLIT_POINT = /[A-Za-z] [A-Za-z]|\n[A-Za-z\xd0-\xff]/;
const LETTERS = /[A-Za-z]+/g;

/** Properties of the vocabulary that hold for any text. */
interface Vocabulary {
  /** The maximum number of bytes, and of ASCII letters, in one token. Infinite if a token may represent text of any length. */
  readonly bytes: number;
  readonly letters: number;
  /** No ordinary token spans a split point, so splitting a text does not change its tokens. */
  readonly isCuttable: boolean;
  /** No ordinary token and no control token's name spans a split point, so a text with such names may be split too. */
  readonly isCuttableWithNames: boolean;
}

interface ReadPrompt {
  /** The maximum number of tokens. */
  readonly room: number;
  readonly contextSize: number;
  /** What the error message calls the text if it is too long. */
  readonly name?: string;
  /** Yields to the event loop. */
  readonly pause: () => Promise<void>;
}

/** Tokenizes prompts in pieces, so that generations on the same thread are not blocked. */
export class Tokenizer {
  readonly #tokenize: (text: string, special: boolean, option?: TextPart['option']) => Token[];
  readonly #vocabulary: Vocabulary;

  constructor(model: LlamaModel) {
    const wordPiece = wordPieceOf(model);
    this.#tokenize = (text, special, option) =>
      wordPiece === null ? model.tokenize(text, special, option) : (wordPiece.tokenize(text, special) as Token[]);
    this.#vocabulary = wordPiece === null ? vocabularyOf(model) : WORD_PIECE_VOCABULARY;
  }

  /**
   * Returns the same tokens as a single call of the engine would. @throws Failure CONTEXT_LENGTH as soon as the limit is certainly exceeded
   */
  async read(parts: readonly PromptPart[], { room, contextSize, name = 'prompt', pause }: ReadPrompt): Promise<Token[]> {
    const size = parts.reduce((sum, part) => sum + ('token' in part ? 0 : part.text.length), 0);
    const tooLong = (count: number, about = ''): Failure =>
      new Failure(
        'CONTEXT_LENGTH',
        `The ${name} has ${about}${count} tokens and the model's context holds ${contextSize}${name === 'prompt' ? ', including the completion' : ''}.`,
        count,
      );
    const minTokens = size > UNITS_PER_YIELD ? this.#minTokenCount(parts) : 0;
    if (minTokens > room) throw tooLong(Math.max(minTokens, Math.round(size / USUAL_BYTES_PER_TOKEN)), 'about ');
    const tokens: Token[] = [];
    let read = 0;
    let pausedAt = 0;
    for (const part of parts) {
      if ('token' in part) {
        tokens.push(part.token);
        continue;
      }
      for (const [n, text] of this.#piecesOf(part).entries()) {
        if (read - pausedAt >= UNITS_PER_YIELD) {
          if (tokens.length > room) throw tooLong(Math.round((tokens.length / read) * size), 'about ');
          pausedAt = read;
          await pause();
        }
        for (const token of this.#tokensOf(part, text, n)) tokens.push(token);
        read += text.length;
      }
    }
    if (tokens.length > room) throw tooLong(tokens.length);
    return tokens;
  }

  /** At most `room` tokens of a text, truncated at `side`. Pieces of the text that are not needed for them are not read. */
  async readAtMost(part: TextPart, { room, side, pause }: Pick<ReadPrompt, 'room' | 'pause'> & Pick<Truncation, 'side'>): Promise<Token[]> {
    const pieces = [...this.#piecesOf(part).entries()];
    let tokens: Token[] = [];
    for (const [n, text] of side === 'start' ? pieces.reverse() : pieces) {
      if (tokens.length >= room) break;
      const more = this.#tokensOf(part, text, n);
      tokens = side === 'start' ? more.concat(tokens) : tokens.concat(more);
      if (text.length >= UNITS_PER_YIELD) await pause();
    }
    return cutTokens(tokens, room, side);
  }

  /** Tokenizes piece `n` of a text. For some vocabularies, the library would prepend a space to a later piece. */
  #tokensOf({ special, option }: TextPart, text: string, n: number): Token[] {
    if (n === 0) return this.#tokenize(text, special, option);
    if (!special) return this.#tokenize(text, special, 'trimLeadingSpace');
    return this.#tokenize(`\n${text}`, special).slice(this.#tokenize('\n', special).length);
  }

  /** A lower bound of the number of tokens. */
  #minTokenCount(parts: readonly PromptPart[]): number {
    let bytes = 0;
    let letters = 0;
    for (const part of parts) {
      if ('token' in part) continue;
      bytes += Buffer.byteLength(part.text);
      for (const [word] of part.text.matchAll(LETTERS)) letters += word.length;
    }
    return Math.ceil(Math.max(bytes / this.#vocabulary.bytes, letters / this.#vocabulary.letters));
  }

  #piecesOf({ text, special }: TextPart): string[] {
    const { isCuttable, isCuttableWithNames } = this.#vocabulary;
    if (text.length <= UNITS_PER_YIELD || !(special ? isCuttableWithNames : isCuttable)) return [text];
    const pieces: string[] = [];
    let from = 0;
    while (text.length - from > UNITS_PER_YIELD) {
      SPLIT_POINT.lastIndex = from + UNITS_PER_YIELD;
      const found = SPLIT_POINT.exec(text);
      if (found === null) break;
      const to = found.index + found[0].length;
      pieces.push(text.slice(from, to));
      from = to;
    }
    return [...pieces, text.slice(from)];
  }
}

/** For vocabularies that drop parts of a text, or map any unknown word to one token. */
const UNBOUNDED_VOCABULARY: Vocabulary = { bytes: Infinity, letters: Infinity, isCuttable: false, isCuttableWithNames: false };

/** WordPiece tokenizes each word alone. */
const WORD_PIECE_VOCABULARY: Vocabulary = { ...UNBOUNDED_VOCABULARY, isCuttable: true, isCuttableWithNames: true };

const WordPieceOptions = z.object({
  unknown_token_id: z.number().catch(100),
  normalizer: z.object({ lowercase: z.boolean().optional(), strip_accents: z.boolean().optional() }).catch({}),
});

/** A model's control tokens by name. */
export function controlTokensOf(model: LlamaModel): Map<string, number> {
  const known = model.fileInfo.metadata.tokenizer?.ggml;
  const controls = new Map<string, number>();
  for (const [token, piece] of known?.tokens.entries() ?? [])
    if (Number(known?.token_type?.[token]) === CONTROL_TOKEN_TYPE) controls.set(piece, token);
  return controls;
}

/** Null for another kind of vocabulary. The defaults are llama.cpp's. */
function wordPieceOf(model: LlamaModel): WordPiece | null {
  const known = model.fileInfo.metadata.tokenizer?.ggml;
  if (known?.model !== 'bert') return null;
  const { unknown_token_id: unknown, normalizer } = WordPieceOptions.parse(known);
  const { lowercase = true, strip_accents: stripAccents = lowercase } = normalizer;
  return new WordPiece({ pieces: known.tokens, controls: controlTokensOf(model), unknown, lowercase, stripAccents });
}

function vocabularyOf(model: LlamaModel): Vocabulary {
  const known = model.fileInfo.metadata.tokenizer?.ggml;
  if (known === undefined) return UNBOUNDED_VOCABULARY;
  let bytes = 1;
  let letters = 1;
  let isCuttable = true;
  let isCuttableWithNames = true;
  for (const [token, piece] of known.tokens.entries()) {
    const own = bytesOfPiece(piece, known.model);
    if (own === null) return UNBOUNDED_VOCABULARY;
    const text = Buffer.from(own.buffer, own.byteOffset, own.byteLength).toString('latin1');
    bytes = Math.max(bytes, own.length);
    if (own.length > letters) letters = Math.max(letters, text.replaceAll(/[^A-Za-z]/g, '').length);
    if (!SPANS_SPLIT_POINT.test(text)) continue;
    isCuttableWithNames = false;
    isCuttable &&= Number(known.token_type?.[token]) === CONTROL_TOKEN_TYPE;
  }
  return { bytes, letters, isCuttable, isCuttableWithNames };
}
