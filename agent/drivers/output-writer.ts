import { createWriteStream, type WriteStream } from 'node:fs';
import { finished } from 'node:stream/promises';

import { INLINE_LIMIT, MIB } from '#contract/primitives.ts';

import type { PreparedAttempt } from './driver.ts';

/** Writes an output that arrives through a pipe. If the attempt has no files, a small output stays in memory. */
export class OutputWriter {
  readonly #path: string;
  readonly #failed: (error: Error) => void;
  /** The output so far while it stays in memory; null once it goes to the file. */
  #kept: Buffer | null;
  #file: WriteStream | undefined;
  #drained: PromiseWithResolvers<void> | undefined;

  /** @param failed called once if the file cannot be written */
  constructor({ input, outputPath }: Pick<PreparedAttempt, 'input' | 'outputPath'>, failed: (error: Error) => void) {
    this.#path = outputPath;
    this.#failed = failed;
    this.#kept = input === undefined ? null : Buffer.alloc(0);
  }

  /** Returns a promise while the disk is slower than the program. It never rejects. */
  write(bytes: Uint8Array): Promise<void> | undefined {
    const all = this.#kept && Buffer.concat([this.#kept, bytes]);
    this.#kept = all !== null && all.length <= INLINE_LIMIT ? all : null;
    if (this.#kept !== null) return undefined;
    const resume = (): void => {
      this.#drained?.resolve();
      this.#drained = undefined;
    };
    this.#file ??= createWriteStream(this.#path, { flags: 'a', mode: 0o600, highWaterMark: MIB })
      .on('drain', resume)
      .on('close', resume)
      .on('error', this.#failed);
    if (this.#file.destroyed || this.#file.write(all ?? bytes)) return undefined;
    return (this.#drained ??= Promise.withResolvers()).promise;
  }

  /** The output so far, unless it is in the file. */
  get bytes(): Uint8Array | undefined {
    return this.#kept ?? undefined;
  }

  /** Resolves when all bytes are written or writing has failed. */
  async close(): Promise<void> {
    // The listener above reports an error.
    if (this.#file !== undefined) await finished(this.#file.end()).catch(() => undefined);
  }
}
