import type { Token } from 'node-llama-cpp';

import { PromptReader, type ReaderOptions } from './prompt-reader.ts';
import { type LastPrompt, SavedStates } from './saved/saved-states.ts';
import { commonLength, type SavedState, type Sequence } from './sequence.ts';

/** A shorter common prefix is not worth evicting a cached prompt for, because nearly all prompts share their first few tokens. */
const MIN_PREFIX_TOKENS = 16;
/** Rereading this many tokens costs about as much as a few dozen steps lose when their rows are not computed together. */
const CHEAP_TOKENS = 128;
/** A prompt that repeats this share of the previous one continues its conversation, if it drops at most `EDITED_TOKENS` of it. */
const MIN_CONTINUED_SHARE = 7 / 8;
const EDITED_TOKENS = 64;
/** Copying a state stops the engine, so it is done only for a prefix that is at least this share of the state. */
const MIN_COPIED_SHARE = 1 / 32;

/** What a prompt has in common with a sequence or a saved state of its tenant. */
interface Match<Holder> {
  readonly holder: Holder;
  readonly last: LastPrompt;
  readonly common: number;
  /** The tokens of the holder's last prompt that this prompt does not repeat. */
  readonly lost: number;
  /** Whether the prompt belongs to the holder's conversation. */
  readonly continues: boolean;
  readonly isWorthCopying: boolean;
}

/** A sequence that may already hold a prefix of the prompt. */
export interface Acquired {
  readonly sequence: Sequence;
  /** The number of cached prompt tokens. The last token is never among them, because its logits are needed. */
  readonly cached: number;
  /** The length of the common prefix. It exceeds `cached` if the sequence had to return to a checkpoint. */
  readonly shared: number;
  /** Present if the prompt shares its prefix with simultaneous ones. */
  readonly reader?: PromptReader | undefined;
}

interface AcquireOptions {
  /** Where the reply begins, if the prompt ends with a message of the user. */
  readonly replyAt?: number | undefined;
  /** Whether a later prompt is likely to continue this one. */
  readonly isWorthSaving?: boolean;
  /** Asks for a reader, which a fresh prompt and a split model do not get. */
  readonly reading?: Pick<ReaderOptions, 'canWait' | 'cancelled'>;
}

/**
 * The sequences of one context, as a prefix cache. A released sequence keeps its tokens, so a later prompt with the same prefix, such as
 * the next request of a chat, computes only the rest. A conversation that loses its sequence is saved. Cached tokens are never shared
 * between tenants. A prompt takes the first of these:
 *
 * 1. a saved state that has more of it than any sequence, which is restored into the sequence of step 4
 * 2. the sequence that it continues
 * 3. a sequence that has a prefix of it, such as the system message, if that sequence can be saved or loses little
 * 4. an empty sequence, or else the least recently used
 *
 * A generation may then copy a longer prefix from any other sequence (prompt-reader.ts).
 *
 * llama.cpp computes the rows of streams together only if their sequence ids are consecutive, and each gap costs another pass through the
 * weights. A neighbour of a running sequence is therefore preferred to the least recently used one, if it holds few tokens.
 */
export class SequencePool {
  readonly #open: () => Sequence;
  readonly #saved: SavedStates;
  /** Least recently used first. */
  readonly #idle = new Set<Sequence>();
  readonly #lastPrompts = new WeakMap<Sequence, LastPrompt>();
  readonly #readers = new Map<Sequence, PromptReader>();
  /** The sequence ids, which the engine does not expose. It reuses freed ids in order, and otherwise counts up from 0. */
  readonly #ids = new Map<Sequence, number>();
  readonly #freedIds: number[] = [];
  /** Sequences whose completions have all their tokens, each with a promise that resolves when it is released or has failed. */
  readonly #finishing = new Map<Sequence, { readonly released: Promise<unknown>; readonly canWait: boolean }>();
  readonly #sequences: number;

  constructor(open: () => Sequence, sequences: number, saved = new SavedStates()) {
    this.#open = open;
    this.#sequences = sequences;
    this.#saved = saved;
  }

