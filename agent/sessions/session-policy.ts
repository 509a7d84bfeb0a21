import type { UserInput } from './user-input.ts';

/** What the driver of a session and the grid tell each other. Placement's part of the policy is actors/placement/sharing/sessions.ts. */
export class SessionPolicy {
  /** Placement ends a loan a moment after the agent, so from then on only placement counts the cores towards the machine's limit. */
  hasLent = false;
  readonly #input: UserInput;
  readonly #report: () => void;
  #lendsAtInput: number | undefined;
  #timeLimit: number | undefined;

  /** @param report tells the grid if `lends` has changed */
  constructor(input: UserInput, report: () => void) {
    this.#input = input;
    this.#report = report;
  }

  /** Input ends a loan at once, whereas computing shows only at the driver's next check. */
  get lends(): boolean {
    return this.#input.count === this.#lendsAtInput;
  }

  setTimeLimit(seconds: number): void {
    this.#timeLimit = seconds;
  }

  /** These become part of `PreparedSession`. */
  readonly hooks = {
    changedTimeLimit: (): number | undefined => this.#timeLimit,
    lendCores: (lends: boolean): void => {
      this.#lendsAtInput = lends ? this.#input.count : undefined;
      this.hasLent ||= lends;
      this.#report();
    },
  };
}
