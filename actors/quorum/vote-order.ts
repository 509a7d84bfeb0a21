/**
 * Serialises the votes on each shard: while one is being committed, later ones wait, so that no decision rests on an uncommitted vote.
 * Votes that are unblocked are taken together.
 */
export class VoteOrder<Vote> {
  readonly #waiting = new Map<number, Vote[]>();
  #ready: Vote[] = [];

  /** A vote on the shard is being written. */
  hold(index: number): void {
    if (!this.#waiting.has(index)) this.#waiting.set(index, []);
  }

  isHeld(index: number): boolean {
    return this.#waiting.has(index);
  }

  /** Queues the vote if its shard has a pending commit. Returns false otherwise. */
  wait(index: number, vote: Vote): boolean {
    const queue = this.#waiting.get(index);
    queue?.push(vote);
    return queue !== undefined;
  }

  /** The shard's pending commit has finished. */
  release(index: number): void {
    for (const vote of this.#waiting.get(index) ?? []) this.#ready.push(vote);
    this.#waiting.delete(index);
  }

  /** Returns the unblocked votes. The first that counts on a shard makes the others on it wait again. */
  takeReady(): readonly Vote[] {
    const ready = this.#ready;
    this.#ready = [];
    return ready;
  }
}
