import type { Llama, Token } from 'node-llama-cpp';

import type { CheckpointLimits } from '#contract/gguf/memory-estimate.ts';

import { type AddonContext, bindingsOf } from './addon.ts';
import type { Batches, BatchPart } from './batches.ts';
import { bytesOf, SavedCache, SharedCheckpoint } from './saved/saved-cache.ts';
import { commonLength, type Copying, type SavedState, type Saving } from './sequence.ts';

/** A copy between sequences costs one batch, and the time to copy the cache of the whole context, however little of it is used. */
const MIN_COPIED_TOKENS = 128;
const MIN_COPIED_CONTEXT_SHARE = 1 / 256;

export interface SequenceCacheOptions {
  readonly llama: Llama;
  readonly context: AddonContext;
  readonly batches: Batches;
  /** Tokens per sequence. */
  readonly contextSize: number;
  /** The model's sliding window in tokens, or 0. */
  readonly window: number;
  readonly checkpoints: CheckpointLimits;
  /** Estimates the bytes of the cache of this many tokens. */
  readonly cacheBytes: (tokens: number) => number;
  /** Splits tokens that must be read again into batches. */
  readonly piecesOf: (tokens: readonly Token[]) => (readonly Token[])[];
}

/**
 * The tokens in one sequence of a context. A full KV cache can be cut anywhere. A sliding window reaches back only so far, and a recurrent
 * state not at all, so such a sequence returns to a checkpoint and reads the tokens after it again.
 */
export class SequenceCache implements Saving, Copying {
  readonly #id: number;
  readonly #options: SequenceCacheOptions;
  readonly #tokens: Token[] = [];
  /** Oldest first. */
  readonly #checkpoints: SharedCheckpoint[] = [];
  /** The length and the first cached position after the last return to a checkpoint or a saved state. */
  #restored: { readonly length: number; readonly first: number } | undefined;

  constructor(id: number, options: SequenceCacheOptions) {
    this.#id = id;
    this.#options = options;
  }

  /** The array is updated in place. */
  get tokens(): readonly Token[] {
    return this.#tokens;
  }

  /** Appends tokens in one batch, and resolves with what was read from their logits. */
  async compute<T>(tokens: readonly Token[], { outputs, read }: Pick<BatchPart<T>, 'outputs' | 'read'>): Promise<T> {
    const position = this.#tokens.length;
    const result = await this.#options.batches.submit({ sequence: this.#id, position, tokens, outputs, read });
    for (const token of tokens) this.#tokens.push(token);
    return result;
  }

  /** Appends tokens whose logits are not needed. */
  append(tokens: readonly Token[]): Promise<void> {
    return this.compute(tokens, { outputs: [], read: async () => {} });
  }

