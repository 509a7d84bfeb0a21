import type { Services } from '#actors/services.ts';
import { SHORTENED_LOG_FIX } from '#contract/api/words/log-words.ts';
import { toHex } from '#contract/hex.ts';
import { type LogGrowth, type LogProof, signHead, type SignedHead } from '#contract/receipts/manifest-log.ts';
import { consistencyProof } from '#contract/receipts/merkle-consistency.ts';
import { inclusionProof, merkleRoot } from '#contract/receipts/merkle.ts';
import { GridError } from '#runtime/errors.ts';
import { sha256 } from '#runtime/identity/digest.ts';
import type { ManifestRow } from '#store/rows.ts';
import type { Store } from '#store/store.ts';

/** How many windows (fixed-size runs of manifests) are read at once. Hashing them blocks the thread for a few milliseconds. */
const WINDOWS_AT_ONCE = 4;

interface SealedLogSource extends Pick<Services, 'key'> {
  readonly store: Pick<Store, 'manifestLog' | 'logPosition'>;
}

/** The log of manifests at one size. */
interface LogSnapshot {
  readonly size: number;
  /** Roots of its windows; the last one may not be full. */
  readonly windows: readonly Uint8Array[];
}

/**
 * Makes proofs about the append-only log of manifests, which all coordinators share. A full window is a complete subtree, whose root is
 * cached; its leaves are read again only for a proof about one of them. A million manifests take a thousand roots.
 */
export class SealedLog {
  readonly #source: SealedLogSource;
  readonly #window: number;
  /** Roots of the windows that are full. */
  #full: Uint8Array[] = [];

  /** `window` is the number of manifests per window, a power of two. */
  constructor(source: SealedLogSource, window = 1_024) {
    this.#source = source;
    this.#window = window;
  }

  /** Clears the cache after a database outage, which may have lost the last commits. */
  reload(): void {
    this.#full = [];
  }

  /** @throws GridError NOT_FOUND when the log is empty */
  async head(at: number): Promise<SignedHead> {
    return this.#sign(await this.#read(null), at);
  }

  /**
   * A consistency proof from the log's size `from` to its current size.
   *
   * @throws GridError CONFLICT if the log is smaller
   */
  async growth(from: number, at: number): Promise<LogGrowth> {
    const snapshot = await this.#read(null);
    if (from > snapshot.size) {
      throw new GridError('CONFLICT', `the log has ${snapshot.size} manifests, not ${from}`, {
        path: 'from',
        fix: `either this is another grid, or its log was truncated: ${SHORTENED_LOG_FIX}`,
      });
    }
    const log = this.#sign(snapshot, at);
    return { from, log, proof: (await this.#consistency(from, snapshot)).map(toHex) };
  }

  /**
   * The job's inclusion proof against the log as it was right after the job's seal, so it never changes. Null if the job is not in the log.
   */
  async entry({ job, sealedAt }: Pick<ManifestRow, 'job' | 'sealedAt'>): Promise<LogProof | null> {
    const position = await this.#source.store.logPosition(job);
    if (position === null) return null;
    const snapshot = await this.#read(position + 1);
    const window = Math.floor(position / this.#window);
    const leaves = await this.#leaves(window, snapshot);
    const proof = [...inclusionProof(leaves, position % this.#window, sha256), ...inclusionProof(snapshot.windows, window, sha256)];
    return { position, log: this.#sign(snapshot, sealedAt), proof: proof.map(toHex) };
  }

  #sign({ size, windows }: LogSnapshot, at: number): SignedHead {
    if (size === 0) throw new GridError('NOT_FOUND', 'the transparency log is empty, because no job is done yet');
    return signHead({ size, root: merkleRoot(windows, sha256) }, { key: this.#source.key, at });
  }

  /** Reads the first `size` manifests, or all. */
  async #read(size: number | null): Promise<LogSnapshot> {
    const full = this.#full;
    const atOnce = WINDOWS_AT_ONCE * this.#window;
    for (;;) {
      const known = Math.min(full.length, Math.floor((size ?? Infinity) / this.#window));
      const from = known * this.#window;
      const leaves = await this.#source.store.manifestLog(from, Math.min(size ?? Infinity, from + atOnce));
      const roots: Uint8Array[] = [];
      for (let end = this.#window; end < leaves.length + this.#window; end += this.#window) {
        const root = merkleRoot(leaves.slice(end - this.#window, end), sha256);
        // Assign by position, because a concurrent read may have added the same root.
        if (end <= leaves.length) full[known + roots.length] = root;
        roots.push(root);
      }
      if (leaves.length < atOnce) return { size: from + leaves.length, windows: [...full.slice(0, known), ...roots] };
    }
  }

  #leaves(window: number, { size }: LogSnapshot): Promise<readonly Uint8Array[]> {
    const from = window * this.#window;
    return this.#source.store.manifestLog(from, Math.min(size, from + this.#window));
  }

  async #consistency(from: number, snapshot: LogSnapshot): Promise<readonly Uint8Array[]> {
    if (from === snapshot.size) return [];
    const window = Math.floor(from / this.#window);
    const inside = from % this.#window;
    if (inside === 0) return consistencyProof(snapshot.windows, window, sha256);
    const leaves = await this.#leaves(window, snapshot);
    return [...consistencyProof(leaves, inside, sha256, window === 0), ...inclusionProof(snapshot.windows, window, sha256)];
  }
}
