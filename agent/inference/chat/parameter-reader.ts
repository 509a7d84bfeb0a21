import { parameterTags, regExpOf } from './call-patterns.ts';
import { type ArgumentReader, escaped, LiteralReader } from './literal-reader.ts';
import { findEnd } from './raw-string.ts';

export type JsonType = 'string' | 'number' | 'boolean' | 'null' | 'object' | 'array';

/** The types that a tool's schema allows at a path of keys and indexes. They decide whether the raw value `17` is a string or a number. */
export type TypesOf = (...path: string[]) => ReadonlySet<JsonType>;

export function typeOf(value: unknown): JsonType {
  if (value === null) return 'null';
  return Array.isArray(value) ? 'array' : (typeof value as JsonType);
}

/** Reads arguments that are written one parameter after another, and joins them to a JSON object. */
export class ParameterReader implements ArgumentReader {
  readonly #head: RegExp;
  readonly #end: string;
  readonly #valueReader: (key: string) => ArgumentReader;
  #value: ArgumentReader | undefined;
  #buffered = '';
  #count = 0;

  /** @param head captures a parameter's key, and ends where its value begins @param end the mark after the last parameter */
  private constructor(head: RegExp, end: string, valueReader: (key: string) => ArgumentReader) {
    this.#head = head;
    this.#end = end;
    this.#valueReader = valueReader;
  }

  /** @param ends the texts that end a raw value */
  static forTags(pattern: string, end: string, typesOf: TypesOf, ends: readonly string[]): ParameterReader {
    const { head, before, after, close } = parameterTags(pattern);
    const expression = new RegExp(String.raw`^\s*${regExpOf(head, '.+?')}`);
    return new ParameterReader(expression, end, (key) => taggedValueReader({ before, after, close, ends }, typesOf(key)));
  }

  static forPython(): ParameterReader {
    return new ParameterReader(/^[\s,]*([^=)]+)=/, ')', () => new LiteralReader());
  }

  push(text: string): { json: string; rest?: string } {
    let json = '';
    this.#buffered += text;
    for (;;) {
      if (this.#value !== undefined) {
        const read = this.#value.push(this.#buffered);
        json += read.json;
        this.#buffered = read.rest ?? '';
        if (read.rest === undefined) return { json };
        this.#value = undefined;
      }
      if (this.#buffered.trimStart().startsWith(this.#end)) return { json: json + (this.#count === 0 ? '{}' : '}'), rest: this.#buffered };
      const [head, key = ''] = this.#head.exec(this.#buffered) ?? [];
      if (head === undefined) return { json };
      json += `${this.#count++ === 0 ? '{' : ', '}${JSON.stringify(key)}: `;
      this.#buffered = this.#buffered.slice(head.length);
      this.#value = this.#valueReader(key);
    }
  }
}

interface RawDelimiters {
  readonly before: string;
  readonly after: string;
  readonly close: string;
  readonly ends: readonly string[];
}

/** Streams an array or an object where the schema allows no string. The grammar then holds the value to JSON. */
function taggedValueReader(delimiters: RawDelimiters, types: ReadonlySet<JsonType>): ArgumentReader {
  if (types.has('string') || !(types.has('array') || types.has('object'))) return rawValueReader(delimiters, types);
  let reader: ArgumentReader | undefined;
  let buffered = '';
  return {
    push(text) {
      if (reader !== undefined) return reader.push(text);
      buffered += text;
      const first = buffered.trimStart().charAt(0);
      if (first === '') return { json: '' };
      reader = '[{'.includes(first) ? containerReader(delimiters.close) : rawValueReader(delimiters, types);
      return reader.push(buffered);
    },
  };
}

function containerReader(close: string): ArgumentReader {
  const literal = new LiteralReader();
  /** What follows the value; undefined until the value has ended. */
  let tail: string | undefined;
  return {
    push(text) {
      const { json, rest } = tail === undefined ? literal.push(text) : { json: '', rest: tail + text };
      tail = rest;
      const at = rest?.indexOf(close) ?? -1;
      return rest === undefined || at < 0 ? { json } : { json, rest: rest.slice(at + close.length) };
    },
  };
}

/** Reads an unquoted argument. A value that can only be a string is streamed. Any other is converted when it is complete. */
function rawValueReader({ before, after, close, ends }: RawDelimiters, types: ReadonlySet<JsonType>): ArgumentReader {
  const isStreamed = types.size === 1 && types.has('string');
  const parts: string[] = [];
  let buffered = '';
  let isStarted = false;
  return {
    push(text) {
      buffered += text;
      if (!isStarted && buffered.length < Math.max(1, before.length)) return { json: '' };
      const start = isStreamed && !isStarted ? '"' : '';
      if (!isStarted && buffered.startsWith(before)) buffered = buffered.slice(before.length);
      isStarted = true;
      const { at, isEnd } = findEnd(buffered, close, ends);
      const raw = buffered.slice(0, at);
      const value = isEnd && after !== '' && raw.endsWith(after) ? raw.slice(0, -after.length) : raw;
      buffered = buffered.slice(raw.length);
      if (!isStreamed) parts.push(value);
      if (!isEnd) return { json: isStreamed ? start + escaped(value) : '' };
      return { json: isStreamed ? `${start}${escaped(value)}"` : typed(parts.join(''), types), rest: buffered.slice(close.length) };
    },
  };
}

/** A raw value as JSON. */
export function typed(raw: string, types: ReadonlySet<JsonType>): string {
  const { json, rest } = new LiteralReader().push(`${raw} `);
  if (rest?.trim() !== '') return JSON.stringify(raw);
  try {
    const type = typeOf(JSON.parse(json));
    return type !== 'string' && (types.has(type) || !types.has('string')) ? json : JSON.stringify(raw);
  } catch {
    return JSON.stringify(raw);
  }
}