  /** @param fresh reuses no cached tokens, because their rounding depends on how they were batched */
  async acquire(
    prompt: readonly Token[],
    tenant: string | undefined,
    fresh: boolean,
    { replyAt, isWorthSaving = false, reading }: AcquireOptions = {},
  ): Promise<Acquired> {
    const bestOf = <Holder extends Sequence | SavedState>(holders: Iterable<Holder>, lastOf: Pick<Map<Holder, LastPrompt>, 'get'>) =>
      fresh ? undefined : bestMatch(prompt, tenant, holders, lastOf);
    // The next request of a chat may arrive before the sequence that it continues is released.
    for (const [sequence, { released, canWait }] of this.#finishing)
      if ((!canWait || reading?.canWait !== false) && bestOf([sequence], this.#lastPrompts)?.continues === true) await released;
    const idle = bestOf(this.#idle, this.#lastPrompts);
    const saved = bestOf(this.#saved.all.keys(), this.#saved.all);
    const reused = idle !== undefined && this.#mayReuse(idle) ? idle : undefined;
    const savedBeyond = (other: Match<Sequence> | undefined): typeof saved =>
      saved?.isWorthCopying === true && saved.common >= (other?.common ?? 0) + MIN_PREFIX_TOKENS ? saved : undefined;
    const sequence = reused !== undefined && savedBeyond(reused) === undefined ? reused.holder : this.#leastValuable();
    const held = bestOf([sequence], this.#lastPrompts);
    const restored = savedBeyond(held);
    const match = restored ?? held;
    this.#idle.delete(sequence);
    this.#removeReader(sequence);
    const { copying } = sequence;
    const reader = fresh
      ? undefined
      : reading && copying && new PromptReader({ ...reading, sequence, copying, prompt, tenant }, this.#readers.values());
    if (reader !== undefined) this.#readers.set(sequence, reader);
    try {
      if (restored !== undefined) await this.#restore(sequence, restored);
      else if (match?.continues !== true) this.#save(sequence);
      const isOwn = !fresh && (restored?.last ?? this.#lastPrompts.get(sequence))?.tenant === tenant;
      const shared = isOwn ? Math.min(commonLength(sequence.tokens, prompt), prompt.length - 1) : 0;
      const earlierReplyAt = match !== undefined && match.last.replyAt <= shared ? match.last.replyAt : Infinity;
      const isSaved = isWorthSaving || (match?.continues === true && match.last.isWorthSaving);
      this.#lastPrompts.set(sequence, { tenant, length: prompt.length, replyAt: replyAt ?? earlierReplyAt, isWorthSaving: isSaved });
      await sequence.truncateTo(shared);
      reader?.begin();
      return { sequence, cached: sequence.length, shared, reader };
    } catch (error) {
      await this.discard(sequence);
      throw error;
    }
  }

  /** Returns a sequence to the pool with its cached tokens. */
  release(sequence: Sequence): void {
    this.#readers.get(sequence)?.finish();
    this.#idle.add(sequence);
  }

  /**
   * Releases a sequence when its last work has succeeded. A prompt that continues it waits for that.
   *
   * @param canWait the work has low priority, so no generation of normal priority waits for it
   */
  async releaseAfter<T>(sequence: Sequence, work: Promise<T>, canWait = false): Promise<T> {
    const released = work.then(() => this.release(sequence));
    this.#finishing.set(sequence, { released: Promise.allSettled([released]), canWait });
    await released.finally(() => this.#finishing.delete(sequence));
    return work;
  }

  /** Disposes of a sequence after a failure, because its cache may be corrupt. */
  async discard(sequence: Sequence): Promise<void> {
    this.#removeReader(sequence);
    await sequence.dispose();
    this.#freedIds.push(this.#ids.get(sequence) ?? 0);
    this.#ids.delete(sequence);
  }

  #removeReader(sequence: Sequence): void {
    this.#readers.get(sequence)?.leave();
    this.#readers.delete(sequence);
  }

  #mayReuse({ holder, last, common, lost, continues, isWorthCopying }: Match<Sequence>): boolean {
    if (continues || (isWorthCopying && last.isWorthSaving && this.#saved.hasRoomFor(holder))) return true;
    // Two conversations that keep taking one sequence from each other read their lost parts again in every turn.
    if (common >= (common + lost) * MIN_CONTINUED_SHARE) return true;
    return this.#ids.size === this.#sequences && lost <= Math.min(common, CHEAP_TOKENS);
  }

  #save(sequence: Sequence): void {
    const last = this.#lastPrompts.get(sequence);
    if (last?.isWorthSaving === true && sequence.length > CHEAP_TOKENS) this.#saved.save(sequence, last);
  }

  /** If the state cannot be restored, the sequence is empty afterwards. */
  #restore(sequence: Sequence, { holder, continues }: Match<SavedState>): Promise<void> {
    return this.#saved.during(holder, continues, async () => {
      this.#save(sequence);
      if (sequence.saving === undefined) throw new Error('the sequence cannot restore a state');
      return sequence.saving.restore(holder);
    });
  }

  /** A new sequence, or the idle one to evict. */
  #leastValuable(): Sequence {
    if (this.#ids.size < this.#sequences) {
      const sequence = this.#open();
      this.#ids.set(sequence, this.#freedIds.shift() ?? this.#ids.size);
      return sequence;
    }
    const running = new Set([...this.#ids].flatMap(([sequence, id]) => (this.#idle.has(sequence) ? [] : [id])));
    const neighbour = [...this.#idle].find((sequence) => {
      const id = this.#ids.get(sequence) ?? 0;
      return sequence.length <= CHEAP_TOKENS && (running.has(id - 1) || running.has(id + 1));
    });
    const [oldest] = this.#idle;
    if (oldest === undefined) throw new Error('no sequence is free');
    return neighbour ?? oldest;
  }
}

/** The tenant's holder with the longest common prefix. Among about equal ones, it is one that the prompt continues, and else the first. */
function bestMatch<Holder extends Sequence | SavedState>(
  prompt: readonly Token[],
  tenant: string | undefined,
  holders: Iterable<Holder>,
  lastOf: Pick<Map<Holder, LastPrompt>, 'get'>,
): Match<Holder> | undefined {
  const rankOf = ({ common, continues }: Match<Holder>): number => 2 * Math.floor(common / MIN_PREFIX_TOKENS) + Number(continues);
  let best: Match<Holder> | undefined;
  for (const holder of holders) {
    const last = lastOf.get(holder);
    if (last === undefined || last.tenant !== tenant) continue;
    const { length } = holder.tokens;
    const common = commonLength(holder.tokens, prompt);
    if (common < MIN_PREFIX_TOKENS) continue;
    // Replies do not count as lost, because clients regenerate them and templates drop their reasoning.
    const asked = Math.min(last.length, length);
    const lost = Math.max(0, asked - common);
    const continues = common >= last.replyAt || (lost <= EDITED_TOKENS && common >= asked * MIN_CONTINUED_SHARE);
    const isWorthCopying = common >= Math.max(CHEAP_TOKENS, length * MIN_COPIED_SHARE) || continues;
    const match = { holder, last, common, lost, continues, isWorthCopying };
    if (best === undefined || rankOf(match) > rankOf(best)) best = match;
  }
  return best;
}
