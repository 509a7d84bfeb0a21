import { isDeepStrictEqual } from 'node:util';

import { contentsOf, fromClone, toClone } from './exact-values.ts';

/** @throws like `contentsOf` */
export const encodeState = (state: unknown): Uint8Array => toClone(state, contentsOf(state, 'state'));

/** The value of `entity.state`. Reads share one copy, so that a handler can change it and then save it. */
export class SavedState {
  #bytes: Uint8Array | null;
  #copy: { readonly value: unknown } | null = null;
  #mayHaveChanged = false;

  constructor(bytes: Uint8Array | null) {
    this.#bytes = bytes;
  }

  get value(): unknown {
    this.#mayHaveChanged = true;
    return (this.#copy ??= { value: this.#decode() }).value;
  }

  saved(bytes: Uint8Array | null, value: unknown): void {
    this.#bytes = bytes;
    if (Object.is(this.#copy?.value, value)) return;
    this.#copy = null;
    this.#mayHaveChanged = false;
  }

  /** Drops the changes that were not saved, as a restart would. */
  endTurn(): void {
    if (this.#mayHaveChanged && !isDeepStrictEqual(this.#copy?.value, this.#decode())) this.#copy = null;
    this.#mayHaveChanged = false;
  }

  #decode(): unknown {
    return this.#bytes === null ? undefined : fromClone(this.#bytes);
  }
}
