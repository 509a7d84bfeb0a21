import type { Token } from 'node-llama-cpp';

import { commonLength, type Copying, type Sequence } from './sequence.ts';

/** A reader does not wait for this few tokens beyond those that it can copy at once. */
const NEGLIGIBLE_TOKENS = 16;

export interface ReaderOptions {
  readonly sequence: Pick<Sequence, 'length'>;
  readonly copying: Copying;
  readonly prompt: readonly Token[];
  readonly tenant: string | undefined;
  /** The generation has low priority. */
  readonly canWait: boolean;
  readonly cancelled: AbortSignal;
}

interface Relation {
  /** The length of the common prefix. */
  readonly common: number;
  /** Whether the other reader computes that prefix. */
  readonly leads: boolean;
}

/**
 * The progress of a generation through its prompt, by which simultaneous generations compute a common prefix once.
 *
 *   reading ──finish()──► finished ──leave()──► gone
 *      └───────────────────leave()───────────────┘
 *
 * Readers are related if they have one tenant and a long common prefix. Of two related readers, one with normal priority leads one with low
 * priority, and otherwise the earlier leads. That order is total, so no readers wait for each other. A follower waits until its leaders
 * have read the prefix or have stopped reading, and copies the sequence that has the most of it. If a leader stops early, its first
 * follower therefore reads on for the others. A finished reader can be copied until its sequence gets another prompt.
 */
export class PromptReader {
  readonly #options: ReaderOptions;
  /** The prompt without its last token, which each generation computes for its logits. */
  readonly #prefix: readonly Token[];
  readonly #related = new Map<PromptReader, Relation>();
  /** The published length. It is 0 at first, while the sequence may still have the tokens of another tenant. */
  #length = 0;
  #isReading = true;
  #mustReplan = false;
  #wake = (): void => {};

  constructor(options: ReaderOptions, earlier: Iterable<PromptReader>) {
    const { prompt, tenant, canWait, copying, cancelled } = options;
    this.#options = options;
    this.#prefix = prompt.slice(0, -1);
    for (const other of earlier) {
      if (other.#options.tenant !== tenant) continue;
      const common = commonLength(other.#prefix, this.#prefix);
      if (common < copying.minTokens) continue;
      const leads = canWait || !other.#options.canWait;
      this.#related.set(other, { common, leads });
      other.#related.set(this, { common, leads: !leads });
    }
    cancelled.addEventListener('abort', () => this.#wake());
  }

  /** Whether a related reader has begun since `catchUp`. It may lead this one, or need a checkpoint. */
  get mustReplan(): boolean {
    return this.#mustReplan;
  }

  /** The lengths at which related prompts differ from this one. */
  get branches(): number[] {
    return [...this.#related.values()].map(({ common }) => common);
  }

  /** Called once, when the sequence holds only a prefix of the prompt. */
  begin(): void {
    for (const [other, { common }] of this.#related) other.#mustReplan ||= other.#length < common;
  }

  /** Lets others copy the sequence up to its present length. */
  publish(): void {
    this.#length = this.#options.sequence.length;
    for (const other of this.#related.keys()) other.#wake();
  }

  /** Waits for the leaders, and copies a longer prefix if there is one. Returns the number of tokens that the copy has gained. */
  async catchUp(): Promise<number> {
    const { sequence, copying, cancelled } = this.#options;
    this.publish();
    while (!cancelled.aborted && this.#hasLeader()) await new Promise<void>((resolve) => void (this.#wake = resolve));
    this.#mustReplan = false;
    const before = sequence.length;
    const { source, length } = this.#longestCopy();
    if (cancelled.aborted || length < before + copying.minTokens) return 0;
    return Math.max(0, (await copying.copyFrom(source, this.#prefix)) - before);
  }

  /** Called when the prompt is read or the generation has ended. Further calls have no effect. */
  finish(): void {
    if (!this.#isReading) return;
    this.#isReading = false;
    this.publish();
  }

  /** Called before the sequence gets another prompt or is discarded. */
  leave(): void {
    for (const other of this.#related.keys()) {
      other.#related.delete(this);
      other.#wake();
    }
  }

  #hasLeader(): boolean {
    const { sequence, copying } = this.#options;
    const least = Math.max(sequence.length + copying.minTokens, this.#longestCopy().length + NEGLIGIBLE_TOKENS);
    return [...this.#related].some(([other, { common, leads }]) => leads && other.#isReading && other.#length < common && common >= least);
  }

  #longestCopy(): { readonly source: Copying; readonly length: number } {
    let best = { source: this.#options.copying, length: 0 };
    for (const [other, { common }] of this.#related) {
      const source = other.#options.copying;
      const length = source.reachable(Math.min(common, other.#length));
      if (length > best.length) best = { source, length };
    }
    return best;
  }
}
