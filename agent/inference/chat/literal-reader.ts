import { findEnd } from './raw-string.ts';

/** Converts a tool's arguments to JSON as they arrive. The joined output does not depend on how the input was split. */
export interface ArgumentReader {
  /** `rest` is the input that follows the arguments, and undefined until they have ended. */
  push(text: string): { readonly json: string; readonly rest?: string };
}

const PYTHON_WORDS: ReadonlyMap<string, string> = new Map([
  ['True', 'true'],
  ['False', 'false'],
  ['None', 'null'],
]);

/** Text as the inside of a JSON string. */
export function escaped(text: string): string {
  return JSON.stringify(text).slice(1, -1);
}

/** Reads one value. JSON passes unchanged; Python's literals, bare keys and raw strings are converted. */
export class LiteralReader implements ArgumentReader {
  readonly #rawQuote: string | undefined;
  readonly #rawEnds: readonly string[];
  /** The brackets that are open. */
  readonly #open: string[] = [];
  #buffered = '';
  #json = '';
  /** The mark that ends the current string. */
  #quote: string | undefined;
  #expectsKey = false;
  #isDone = false;

  /** @param rawEnds the texts that end a raw string; default: its quote */
  constructor(rawQuote?: string, rawEnds?: readonly string[]) {
    this.#rawQuote = rawQuote;
    this.#rawEnds = rawEnds ?? (rawQuote === undefined ? [] : [rawQuote]);
  }

  push(text: string): { json: string; rest?: string } {
    this.#buffered += text;
    this.#json = '';
    while (!this.#isDone && this.#buffered !== '' && (this.#quote === undefined ? this.#readStructure() : this.#readString(this.#quote)));
    return this.#isDone ? { json: this.#json, rest: this.#buffered } : { json: this.#json };
  }

  #take(length: number, json: string): true {
    this.#buffered = this.#buffered.slice(length);
    this.#json += json;
    return true;
  }

  #endValue(length: number, json: string): true {
    this.#isDone = this.#open.length === 0;
    return this.#take(length, json);
  }

  /** Returns false when it needs more input. */
  #readStructure(): boolean {
    const buffered = this.#buffered;
    const char = buffered.charAt(0);
    const quote = [this.#rawQuote, '"', "'"].find((mark) => mark !== undefined && buffered.startsWith(mark));
    if (quote !== undefined) {
      this.#quote = quote;
      return this.#take(quote.length, '"');
    }
    if (this.#rawQuote?.startsWith(buffered) === true) return false;
    if (/\s/.test(char)) return this.#take(1, this.#open.length === 0 ? '' : char);
    if ('{[]},:'.includes(char)) {
      if (char === '{' || char === '[') this.#open.push(char);
      if (char === '}' || char === ']') this.#open.pop();
      this.#expectsKey = (char === '{' || char === ',') && this.#open.at(-1) === '{';
      return this.#endValue(1, char);
    }
    const end = this.#expectsKey ? buffered.indexOf(':') : buffered.slice(1).search(/[^\w.+-]/) + 1;
    if (end <= 0) return false;
    const word = buffered.slice(0, end);
    return this.#endValue(end, this.#expectsKey ? JSON.stringify(word.trim()) : (PYTHON_WORDS.get(word) ?? word));
  }

  #readString(quote: string): boolean {
    const buffered = this.#buffered;
    const raw = quote === this.#rawQuote ? findEnd(buffered, quote, this.#rawEnds) : undefined;
    if (raw === undefined ? buffered.startsWith(quote) : raw.isEnd && raw.at === 0) {
      this.#quote = undefined;
      return this.#endValue(quote.length, '"');
    }
    if (raw !== undefined) return raw.at > 0 && this.#take(raw.at, escaped(buffered.slice(0, raw.at)));
    if (buffered.startsWith('\\')) return buffered.length > 1 && this.#take(2, buffered[1] === "'" ? "'" : buffered.slice(0, 2));
    const stop = buffered.search(quote === '"' ? /["\\]/ : /['\\]/);
    const text = stop < 0 ? buffered : buffered.slice(0, stop);
    return this.#take(text.length, escaped(text));
  }
}
