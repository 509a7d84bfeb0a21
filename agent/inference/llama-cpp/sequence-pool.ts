import type { LlamaContext, LlamaContextSequence, Token } from 'node-llama-cpp';

/** A shorter common beginning is not worth giving up a warm sequence for: nearly every prompt shares its first few tokens. */
const WORTH_TOKENS = 16;
/** To read so many tokens again takes about as long as a few dozen steps take longer when their rows are not computed together. */
const CHEAP_TOKENS = 128;

interface Slot {
  sequence: LlamaContextSequence;
  /** The greater, the later it was used. */
  used: number;
}

/** An idle sequence that begins like a prompt. */
interface Match {
  readonly index: number;
  /** Next to nothing of what it holds would be lost. */
  readonly continues: boolean;
}

/** A sequence that holds the beginning of the prompt already. */
export interface Acquired {
  readonly sequence: LlamaContextSequence;
  /** Tokens of the prompt that are computed already; never all of them, as the last one's result is wanted. */
  readonly cached: number;
}

/**
 * The sequences of one context. A finished one keeps what it computed, so that the next prompt that begins alike, as every turn
 * of a chat does, computes only the rest. A prompt that continues one goes on with it; another takes an empty sequence, else the one
 * with the longest common beginning, else the one that was used longest ago. To another tenant a sequence holds nothing.
 *
 * llama.cpp computes the rows of streams together only where the ids of their sequences follow one another, and each gap is one more way through
 * all weights. So before the one that was used longest ago goes a neighbour of a running one, where little is lost with it.
 */
export class SequencePool {
  readonly #context: LlamaContext;
  readonly #idle: Slot[] = [];
  /** Whose prompt each of them holds. */
  readonly #tenants = new WeakMap<LlamaContextSequence, string | undefined>();
  /** The engine does not tell them. It gives out those that were given back, in that order, and then the next one from 0 on. */
  readonly #ids = new Map<LlamaContextSequence, number>();
  readonly #freedIds: number[] = [];
  readonly #sequences: number;
  #clock = 0;

  constructor(context: LlamaContext, sequences: number) {
    this.#context = context;
    this.#sequences = sequences;
  }

  /** @param fresh nothing of an earlier prompt is used: the arithmetic of what is kept depends on how it was batched */
  async acquire(prompt: readonly Token[], tenant: string | undefined, fresh: boolean): Promise<Acquired> {
    const { sequence } = this.#choose(fresh ? undefined : this.#bestMatch(prompt, tenant));
    const isForeign = sequence.nextTokenIndex > 0 && this.#tenants.get(sequence) !== tenant;
    this.#tenants.set(sequence, tenant);
    try {
      if (fresh || isForeign) await sequence.clearHistory();
      else {
        const keep = Math.min(commonLength(sequence.contextTokens, prompt), prompt.length - 1);
        if (keep < sequence.nextTokenIndex) await sequence.eraseContextTokenRanges([{ start: keep, end: sequence.nextTokenIndex }]);
      }
    } catch (error) {
      await this.discard(sequence);
      throw error;
    }
    // Models with a sliding window may have had to forget more than was asked for.
    return { sequence, cached: Math.min(sequence.nextTokenIndex, prompt.length - 1) };
  }

  /** Gives it back with what it holds. */
  release(sequence: LlamaContextSequence): void {
    this.#idle.push({ sequence, used: ++this.#clock });
  }

  /** Gives it back after a failure: what it holds is not to be trusted. */
  async discard(sequence: LlamaContextSequence): Promise<void> {
    await sequence.dispose();
    this.#freedIds.push(this.#ids.get(sequence) ?? 0);
    this.#ids.delete(sequence);
  }

  #choose(best: Match | undefined): Slot {
    // A prompt that only begins like another chat, as all do that share their instructions, leaves that chat what it has.
    if ((best === undefined || !best.continues) && this.#ids.size < this.#sequences) {
      const sequence = this.#context.getSequence();
      this.#ids.set(sequence, this.#freedIds.shift() ?? this.#ids.size);
      return { sequence, used: 0 };
    }
    const [slot] = this.#idle.splice(best?.index ?? this.#leastMissed(), 1);
    if (slot === undefined) throw new Error('no sequence is free');
    return slot;
  }

  /** The idle sequence that shares most with a prompt; the oldest among those where it is about as much. */
  #bestMatch(prompt: readonly Token[], tenant: string | undefined): Match | undefined {
    let best: { index: number; steps: number; used: number; continues: boolean } | undefined;
    for (const [index, { sequence, used }] of this.#idle.entries()) {
      if (this.#tenants.get(sequence) !== tenant) continue;
      const held = sequence.contextTokens;
      const common = commonLength(held, prompt);
      const steps = Math.floor(common / WORTH_TOKENS);
      if (steps === 0) continue;
      const better = best === undefined || steps > best.steps || (steps === best.steps && used < best.used);
      if (better) best = { index, steps, used, continues: common * 8 >= held.length * 7 };
    }
    return best;
  }

  /** Its place among the idle ones, which stand in the order in which they were used. */
  #leastMissed(): number {
    const idle = new Set(this.#idle.map(({ sequence }) => sequence));
    const running = new Set([...this.#ids].flatMap(([sequence, id]) => (idle.has(sequence) ? [] : [id])));
    const neighbour = this.#idle.findIndex(({ sequence }) => {
      const id = this.#ids.get(sequence) ?? 0;
      return sequence.nextTokenIndex <= CHEAP_TOKENS && (running.has(id - 1) || running.has(id + 1));
    });
    return Math.max(0, neighbour);
  }
}

export function commonLength(a: readonly number[], b: readonly number[]): number {
  const most = Math.min(a.length, b.length);
  for (let i = 0; i < most; i++) if (a[i] !== b[i]) return i;
  return most;
}
