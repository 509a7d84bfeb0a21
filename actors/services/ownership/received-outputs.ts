import { evictOldest } from '#runtime/evict-oldest.ts';
import type { ObjectRef } from '#runtime/objects/objects.ts';

/** An agent sends its votes as soon as their outputs are stored. After a longer time, the store is asked whether it still has them. */
const VALID_MS = 5_000;
const MAX_OUTPUTS = 8_192;

interface ReceivedOutput {
  /** Why the output is not a valid set of declared files, or null. */
  readonly problem: string | null;
  /** Wall clock, ms. */
  readonly at: number;
}

/** The outputs that this coordinator has just verified, stored and granted to their tenant. Their votes need no look-up. */
export class ReceivedOutputs {
  readonly #outputs = new Map<string, ReceivedOutput>();

  add(uploader: string, { sha256, size }: ObjectRef, output: ReceivedOutput): void {
    evictOldest(this.#outputs.set(`${uploader} ${sha256} ${size}`, output), MAX_OUTPUTS);
  }

  take(uploader: string, { sha256, size }: ObjectRef, now: number): ReceivedOutput | undefined {
    const key = `${uploader} ${sha256} ${size}`;
    const output = this.#outputs.get(key);
    this.#outputs.delete(key);
    return output !== undefined && Math.abs(now - output.at) < VALID_MS ? output : undefined;
  }
}
