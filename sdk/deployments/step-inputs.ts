import { types } from 'node:util';

import { sharedScopesOf, variablesOf } from './closure-variables.ts';
import { classOf, hashOf } from './exact-values.ts';

/**
 * The inputs of a step are the values of the variables that its function names, and of those that the functions among them name. They tell
 * whether a recorded result still holds, however the state has reached them.
 */

/** Larger inputs count as unknown. A part is a value, or 100 bytes of one. */
const MAX_PARTS = 5_000;
const FUNCTION_PARTS = 200;
const NAME = String.raw`[\p{ID_Start}$_][\p{ID_Continue}$]*`;
/** Comments and strings. Templates and what may be a regular expression are matched so that their quotes open no string. */
const TEXT = /\/\/.*|\/\*[^]*?\*\/|'(?:\\.|[^'\\\n])*'|"(?:\\.|[^"\\\n])*"|(`(?:\\[^]|[^`\\])*`|\/(?:\\.|[^/\\\n])+\/)/g;
const TEXT_OF_TEMPLATE = /^`[^$]*|[^}{$]*`$/g;
const KEY = new RegExp(String.raw`(?<=[{,]\s*)${NAME}\s*:`, 'gu');
/** A name that is no property, with the properties and indexes that follow it. */
const PATH = new RegExp(String.raw`(?<![\p{ID_Continue}$])(?<!(?<!\.\.)\.)(?=(${NAME}(?:\??\.${NAME}|\[(?:${NAME}|\d+)\])*))`, 'gu');
const PRIVATE_FIELDS = /\[native code]|#\w|WeakMap|[pP]rivateField/;

/** The entity's own objects, and the data that a step can read from each. */
export type OwnObjects = ReadonlyMap<unknown, () => unknown>;

export interface StepInputs {
  /** A digest for each path that the function names, such as `order.total`. Undefined if the value is unknown. */
  readonly values: ReadonlyMap<string, string | undefined>;
  /** Of the function and all values. */
  readonly digest: string | undefined;
}

const isPlain = (value: unknown): value is Record<string, unknown> =>
  typeof value === 'object' && value !== null && !types.isProxy(value) && ['Object', 'Array'].includes(classOf(value));

export const sourceOf = (run: unknown): string => (typeof run === 'function' ? Function.prototype.toString.call(run) : '');

/** Whether a function's code may have a variable of its own with this name, which hides the captured one. */
function declares(code: string, name: string): boolean {
  const word = String.raw`(?<![\w$])${name.replaceAll('$', String.raw`\$`)}(?![\w$])`;
  return new RegExp(String.raw`\b(?:const|let|var|function|catch)\b[^=;]*${word}|${word}[^;=]*=>`).test(code);
}

class Reader {
  readonly #shared: ReadonlySet<string>;
  readonly #own: OwnObjects;
  readonly #seen = new Set<unknown>();
  #parts: string[] = [];
  #size = 0;

  constructor(start: Function, own: OwnObjects) {
    this.#shared = sharedScopesOf(start);
    this.#own = own;
  }

  /** The paths that a function names, with their values. @throws if those are unknown */
  *namedBy(run: Function): Generator<readonly [string, unknown]> {
    if (types.isProxy(run) || run.name.startsWith('bound ')) throw new TypeError('the receiver of a function is unknown');
    const withoutText = (_text: string, kept = ''): string => ` ${kept.startsWith('`') ? kept.replaceAll(TEXT_OF_TEMPLATE, ' ') : kept} `;
    const code = sourceOf(run).replaceAll(TEXT, withoutText).replaceAll(KEY, ' ');
    const variables = variablesOf(run, this.#shared);
    for (const path of new Set(Array.from(code.matchAll(PATH), (match) => match[1] ?? ''))) {
      const [name = '', ...keys] = path.split(/\??\.|(?=\[)/);
      // The fields of an instance are read with the instance.
      if (name === 'this' && !code.trimStart().startsWith('class')) yield [path, new WeakSet()];
      if (!variables.has(name)) continue;
      let value = variables.get(name);
      for (const given of keys) {
        const index = given.startsWith('[') ? given.slice(1, -1) : undefined;
        const key = index === undefined || /^\d/.test(index) ? (index ?? given) : !declares(code, index) && variables.get(index);
        const data = this.#dataOf(value);
        const field = isPlain(data) && (typeof key === 'string' || typeof key === 'number') && Object.getOwnPropertyDescriptor(data, key);
        if (!field || !('value' in field)) break;
        value = field.value;
      }
      yield [path, value];
    }
  }

  digestOf(value: unknown): string | undefined {
    this.#parts = [];
    this.#seen.clear();
    try {
      this.#add(value);
      return hashOf(this.#parts).slice(0, 12);
    } catch {
      return undefined;
    }
  }

  #dataOf(value: unknown): unknown {
    return this.#own.has(value) ? this.#own.get(value)?.() : value;
  }

  #addText(text: string): void {
    this.#size += 1 + text.length / 100;
    if (this.#size > MAX_PARTS) throw new RangeError('too many inputs');
    this.#parts.push(text);
  }

  /** @throws for a value whose contents are unknown */
  #add(given: unknown): void {
    if (Object(given) !== given) return this.#addText(`${typeof given} ${String(given)}`);
    if (this.#seen.has(given)) return this.#addText('seen');
    this.#seen.add(given);
    const value = this.#dataOf(given) as object;
    if (typeof value === 'function') {
      this.#size += FUNCTION_PARTS;
      this.#addText(sourceOf(value));
      for (const [, named] of this.namedBy(value)) this.#add(named);
    } else if (isPlain(value)) this.#addFields(value);
    else if (types.isMap(value) || types.isSet(value)) for (const part of value) this.#add(part);
    else if (ArrayBuffer.isView(value))
      this.#addText(Buffer.from(value.buffer, value.byteOffset, Math.min(value.byteLength, 100 * MAX_PARTS)).toString('latin1'));
    else if (types.isDate(value)) this.#add(value.getTime());
    else if (types.isRegExp(value) || types.isNativeError(value) || value instanceof URL) this.#addText(value.toString());
    else this.#addInstance(value);
    this.#addText('end');
  }

  #addFields(value: object): void {
    for (const key of Reflect.ownKeys(value)) {
      const field = Reflect.getOwnPropertyDescriptor(value, key) ?? {};
      this.#parts.push(String(key));
      this.#add(Reflect.get(field, 'get') ?? field.value);
    }
  }

  #addInstance(value: object): void {
    if (types.isProxy(value)) throw new TypeError('a proxy hides its contents');
    for (
      let type = Reflect.getPrototypeOf(value);
      type !== null && Reflect.getPrototypeOf(type) !== null;
      type = Reflect.getPrototypeOf(type)
    ) {
      if (PRIVATE_FIELDS.test(sourceOf(type.constructor))) throw new TypeError('an instance has private fields');
      this.#add(type.constructor);
    }
    this.#addFields(value);
  }
}

/** @param start the variables that it sees belong to the module, and are left out */
export function inputsOf(compute: () => unknown, start: Function, own: OwnObjects): StepInputs {
  try {
    const reader = new Reader(start, own);
    const values = new Map(Array.from(reader.namedBy(compute), ([path, value]) => [path, reader.digestOf(value)]));
    return { values, digest: [...values.values()].includes(undefined) ? undefined : hashOf(sourceOf(compute), [...values]) };
  } catch {
    return { values: new Map(), digest: undefined };
  }
}
