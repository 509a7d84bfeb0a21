import type { PartListener } from '#contract/api/deployments.ts';
import { Refusal } from '#runtime/actor/errors.ts';

import type { EntityStream } from './deployments.ts';
import { decodeValue } from './message-values.ts';

const RESTART = Symbol('restart');

/** Buffers the parts of a streamed reply, which are the values that an entity's handler yields, until the caller reads them. */
export class PartStream implements EntityStream {
  readonly reply: Promise<unknown>;
  readonly #parts: AsyncGenerator;
  /** Null once the reader has left. */
  #unread: unknown[] | null = [];
  #isOver = false;
  #wake = (): void => {};

  /** @param call makes the call. `listener.position` is that of the last part received, after which a repeated request resumes. */
  constructor(
    entity: string,
    onRestart: (() => void) | undefined,
    call: (listener: PartListener & { readonly position: string | undefined }) => Promise<unknown>,
  ) {
    const add = (item: unknown, position?: string): void => {
      listener.position = position;
      this.#unread?.push(item);
      this.#wake();
    };
    const listener = {
      position: undefined as string | undefined,
      part: (value: string, position: string) => add(decodeValue(value), position),
      restart: () => add(RESTART),
    };
    const end = (): void => {
      this.#isOver = true;
      this.#wake();
    };
    this.reply = call(listener);
    this.reply.then(end, end);
    this.#parts = this.#read(entity, onRestart);
  }

  [Symbol.asyncIterator](): AsyncIterator<unknown> {
    return this.#parts;
  }

  async *#read(entity: string, onRestart: (() => void) | undefined): AsyncGenerator {
    try {
      while (!this.#isOver || this.#unread?.length !== 0) {
        if (this.#unread?.length === 0) await new Promise<void>((resolve) => void (this.#wake = resolve));
        for (const item of this.#unread?.splice(0) ?? []) {
          if (item !== RESTART) yield item;
          else if (onRestart !== undefined) onRestart();
          else {
            const fix = 'await the stream’s `reply`, or pass `onRestart` to discard the earlier parts and go on';
            throw new Refusal('STREAM_RESTARTED', `the turn of ${entity} runs again, or its parts are no longer available`, { fix });
          }
        }
      }
      await this.reply;
    } finally {
      this.#unread = null;
    }
  }
}
