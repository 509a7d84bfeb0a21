import type { Llama, Token } from 'node-llama-cpp';

import { type AddonCheckpoint, type AddonContext, bindingsOf } from './addon.ts';
import type { Batches, BatchPart } from './batches.ts';

/** A sequence that needs checkpoints gets one after this many tokens, and keeps the newest few. Both are the library's defaults. */
const CHECKPOINT_TOKENS = 8_192;
const MAX_CHECKPOINTS = 32;

export interface SequenceCacheOptions {
  readonly llama: Llama;
  readonly context: AddonContext;
  readonly batches: Batches;
  /** The model's sliding window in tokens, or 0. */
  readonly window: number;
  /** Whether the model has recurrent layers. */
  readonly isRecurrent: boolean;
  /** Splits tokens that must be read again into batches. */
  readonly piecesOf: (tokens: readonly Token[]) => (readonly Token[])[];
}

/**
 * The tokens in one sequence of a context. A full KV cache can be cut anywhere. A sliding window reaches back only so far, and a recurrent
 * state not at all, so such a sequence returns to a checkpoint and reads the tokens after it again.
 */
export class SequenceCache {
  readonly #id: number;
  readonly #options: SequenceCacheOptions;
  readonly #tokens: Token[] = [];
  /** Oldest first. */
  readonly #checkpoints: AddonCheckpoint[] = [];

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
    if (this.#needsCheckpoints && this.#tokens.length - this.#savedLength >= CHECKPOINT_TOKENS) await this.#save();
    return result;
  }

  /** Appends tokens whose logits are not needed. */
  append(tokens: readonly Token[]): Promise<void> {
    return this.compute(tokens, { outputs: [], read: async () => {} });
  }

  /** Keeps exactly the first `length` tokens. */
  async truncate(length: number): Promise<void> {
    if (length >= this.#tokens.length) return;
    const { batches, piecesOf } = this.#options;
    const kept = await batches.between(() => this.#rewind(length));
    const lost = this.#tokens.splice(kept).slice(0, length - kept);
    for (const piece of piecesOf(lost)) await this.append(piece);
    // The next turn of a chat is likely to return to here.
    if (lost.length > 0 && this.#needsCheckpoints && this.#savedLength < length) await this.#save();
  }

  /** Empties the cache, also of the tokens of a failed batch. */
  async clear(): Promise<void> {
    await this.#options.batches.between(() => this.#rewind(0));
    this.#tokens.length = 0;
  }

  get #needsCheckpoints(): boolean {
    return this.#options.isRecurrent || this.#options.window > 0;
  }

  /** The number of tokens in the newest checkpoint. */
  get #savedLength(): number {
    return (this.#checkpoints.at(-1)?.maxPos ?? -1) + 1;
  }

  /** Returns the engine's cache to `length` tokens, or to the nearest smaller number that it can reach. */
  async #rewind(length: number): Promise<number> {
    const { context, window } = this.#options;
    while (this.#savedLength > length) this.#checkpoints.pop()?.dispose();
    // The engine would also cut a window that lacks positions which the next token attends to.
    const firstNeeded = Math.max(0, length - Math.max(1, window - 1));
    const isCached = length > 0 && context.getSequenceKvCacheMinPosition(this.#id) <= firstNeeded;
    if (isCached && context.removeTokenCellsFromSequence(this.#id, length, -1)) return length;
    const checkpoint = this.#checkpoints.at(-1);
    if (checkpoint !== undefined && (await context.restoreCheckpoint(checkpoint, checkpoint.maxPos))) return this.#savedLength;
    for (const useless of this.#checkpoints.splice(0)) useless.dispose();
    context.disposeSequence(this.#id);
    return 0;
  }

  async #save(): Promise<void> {
    const { llama, context, batches } = this.#options;
    if (this.#checkpoints.length >= MAX_CHECKPOINTS) this.#checkpoints.shift()?.dispose();
    const checkpoint = new (bindingsOf(llama).AddonContextSequenceCheckpoint)();
    await batches.between(() => checkpoint.init(context, this.#id));
    this.#checkpoints.push(checkpoint);
  }
}
