import type { Token } from 'node-llama-cpp';

import type { ModelText } from '../loaded-model.ts';
import type { GrammarState } from '../sequence.ts';

/** Bounds the time of one look ahead. The rest of a longer text is found when the completion has come closer. */
const MAX_LOOKAHEAD_BYTES = 128;
/** The pieces that may be one byte long. */
const SHORT_PIECE = /^(.|<0x..>)$/s;

type Vocabulary = Pick<ModelText, 'model' | 'bytesOf'>;

const byteTokens = new WeakMap<Vocabulary, ReadonlyMap<number, Token>>();

/** A token for each byte that has one. */
function byteTokensOf(vocabulary: Vocabulary): ReadonlyMap<number, Token> {
  const known = byteTokens.get(vocabulary);
  if (known !== undefined) return known;
  const found = new Map<number, Token>();
  for (const [token, piece] of (vocabulary.model.fileInfo.metadata.tokenizer?.ggml?.tokens ?? []).entries()) {
    const [byte, more] = SHORT_PIECE.test(piece) ? vocabulary.bytesOf(token as Token) : [];
    if (byte !== undefined && more === undefined) found.set(byte, token as Token);
  }
  byteTokens.set(vocabulary, found);
  return found;
}

/**
 * Finds the text that a grammar forces next. A second state of the grammar runs ahead of the completion for as long as it allows only one
 * byte. It never has to go back, because the completion has to produce the same bytes, whatever tokens it chooses for them.
 */
export class ForcedText {
  readonly #vocabulary: Vocabulary;
  /** The second grammar state. Undefined once the completion has taken another path, which rules for whole tokens permit. */
  #lookahead: GrammarState | undefined;
  /** The bytes by which `#lookahead` is ahead of the completion. */
  readonly #ahead: number[] = [];
  /** `#lookahead` has reached a choice between bytes, or the end of the grammar. */
  #isAtChoice = false;

  constructor(vocabulary: Vocabulary, grammar: GrammarState) {
    this.#vocabulary = vocabulary;
    this.#lookahead = grammar.fresh();
  }

  /** The forced text as the tokenizer would write it. The model may choose other tokens. */
  predict(): Token[] {
    while (!this.#isAtChoice && this.#ahead.length < MAX_LOOKAHEAD_BYTES) this.#isAtChoice = !this.#advance();
    if (this.#lookahead === undefined || this.#ahead.length === 0) return [];
    const { model } = this.#vocabulary;
    const text = Buffer.from(this.#ahead).toString();
    // SentencePiece puts a space before a text, which the library removes only if it does not look for control tokens.
    return model.fileInfo.metadata.tokenizer?.ggml?.model === 'gpt2'
      ? model.tokenize(text, true)
      : model.tokenize(text, false, 'trimLeadingSpace');
  }

  push(token: Token): void {
    if (this.#ahead.length === 0) return this.#accept(token);
    for (const byte of this.#vocabulary.bytesOf(token)) {
      const expected = this.#ahead.shift();
      if (expected === undefined) this.#accept(byteTokensOf(this.#vocabulary).get(byte));
      else if (expected !== byte) this.#lookahead = undefined;
    }
  }

  #accept(token: Token | undefined): void {
    this.#isAtChoice = false;
    if (token !== undefined && this.#lookahead?.allows(token) === true) this.#lookahead.accept(token);
    else this.#lookahead = undefined;
  }

  /** Advances `#lookahead` by one byte, if the grammar allows only that byte. */
  #advance(): boolean {
    let only: [byte: number, token: Token] | undefined;
    for (const candidate of byteTokensOf(this.#vocabulary)) {
      if (this.#lookahead?.allows(candidate[1]) !== true) continue;
      if (only !== undefined) return false;
      only = candidate;
    }
    if (only === undefined) return false;
    this.#ahead.push(only[0]);
    this.#accept(only[1]);
    return true;
  }
}
