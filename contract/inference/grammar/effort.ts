/** Building a grammar has exceeded its work budget. Only an input that was designed to be slow does that. */
export class TooComplex extends Error {}

/**
 * The work budget of one request. The event loop serves no other request meanwhile, and a few hundred bytes can expand beyond the available
 * memory. Every step whose cost grows with the input is charged here before it runs.
 */
export class Effort {
  #left: number;

  /** @param steps the budget; translating one schema costs one step, and cheaper work a fraction */
  constructor(steps = 20_000) {
    this.#left = steps;
  }

  /** Negative once the budget was exceeded. */
  get left(): number {
    return this.#left;
  }

  /** @throws TooComplex when the budget is exceeded */
  spend(steps: number): void {
    this.#left -= steps;
    if (this.#left < 0) throw new TooComplex();
  }
}
