import type { Token } from 'node-llama-cpp';

/** The shortest match, which is the length of the index's keys. */
const MIN_MATCH = 2;
/** A new match is compared up to this length, and only at so many of the latest places, which bounds the time per token. */
const MAX_COMPARED = 32;
const MAX_PLACES = 64;

/** Predicts the next tokens of a text from what followed its last tokens earlier. Saxena 2023, "Prompt Lookup Decoding". */
export class PromptLookup {
  readonly #tokens: Token[] = [];
  /** By the hash of two tokens: the latest position that follows them. */
  readonly #latest = new Map<number, number>();
  /** By position: the previous position that follows two tokens of the same hash, or 0. */
  readonly #earlier: number[] = [];
  /** The position of the predicted token. */
  #source = 0;
  #matched = 0;

  constructor(tokens: readonly Token[]) {
    for (const token of tokens) this.#append(token);
    this.#search();
  }

  /** The number of last tokens that occurred before, or 0 if there is no prediction. */
  get matched(): number {
    return this.#matched;
  }

  /** The tokens that followed the match. A match that reaches the end of the text repeats itself. */
  predict(count: number): Token[] {
    const period = this.#tokens.length - this.#source;
    return Array.from({ length: this.#matched === 0 ? 0 : count }, (_, n) => this.#tokens[this.#source + (n % period)] as Token);
  }

  push(token: Token): void {
    const wasRight = this.#matched > 0 && this.#tokens[this.#source] === token;
    this.#append(token);
    if (!wasRight) return this.#search();
    this.#source += 1;
    this.#matched += 1;
  }

  /** The end of the text is indexed only now, so that a search never finds the end itself. */
  #append(token: Token): void {
    const key = this.#lastKey();
    this.#earlier.push(this.#latest.get(key) ?? 0);
    this.#latest.set(key, this.#tokens.length);
    this.#tokens.push(token);
  }

  /** Finds the longest match, and among equal ones the latest. */
  #search(): void {
    const tokens = this.#tokens;
    this.#matched = 0;
    let at = this.#latest.get(this.#lastKey()) ?? 0;
    for (let places = 0; at > 0 && places < MAX_PLACES; places++, at = this.#earlier[at] ?? 0) {
      let length = 0;
      while (length < Math.min(at, MAX_COMPARED) && tokens[at - 1 - length] === tokens.at(-1 - length)) length += 1;
      if (length >= MIN_MATCH && length > this.#matched) {
        this.#source = at;
        this.#matched = length;
      }
    }
  }

  /** The key has 30 bits, which V8 stores without an allocation. */
  #lastKey(): number {
    return (Math.imul(this.#tokens.at(-2) ?? 0, 0x9e37_79b1) + (this.#tokens.at(-1) ?? 0)) & 0x3fff_ffff;
  }
}
