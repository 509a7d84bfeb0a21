/** Listeners for one kind of event. A listener that throws does not prevent the others from being called. */
export class Signal<Arguments extends readonly unknown[]> {
  readonly #onError: (error: unknown) => void;
  #listeners: readonly ((...args: Arguments) => void)[] = [];

  constructor(onError: (error: unknown) => void) {
    this.#onError = onError;
  }

  listen(listener: (...args: Arguments) => void): void {
    // `push` would reserve space for 17 listeners, and there is usually one.
    this.#listeners = this.#listeners.concat(listener);
  }

  emit(...args: Arguments): void {
    for (const listener of this.#listeners) {
      try {
        listener(...args);
      } catch (error) {
        this.#onError(error);
      }
    }
  }
}
