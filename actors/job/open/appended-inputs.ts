import type { NewShard } from '#contract/api/open-jobs.ts';
import { MIB } from '#contract/primitives.ts';
import { inputDigestOf } from '#contract/receipts/receipt.ts';
import { sha256, sha256Hex } from '#runtime/identity/digest.ts';
import type { AppendedShard, AppendMethods } from '#store/appended-shards.ts';

/** The memory for the inputs of one job's shards that wait for their first lease. */
const MAX_KEPT_BYTES = 4 * MIB;
/** What a shard and each of its bundles cost besides inline input. */
const ENTRY_BYTES = 512;

/** The stored form of a shard. Its votes sign the hashes of its input and its bundles, and how each bundle is provided. */
export function appendedShardOf({ input: object, inputBase64 = '', bundles = [] }: NewShard, index: number): AppendedShard {
  // A copy, because a small Buffer keeps the whole pool that it was cut from.
  const inline = new Uint8Array(Buffer.from(inputBase64, 'base64'));
  const input = object ?? { sha256: sha256Hex(inline), size: inline.length };
  const args = bundles.map(({ readOnly }) => (readOnly === true ? 'read-only' : 'copied'));
  const inputs = [input, ...bundles.map((bundle) => bundle.object)].map((ref) => ref.sha256);
  return {
    index,
    input,
    bytes: object === undefined ? inline : null,
    bundles,
    digest: inputDigestOf({ args, inputs, framed: false }, sha256),
  };
}

function bytesOf({ bytes, bundles }: AppendedShard): number {
  return (bytes?.length ?? 0) + ENTRY_BYTES * (1 + bundles.length);
}

/** The inputs of the shards that a client has appended. New ones stay in memory until their first lease, which then needs no query. */
export class AppendedInputs {
  readonly #store: Pick<AppendMethods, 'appendedShards'>;
  readonly #job: string;
  readonly #kept = new Map<number, AppendedShard>();
  #keptBytes = 0;

  constructor(store: Pick<AppendMethods, 'appendedShards'>, job: string) {
    this.#store = store;
    this.#job = job;
  }

  keep(shards: readonly AppendedShard[]): void {
    for (const shard of shards) {
      if (this.#keptBytes + bytesOf(shard) > MAX_KEPT_BYTES) return;
      this.#kept.set(shard.index, shard);
      this.#keptBytes += bytesOf(shard);
    }
  }

  async take(indexes: readonly number[]): Promise<ReadonlyMap<number, AppendedShard>> {
    const kept = [...new Set(indexes)].flatMap((index) => this.#kept.get(index) ?? []);
    const missing = indexes.filter((index) => !this.#kept.has(index));
    for (const shard of kept) {
      this.#kept.delete(shard.index);
      this.#keptBytes -= bytesOf(shard);
    }
    const read = missing.length === 0 ? [] : await this.#store.appendedShards(this.#job, missing);
    return new Map([...kept, ...read].map((shard) => [shard.index, shard]));
  }
}
