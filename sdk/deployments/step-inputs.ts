import { types } from 'node:util';

import { variablesOf } from './closure-variables.ts';
import { classOf, digestOf } from './exact-values.ts';

/**
 * Other turns may change the state before a turn is retried. A recorded step still holds if its inputs are the same: the values of the
 * variables that its function names, and of those that the functions among them name. So it does not matter how the state has reached them.
 */

/** Larger inputs count as unknown. A part is a value, or 100 bytes of one. */
const MAX_PARTS = 10_000;
const FUNCTION_PARTS = 200;
/** A name that is no property, with the properties that follow it. Words in strings and comments only add inputs. */
const PATH = /(?<![\p{ID_Continue}$])(?<!(?<!\.\.)\.)[\p{ID_Start}$_][\p{ID_Continue}$]*(?:\??\.[\p{ID_Start}$_][\p{ID_Continue}$]*)*/gu;

/** The entity's own objects, and the data that a step can read from each. */
export type OwnObjects = ReadonlyMap<unknown, () => unknown>;

const isPlain = (value: unknown): value is Record<string, unknown> =>
  typeof value === 'object' && value !== null && !types.isProxy(value) && ['Object', 'Array'].includes(classOf(value));

class Inputs {
  readonly parts: unknown[] = [];
  readonly #shared: ReadonlyMap<string, unknown>;
  readonly #own: OwnObjects;
  readonly #seen = new Set<unknown>();
  #size = 0;

  constructor(shared: ReadonlyMap<string, unknown>, own: OwnObjects) {
    this.#shared = shared;
    this.#own = own;
  }

  /** @throws for a value whose contents are unknown */
  add(given: unknown): void {
    const value = this.#dataOf(given);
    const length = typeof value === 'string' ? value.length : ArrayBuffer.isView(value) ? value.byteLength : 0;
    this.#size += typeof value === 'function' ? FUNCTION_PARTS : 1 + length / 100;
    if (this.#size > MAX_PARTS) throw new RangeError('too many inputs');
    if (Object(value) !== value || ArrayBuffer.isView(value) || types.isDate(value) || types.isRegExp(value)) this.parts.push(value);
    else if (this.#seen.has(value)) this.parts.push('seen');
    else {
      this.#seen.add(value);
      if (typeof value === 'function') this.#addFunction(value);
      else for (const part of this.#contentsOf(value)) this.add(part);
      this.parts.push('end');
    }
  }

  #dataOf(value: unknown): unknown {
    return this.#own.has(value) ? this.#own.get(value)?.() : value;
  }

  #contentsOf(value: unknown): Iterable<unknown> {
    if (types.isMap(value) || types.isSet(value)) return value;
    if (value instanceof URL) return [value.href];
    if (types.isNativeError(value)) return [value.message];
    if (!isPlain(value)) throw new TypeError('an instance may have private fields');
    return Object.entries(Object.getOwnPropertyDescriptors(value)).flatMap(([key, field]) => [
      key,
      Reflect.get(field, 'get') ?? field.value,
    ]);
  }

  #addFunction(run: Function): void {
    const paths = new Set(Function.prototype.toString.call(run).match(PATH));
    const variables = variablesOf(run);
    for (const path of paths) {
      const [name = '', ...keys] = path.split(/\??\./);
      if (name === 'this' || run.name.startsWith('bound ')) throw new TypeError('the receiver of a function is unknown');
      let value = variables.get(name);
      if (!variables.has(name) || (this.#shared.has(name) && Object.is(this.#shared.get(name), value))) continue;
      for (const key of keys) {
        const data = this.#dataOf(value);
        const field = isPlain(data) ? Object.getOwnPropertyDescriptor(data, key) : undefined;
        if (field === undefined || !('value' in field)) break;
        value = field.value;
      }
      this.parts.push(path);
      this.add(value);
    }
  }
}

/**
 * A digest of what a step can read of its entity and turn, or undefined if that is unknown.
 *
 * @param start the variables that it sees belong to the module, and are left out
 */
export function inputsOf(compute: () => unknown, start: Function, own: OwnObjects): string | undefined {
  try {
    const inputs = new Inputs(variablesOf(start), own);
    inputs.add(compute);
    return digestOf(inputs.parts, 'kept');
  } catch {
    return undefined;
  }
}