  /** Keeps at most the first `length` tokens, and computes nothing. */
  async truncateTo(length: number): Promise<void> {
    if (length < this.#tokens.length) this.#tokens.length = await this.#options.batches.between(() => this.#rewind(length));
  }

  /** Keeps exactly the first `length` tokens. @throws the reason of `cancelled` */
  async truncate(length: number, cancelled?: AbortSignal): Promise<void> {
    if (length >= this.#tokens.length) return;
    const { batches, piecesOf } = this.#options;
    const kept = await batches.between(() => this.#rewind(length));
    for (const piece of piecesOf(this.#tokens.splice(kept).slice(0, length - kept))) {
      cancelled?.throwIfAborted();
      await this.append(piece);
    }
    if (kept < length) await this.checkpoint(false);
  }

  /** Saves the state after the present tokens. Room is made first, so that the limits also hold meanwhile. */
  async checkpoint(followsUser: boolean): Promise<void> {
    const { llama, context, batches, checkpoints: limits } = this.#options;
    if (limits.count === 0 || this.#savedLength === this.#tokens.length) return;
    if (this.#checkpoints.length >= limits.count) this.#evict();
    const checkpoint = new (bindingsOf(llama).AddonContextSequenceCheckpoint)();
    await batches.between(() => checkpoint.init(context, this.#id));
    this.#checkpoints.push(new SharedCheckpoint(checkpoint, followsUser));
    // `limits.count` is derived from an estimated size, so the real sizes are checked too.
    while (bytesOf(this.#checkpoints) > limits.bytes) this.#evict();
  }

  bytes(): number {
    return this.#options.cacheBytes(this.#tokens.length) + bytesOf(this.#checkpoints);
  }

  save(): SavedState {
    const { context, batches, cacheBytes } = this.#options;
    return new SavedCache({ tokens: this.#tokens, checkpoints: this.#checkpoints }, cacheBytes(this.#tokens.length), (path) =>
      batches.between(() => context.saveSequenceStateToFile(path, this.#id, new Uint32Array())),
    );
  }

  async restore(state: SavedState): Promise<boolean> {
    if (!(state instanceof SavedCache)) throw new Error('another engine has saved the state');
    const { context, batches } = this.#options;
    const { length } = state.tokens;
    const isRestored = await state.read((path) =>
      batches.between(async () => {
        await this.#rewind(0);
        await context.loadSequenceStateFromFile(path, this.#id, 1);
        if (context.getSequenceKvCacheMaxPosition(this.#id) !== length - 1) throw new Error('the saved state is incomplete');
        this.#restored = { length, first: context.getSequenceKvCacheMinPosition(this.#id) };
        this.#checkpoints.push(...state.checkpoints.map((checkpoint) => checkpoint.share()));
        this.#tokens.length = 0;
        for (const token of state.tokens) this.#tokens.push(token);
      }),
    );
    if (!isRestored) await this.clear();
    return isRestored;
  }

  get minTokens(): number {
    return Math.max(MIN_COPIED_TOKENS, this.#options.contextSize * MIN_COPIED_CONTEXT_SHARE);
  }

  reachable(length: number): number {
    return length === this.#tokens.length ? length : this.#returnsTo(length);
  }

  async copyFrom(source: Copying, prefix: readonly Token[]): Promise<number> {
    if (!(source instanceof SequenceCache)) throw new Error('the source belongs to another engine');
    const { context, batches, contextSize } = this.#options;
    const copied = await batches.between(async () => {
      // The source may have computed another batch since the call.
      const end = context.getSequenceKvCacheMaxPosition(source.#id) + 1;
      const common = Math.min(end, commonLength(source.#tokens, prefix));
      const next = common === end ? prefix[end] : undefined;
      if (end >= contextSize || (next === undefined ? source.#returnsTo(common) : end) <= this.#tokens.length) return 0;
      await this.#rewind(0);
      this.#tokens.length = 0;
      this.#checkpoints.push(...source.#checkpoints.map((checkpoint) => checkpoint.share()));
      this.#restored = source.#restored;
      await context.copySequenceStateFromOtherSequence(this.#id, source.#id);
      // A batch completes the copy. Until then, saving or restoring either sequence would mix old and new data.
      await batches.computeNow(this.#id, end, next ?? 0);
      const length = next === undefined ? await this.#rewind(common) : end + 1;
      for (const token of prefix.slice(0, length)) this.#tokens.push(token);
      return Math.min(length, end);
    });
    // The source was between two checkpoints, and others may soon copy this sequence.
    if (this.#savedLength < copied && copied < this.#tokens.length) await this.checkpoint(false);
    return copied;
  }

  /** Empties the cache, also of the tokens of a failed batch. */
  async clear(): Promise<void> {
    await this.#options.batches.between(() => this.#rewind(0));
    this.#tokens.length = 0;
  }

  /** The number of tokens in the newest checkpoint. */
  get #savedLength(): number {
    return (this.#checkpoints.at(-1)?.native.maxPos ?? -1) + 1;
  }

  /** The least that `#rewind` keeps of `length` tokens. A window may reach further than its checkpoints. */
  #returnsTo(length: number): number {
    if (this.#options.checkpoints.count === 0) return length;
    return (this.#checkpoints.findLast(({ native }) => native.maxPos < length)?.native.maxPos ?? -1) + 1;
  }

  /** Returns the engine's cache to `length` tokens, or to the nearest smaller number that it can reach. */
  async #rewind(length: number): Promise<number> {
    const { context, window } = this.#options;
    while (this.#savedLength > length) this.#checkpoints.pop()?.release();
    // The engine would also cut a window that lacks positions which the next token attends to.
    const firstNeeded = Math.max(0, length - Math.max(1, window - 1));
    const first = context.getSequenceKvCacheMinPosition(this.#id);
    // With attention in chunks, as in Llama 4, a checkpoint is complete with less than a window.
    const isCached = length > 0 && (first <= firstNeeded || (first === this.#restored?.first && length >= this.#restored.length));
    if (isCached && context.removeTokenCellsFromSequence(this.#id, length, -1)) return length;
    const checkpoint = this.#checkpoints.at(-1)?.native;
    if (checkpoint !== undefined && (await context.restoreCheckpoint(checkpoint, checkpoint.maxPos, this.#id))) {
      this.#restored = { length: this.#savedLength, first: context.getSequenceKvCacheMinPosition(this.#id) };
      return this.#savedLength;
    }
    for (const useless of this.#checkpoints.splice(0)) useless.release();
    this.#restored = undefined;
    context.disposeSequence(this.#id);
    return 0;
  }

  /** Removes the checkpoint that saves the fewest tokens over the one before it. That of the user's latest message goes last. */
  #evict(): void {
    const all = this.#checkpoints;
    const latest = all.findLast(({ followsUser }) => followsUser)?.native;
    const savings = all.map(({ native }, at) => (native === latest ? Infinity : native.maxPos - (all[at - 1]?.native.maxPos ?? -1)));
    all.splice(savings.indexOf(Math.min(...savings)), 1)[0]?.release();
  }
}
