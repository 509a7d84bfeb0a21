import { MAX_UNREPORTED_PARTS, MAX_VALUE_BYTES, PART_OVERHEAD } from '#contract/deployments/limits.ts';
import type { Parts } from '#contract/deployments/turns.ts';

import type { PartSink } from './handler-parts.ts';
import { decodeValue, encodeJson, encodeValue } from './message-values.ts';

/** Who gets the reply of a turn: a client that reads JSON, the SDK, or an entity. Only the first two also get its parts. */
export type Audience = 'json' | 'sdk' | 'entity' | 'nobody';

/** @throws like `encodeValue` */
export const encodeFor = (audience: Audience, value: unknown, root: string): string =>
  (audience === 'json' ? encodeJson : encodeValue)(value, root);

/** The parts that the handler of one turn has yielded. */
export class TurnParts implements PartSink {
  /** The number of parts for a client, and the size of those that the worker has not yet reported to the coordinator. */
  count = 0;
  bytes = 0;
  readonly #audience: Audience;
  readonly #onPart: () => void;
  #unreported: string[] = [];
  /** All parts, which are the reply if the handler returns no value. Null once they are too large for a reply. */
  #all: string[] | null = [];
  #allLength = 0;
  #isOver = false;
  #onRoom = (): void => {};

  constructor(audience: Audience, onPart: () => void) {
    this.#audience = audience;
    this.#onPart = onPart;
  }

  /** Whether the handler must wait until the buffered parts have been reported. */
  get isFull(): boolean {
    return this.bytes >= MAX_UNREPORTED_PARTS;
  }

  /** @throws for a part that cannot be encoded, and once the turn is over, which ends the generator */
  async add(part: unknown): Promise<void> {
    if (this.#isOver) throw new Error('the turn has ended');
    if (this.#audience === 'nobody') return;
    const value = encodeFor(this.#audience, part, 'part');
    // Small structured clones are several times larger on their own than in a list.
    if ((this.#allLength += value.length / (value.startsWith('~') ? 8 : 1) + 1) > MAX_VALUE_BYTES) this.#all = null;
    this.#all?.push(value);
    if (this.#audience === 'entity') return;
    this.#unreported.push(value);
    this.count += 1;
    this.bytes += value.length + PART_OVERHEAD;
    this.#onPart();
    if (this.isFull) await new Promise<void>((resolve) => void (this.#onRoom = resolve));
  }

  list(): unknown {
    if (this.#all !== null) return this.#all.map(decodeValue);
    throw new RangeError(
      `a reply has at most ${MAX_VALUE_BYTES / 1024} KiB, and the list of these parts is larger: return a value from the generator`,
    );
  }

  /** Removes and returns the unreported parts, and lets a waiting handler continue. */
  take(): { readonly parts?: Parts } {
    const values = this.#unreported;
    this.#unreported = [];
    this.bytes = 0;
    this.#onRoom();
    return values.length === 0 ? {} : { parts: { first: this.count - values.length, values } };
  }

  /** Returns the last parts. */
  end(): { readonly parts?: Parts } {
    this.#isOver = true;
    return this.take();
  }
}
