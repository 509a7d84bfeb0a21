import type { LlamaModel, Token } from 'node-llama-cpp';

import { Failure } from './failure.ts';
import { bytesOfPiece } from './token-bytes.ts';

/** A piece of a prompt: as the engine's tokenizer gets it, or the token that it is. */
export type PromptPart =
  | { readonly text: string; readonly special: boolean; readonly option: 'trimLeadingSpace' | undefined }
  | { readonly token: Token };

/** UTF-16 units between two turns of the event loop: the engine makes tokens of a few thousand in a millisecond. */
const AT_ONCE = 8_192;
const USUAL_BYTES = 4;
const CONTROL = 3;

/**
 * Where a text may be cut: between two words, or behind a line. What has no such place is read in one piece.
 */
const CUT = /[A-Za-z](?= [A-Za-z])|\S\n(?=[A-Za-z\u0400-\u052f\u3041-\u9fff\uac00-\ud7a3])/g;
/** The same in the bytes of a token that goes across such a place. */
const ACROSS = /[A-Za-z] [A-Za-z]|\n[A-Za-z\xd0-\xff]/;
const LETTERS = /[A-Za-z]+/g;

/** What the vocabulary says about every text. */
interface Vocabulary {
  /** Bytes of the longest token, and ASCII letters of the one that has most of them. Infinite where a token may stand for any length. */
  readonly bytes: number;
  readonly letters: number;
  /** No token goes across a cut, so both sides give the tokens that they give together. */
  readonly isCuttable: boolean;
  /** Nor does the name of a control token. */
  readonly isCuttableWithNames: boolean;
}

interface ReadPrompt {
  /** Tokens that there is room for. */
  readonly room: number;
  readonly contextSize: number;
  /** What it is called when it is too long. */
  readonly name?: string;
  /** Lets others have their turn. */
  readonly pause: () => Promise<void>;
}

/** Makes tokens of prompts without holding up the answers that the same thread computes. */
export class Tokenizer {
  readonly #model: LlamaModel;
  readonly #vocabulary: Vocabulary;

  constructor(model: LlamaModel) {
    this.#model = model;
    this.#vocabulary = vocabularyOf(model);
  }

  /** The tokens that the engine makes of all of it at once. @throws Failure CONTEXT_LENGTH, as soon as that is certain */
  async read(parts: readonly PromptPart[], { room, contextSize, name = 'prompt', pause }: ReadPrompt): Promise<Token[]> {
    const size = parts.reduce((sum, part) => sum + ('token' in part ? 0 : part.text.length), 0);
    const tooLong = (count: number, about = ''): Failure =>
      new Failure(
        'CONTEXT_LENGTH',
        `The ${name} has ${about}${count} tokens and the model's context holds ${contextSize}${name === 'prompt' ? ', the answer included' : ''}.`,
        count,
      );
    const least = size > AT_ONCE ? this.#leastOf(parts) : 0;
    if (least > room) throw tooLong(Math.max(least, Math.round(size / USUAL_BYTES)), 'about ');
    const tokens: Token[] = [];
    let read = 0;
    let pausedAt = 0;
    for (const part of parts) {
      if ('token' in part) {
        tokens.push(part.token);
        continue;
      }
      for (const [n, text] of this.#piecesOf(part).entries()) {
        if (read - pausedAt >= AT_ONCE) {
          if (tokens.length > room) throw tooLong(Math.round((tokens.length / read) * size), 'about ');
          pausedAt = read;
          await pause();
        }
        for (const token of n === 0 ? this.#model.tokenize(text, part.special, part.option) : this.#furtherOf(text, part.special))
          tokens.push(token);
        read += text.length;
      }
    }
    if (tokens.length > room) throw tooLong(tokens.length);
    return tokens;
  }

  /** Of a piece that goes on with a text. Where names are read, the library would write a space in front of it for some vocabularies. */
  #furtherOf(text: string, special: boolean): Token[] {
    if (!special) return this.#model.tokenize(text, special, 'trimLeadingSpace');
    return this.#model.tokenize(`\n${text}`, special).slice(this.#model.tokenize('\n', special).length);
  }

  /** Fewer tokens it cannot have. */
  #leastOf(parts: readonly PromptPart[]): number {
    let [bytes, letters] = [0, 0];
    for (const part of parts) {
      if ('token' in part) continue;
      bytes += Buffer.byteLength(part.text);
      for (const [word] of part.text.matchAll(LETTERS)) letters += word.length;
    }
    return Math.ceil(Math.max(bytes / this.#vocabulary.bytes, letters / this.#vocabulary.letters));
  }

  #piecesOf({ text, special }: Extract<PromptPart, { text: string }>): string[] {
    const { isCuttable, isCuttableWithNames } = this.#vocabulary;
    if (text.length <= AT_ONCE || !(special ? isCuttableWithNames : isCuttable)) return [text];
    const pieces: string[] = [];
    let from = 0;
    while (text.length - from > AT_ONCE) {
      CUT.lastIndex = from + AT_ONCE;
      const found = CUT.exec(text);
      if (found === null) break;
      const to = found.index + found[0].length;
      pieces.push(text.slice(from, to));
      from = to;
    }
    return [...pieces, text.slice(from)];
  }
}

/** Kinds that drop parts of a text, or have one token for any word that they do not know. */
const UNKNOWN: Vocabulary = { bytes: Infinity, letters: Infinity, isCuttable: false, isCuttableWithNames: false };

function vocabularyOf(model: LlamaModel): Vocabulary {
  const known = model.fileInfo.metadata.tokenizer?.ggml;
  if (known === undefined) return UNKNOWN;
  let [bytes, letters, isCuttable, isCuttableWithNames] = [1, 1, true, true];
  for (const [token, piece] of known.tokens.entries()) {
    const own = bytesOfPiece(piece, known.model);
    if (own === null) return UNKNOWN;
    const text = Buffer.from(own.buffer, own.byteOffset, own.byteLength).toString('latin1');
    bytes = Math.max(bytes, own.length);
    if (own.length > letters) letters = Math.max(letters, text.replaceAll(/[^A-Za-z]/g, '').length);
    if (!ACROSS.test(text)) continue;
    isCuttableWithNames = false;
    isCuttable &&= Number(known.token_type?.[token]) === CONTROL;
  }
  return { bytes, letters, isCuttable, isCuttableWithNames };
}
