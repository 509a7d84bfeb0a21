import { AsyncLocalStorage } from 'node:async_hooks';

const MAX_HELD_LENGTH = 256 * 1024;

type Write = (chunk: unknown, ...rest: unknown[]) => boolean;

/**
 * Begins each line that an entity prints with its name. The worker gets each batch of turns as a shard, and the agent drops output between
 * shards, so text is buffered from `hold` until `release`.
 */
export class EntityOutput {
  readonly #entity = new AsyncLocalStorage<string>();
  #held: (() => void)[] | null = null;
  #heldLength = 0;

  constructor(streams: readonly Pick<NodeJS.WritableStream, 'write'>[]) {
    for (const stream of streams) stream.write = this.#wrap(stream.write.bind(stream) as Write);
  }

  as<T>(entity: string, run: () => T): T {
    return this.#entity.run(entity, run);
  }

  hold(): void {
    this.#held = [];
    this.#heldLength = 0;
  }

  release(): void {
    for (const write of this.#held ?? []) write();
    this.#held = null;
  }

  #wrap(write: Write): Write {
    let isAtStart = true;
    return (chunk, ...rest) => {
      if (typeof chunk !== 'string' || chunk === '') return write(chunk, ...rest);
      const name = this.#entity.getStore();
      const text = name === undefined ? chunk : `${isAtStart ? `[${name}] ` : ''}${chunk.replaceAll(/\n(?!$)/g, () => `\n[${name}] `)}`;
      isAtStart = chunk.endsWith('\n');
      if (this.#held === null || (this.#heldLength += text.length) > MAX_HELD_LENGTH) return write(text, ...rest);
      this.#held.push(() => void write(text, ...rest));
      return true;
    };
  }
}
