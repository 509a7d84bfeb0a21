import { encodeExactly, fromClone } from './exact-values.ts';

/** @throws like `contentsOf` */
export const encodeState = (state: unknown): Uint8Array => encodeExactly(state, 'state');

/** The value of `entity.state`. The reads of a turn share one copy, so that a handler can change it and then save it. */
export class SavedState {
  #bytes: Uint8Array | null;
  #copy: { readonly value: unknown } | null = null;

  constructor(bytes: Uint8Array | null) {
    this.#bytes = bytes;
  }

  get value(): unknown {
    return (this.#copy ??= { value: this.#bytes === null ? undefined : fromClone(this.#bytes) }).value;
  }

  saved(bytes: Uint8Array | null, value: unknown): void {
    this.#bytes = bytes;
    if (!Object.is(this.#copy?.value, value)) this.#copy = null;
  }

  /** Drops the changes that were not saved, as a restart would. */
  endTurn(): void {
    this.#copy = null;
  }
}
