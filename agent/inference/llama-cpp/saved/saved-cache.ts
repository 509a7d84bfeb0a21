import { statSync } from 'node:fs';

import type { Token } from 'node-llama-cpp';

import { type AnonymousFile, openAnonymousFile } from '#runtime/os/anonymous-file.ts';

import type { AddonCheckpoint } from '../addon.ts';
import type { SavedState } from '../sequence.ts';

/** A checkpoint that sequences and saved caches hold together. The last holder frees it. */
export class SharedCheckpoint {
  readonly native: AddonCheckpoint;
  readonly followsUser: boolean;
  #holders = 1;

  constructor(native: AddonCheckpoint, followsUser: boolean) {
    this.native = native;
    this.followsUser = followsUser;
  }

  share(): this {
    this.#holders += 1;
    return this;
  }

  release(): void {
    if (--this.#holders === 0) this.native.dispose();
  }
}

/**
 * A copy of a sequence's cache with its checkpoints. The add-on exports a whole cache only to a path, so the copy is an anonymous file.
 */
export class SavedCache implements SavedState {
  readonly tokens: readonly Token[];
  readonly checkpoints: readonly SharedCheckpoint[];
  readonly written: Promise<boolean>;
  #file: AnonymousFile | undefined;
  #fileBytes: number;
  /** The owner, and each write or read that has not ended. */
  #holders = 1;

  /** @param write writes the cache to a path, and resolves with its size */
  constructor(
    { tokens, checkpoints }: Pick<SavedCache, 'tokens' | 'checkpoints'>,
    estimatedBytes: number,
    write: (path: string) => Promise<number>,
  ) {
    this.tokens = [...tokens];
    this.checkpoints = checkpoints.map((checkpoint) => checkpoint.share());
    this.#fileBytes = estimatedBytes;
    this.written = this.#holdDuring(async () => {
      this.#file = openAnonymousFile(estimatedBytes);
      this.#fileBytes = await write(this.#file.path);
    });
  }

  get bytes(): number {
    return this.#fileBytes + bytesOf(this.checkpoints);
  }

  get diskBytes(): number {
    return this.#file?.isInMemory === false ? this.#fileBytes : 0;
  }

  get buffers(): AddonCheckpoint[] {
    return this.checkpoints.map(({ native }) => native);
  }

  /** Calls `load` with the file's path once it is written. Resolves with false if the write or `load` has failed. */
  read(load: (path: string) => Promise<void>): Promise<boolean> {
    return this.#holdDuring(async () => {
      const path = (await this.written) ? this.#file?.path : undefined;
      // llama.cpp does not notice if the last write fails on a full disk, and aborts the process when it reads a short file.
      if (path === undefined || statSync(path).size !== this.#fileBytes) throw new Error('the cache was not saved completely');
      await load(path);
    });
  }

  dispose(): void {
    if (--this.#holders > 0) return;
    this.#file?.close();
    for (const checkpoint of this.checkpoints) checkpoint.release();
  }

  /** A failure needs no report, because its only effect is that a prompt is read again. */
  async #holdDuring(work: () => Promise<void>): Promise<boolean> {
    this.#holders += 1;
    try {
      await work();
      return true;
    } catch {
      return false;
    } finally {
      this.dispose();
    }
  }
}

export function bytesOf(checkpoints: readonly SharedCheckpoint[]): number {
  return checkpoints.reduce((sum, { native }) => sum + native.size, 0);
}
