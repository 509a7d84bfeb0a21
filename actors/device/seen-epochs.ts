import type { AgentHello } from '#contract/agent/agent-link.ts';

/**
 * The highest epoch of each partition that an agent has seen or was sent. It tells the session which stop commands the agent would ignore.
 */
export class SeenEpochs {
  readonly #highest: Map<number, number>;
  readonly #onHigher: (partition: number, epoch: number) => void;

  /** `onHigher` gets the agent's epoch whenever a command has a lower one. */
  constructor(reported: AgentHello['epochs'], onHigher: (partition: number, epoch: number) => void = () => {}) {
    this.#onHigher = onHigher;
    this.#highest = new Map(Object.entries(reported).map(([partition, epoch]) => [Number(partition), epoch]));
  }

  highest(partition: number): number | undefined {
    return this.#highest.get(partition);
  }

  /** Records the epoch of a command. Returns false if a higher one was seen before. */
  admit(partition: number, epoch: number): boolean {
    const highest = this.#highest.get(partition) ?? -1;
    if (epoch < highest) this.#onHigher(partition, highest);
    else this.#highest.set(partition, epoch);
    return epoch >= highest;
  }
}
