/** More than this is something that somebody made to be slow. */
export class TooComplex extends Error {}

/**
 * What may still be done for one request: nobody else is served meanwhile, and a few hundred bytes can stand for more than there is memory. Whatever
 * takes longer the more a client sends is spent here, before it is done.
 */
export class Effort {
  #left: number;

  /** @param steps one for each schema that is written, and parts of one for what takes less */
  constructor(steps = 20_000) {
    this.#left = steps;
  }

  /** Less than nothing once it was exceeded. */
  get left(): number {
    return this.#left;
  }

  /** @throws TooComplex when there is no more */
  spend(steps: number): void {
    this.#left -= steps;
    if (this.#left < 0) throw new TooComplex();
  }
}
