import { BadFrame, type Segment } from '#contract/inference/stage-frame.ts';

import type { Libllama, Pointer } from './libllama.ts';

/** `LLAMA_STATE_SEQ_FLAGS_PARTIAL_ONLY`: the recurrent state or the sliding window, without the full KV cache. */
const PARTIAL_STATE = 1;

interface Checkpoint {
  readonly position: number;
  readonly state: Uint8Array;
}

/**
 * The caches of one stage's sequences. A full KV cache can be truncated anywhere. A sliding window reaches back only so far, and a recurrent
 * state not at all, so each sequence may have one checkpoint to return to. All stages have the same kinds of cache and get the same
 * batches, so the head's cache tells where all of them can return to.
 */
export class SliceCache {
  readonly isRecurrent: boolean;
  readonly #lib: Libllama;
  readonly #context: Pointer;
  readonly #memory: Pointer;
  readonly #window: number;
  readonly #lengths = new Map<number, number>();
  readonly #checkpoints = new Map<number, Checkpoint>();

  /** @param window the sliding window in tokens, or 0 */
  constructor(lib: Libllama, model: Pointer, context: Pointer, window: number) {
    this.isRecurrent = lib.isRecurrent(model) || lib.isHybrid(model);
    this.#lib = lib;
    this.#context = context;
    this.#memory = lib.memory(context);
    this.#window = window;
  }

  needsCheckpoints(contextSize: number): boolean {
    return this.isRecurrent || (this.#window > 0 && this.#window < contextSize);
  }

  /** The highest position up to `position` at which the sequence can be continued. */
  reachable(sequence: number, position: number): number {
    const wanted = Math.min(position, this.#lengths.get(sequence) ?? 0);
    if (this.#canTruncate(sequence, wanted)) return wanted;
    const saved = this.#checkpoints.get(sequence)?.position ?? 0;
    return saved <= wanted ? saved : 0;
  }

  /** Prepares the segment's sequence for its rows, and counts them. @throws BadFrame if the sequence cannot be continued there */
  prepare({ sequence, position, rows, checkpoint }: Segment): void {
    const length = this.#lengths.get(sequence) ?? 0;
    if (this.reachable(sequence, position) !== position)
      throw new BadFrame(`sequence ${sequence} has ${length} tokens, and cannot be continued at position ${position}`);
    if (position < length) this.#rewind(sequence, position);
    if (checkpoint && position > 0 && (this.isRecurrent || this.#window > 0)) this.#save(sequence, position);
    this.#lengths.set(sequence, position + rows);
  }

  clear(): void {
    this.#lib.clearMemory(this.#memory, false);
    this.#lengths.clear();
    this.#checkpoints.clear();
  }

  #canTruncate(sequence: number, position: number): boolean {
    if (position === 0 || position === this.#lengths.get(sequence)) return true;
    // The engine would also truncate a window that lacks positions which the next token attends to.
    return !this.isRecurrent && this.#lib.firstPosition(this.#memory, sequence) <= Math.max(0, position - this.#window);
  }

  #rewind(sequence: number, position: number): void {
    const saved = this.#checkpoints.get(sequence);
    if (saved !== undefined && !this.#canTruncate(sequence, position)) {
      const { length } = saved.state;
      if (this.#lib.restoreState(this.#context, saved.state, length, sequence, PARTIAL_STATE) !== length)
        throw new Error(`the engine could not restore the checkpoint of sequence ${sequence}`);
    }
    if (!this.#lib.removePositions(this.#memory, sequence, position === 0 ? -1 : position, -1))
      throw new Error(`the engine could not truncate sequence ${sequence}`);
    if (saved !== undefined && saved.position > position) this.#checkpoints.delete(sequence);
  }

  #save(sequence: number, position: number): void {
    const old = this.#checkpoints.get(sequence);
    if (old?.position === position) return;
    const size = this.#lib.stateSize(this.#context, sequence, PARTIAL_STATE);
    // The old buffer is reused, because it may be hundreds of megabytes that wait for the garbage collector.
    const state =
      old !== undefined && old.state.buffer.byteLength >= size ? new Uint8Array(old.state.buffer, 0, size) : new Uint8Array(size);
    if (this.#lib.saveState(this.#context, state, size, sequence, PARTIAL_STATE) !== size)
      throw new Error(`the engine could not save the state of sequence ${sequence}`);
    this.#checkpoints.set(sequence, { position, state });
  }
}
