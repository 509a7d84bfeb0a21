import { type ControlSplitter, controlSplitter } from './control-splitter.ts';

/**
 * BERT's tokenizer, with the results of Hugging Face's `tokenizers`. llama.cpp's own keeps only the first code point of a decomposed
 * character, which loses most of a Hangul syllable; removes spacing marks such as Indic vowel signs; and splits words of any length.
 */

export interface WordPieceVocabulary {
  /** As in a GGUF file: a piece that starts a word has the prefix U+2581, and one that continues a word has none. */
  readonly pieces: readonly string[];
  /** The tokens that a text may name, such as `[SEP]`. */
  readonly controls: ReadonlyMap<string, number>;
  readonly unknown: number;
  readonly lowercase: boolean;
  readonly stripAccents: boolean;
}

const WORD_START = '\u2581';
/** A word with more code points is unknown. */
const MAX_WORD = 100;
const REMOVED = /(?![\t\n\r])[\p{Cc}\p{Cf}\p{Co}\ufffd]/gu;
const ACCENTS = /\p{Mn}/gu;
/** Normalization sorts adjacent marks, in quadratic time. */
const SHORT_RUNS = /\P{ASCII}{1,128}/gu;
const IDEOGRAPHS = String.raw`\u3400-\u4dbf\u4e00-\u9fff\uf900-\ufaff\u{20000}-\u{2a6df}\u{2a700}-\u{2b81f}\u{2b920}-\u{2ceaf}\u{2f800}-\u{2fa1f}`;
/** Each of these characters is a word: punctuation, ASCII symbols and ideographs. */
const ALONE = `\\p{P}$+<=>^\`|~${IDEOGRAPHS}`;
const WORDS = new RegExp(`[${ALONE}]|[^${ALONE}\\p{White_Space}]+`, 'gu');

export class WordPiece {
  readonly #vocabulary: WordPieceVocabulary;
  readonly #starts = new Map<string, number>();
  readonly #continuations = new Map<string, number>();
  readonly #controls: ControlSplitter;
  readonly #longest: number;

  constructor(vocabulary: WordPieceVocabulary) {
    this.#vocabulary = vocabulary;
    for (const [token, piece] of vocabulary.pieces.entries()) {
      if (piece.startsWith(WORD_START) && piece !== WORD_START) this.#starts.set(piece.slice(1), token);
      else this.#continuations.set(piece, token);
    }
    this.#longest = vocabulary.pieces.reduce((max, piece) => Math.max(max, piece.length), 1);
    this.#controls = controlSplitter(vocabulary.controls);
  }

  /** @param special reads the names of control tokens as those tokens */
  tokenize(text: string, special: boolean): number[] {
    const tokens: number[] = [];
    for (const part of special ? this.#controls(text) : [text]) {
      if (typeof part === 'number') tokens.push(part);
      else for (const word of this.#normalized(part).match(WORDS) ?? []) tokens.push(...(this.#split(word) ?? [this.#vocabulary.unknown]));
    }
    return tokens;
  }

  #normalized(text: string): string {
    const { lowercase, stripAccents } = this.#vocabulary;
    const clean = text.toWellFormed().replace(REMOVED, '');
    const plain = stripAccents ? clean.replace(SHORT_RUNS, (run) => run.normalize('NFD')).replace(ACCENTS, '') : clean;
    // The reference lowercases each character alone, so a sigma at the end of a word does not get its final form.
    return lowercase ? plain.replaceAll('Σ', 'σ').toLowerCase() : plain;
  }

  /** Takes the longest known piece again and again. Null if some part of the word has none. */
  #split(word: string): number[] | null {
    if (word.length > 2 * MAX_WORD || (word.length > MAX_WORD && Array.from(word).length > MAX_WORD)) return null;
    const tokens: number[] = [];
    for (let start = 0, end = Math.min(word.length, this.#longest); start < word.length;) {
      const token = (start === 0 ? this.#starts : this.#continuations).get(word.slice(start, end));
      if (token !== undefined) {
        tokens.push(token);
        start = end;
        end = Math.min(word.length, end + this.#longest);
      } else if (--end === start) return null;
    }
    return tokens;
  }
}
