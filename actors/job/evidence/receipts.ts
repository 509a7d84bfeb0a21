import type { Services } from '#actors/services.ts';
import { wasEntered } from '#contract/exec/entered.ts';
import { shardCount } from '#contract/jobs/job-spec.ts';
import type { LogProof } from '#contract/receipts/manifest-log.ts';
import { ProvingTree } from '#contract/receipts/merkle.ts';
import { receiptNote } from '#contract/receipts/notes.ts';
import { makeReceipt, Manifest, type Receipt } from '#contract/receipts/receipt.ts';
import { sha256 } from '#runtime/identity/digest.ts';
import type { JobRow, ManifestRow } from '#store/rows.ts';

import { comparedOutputs, leafHashesOf, leavesOf } from './manifest.ts';
import { readEvidence } from './read-evidence.ts';
import type { SealedLog } from './sealed-log.ts';

/** The number of leaves in cached trees, at 64 bytes each. The most recently used tree is kept whatever its size. */
const MAX_CACHED_LEAVES = 1_000_000;

type Source = Pick<Services, 'store' | 'objects'>;

interface CachedProofs {
  readonly leaves: number;
  readonly tree: Promise<ProvingTree>;
  /** Null: the job is not in the log. */
  readonly log: Promise<LogProof | null>;
}

/**
 * Makes the receipts of sealed jobs. A job's Merkle tree is built once and cached, after which a receipt needs only the evidence of its own
 * shard.
 */
export class Receipts {
  readonly #source: Source;
  readonly #log: Pick<SealedLog, 'entry'>;
  /** Keyed by the manifest's signature, the most recently used last. */
  readonly #remembered = new Map<string, CachedProofs>();

  constructor(source: Source, log: Pick<SealedLog, 'entry'>) {
    this.#source = source;
    this.#log = log;
  }

  /** Clears the cache after a database outage, which may have lost the last commits. */
  reload(): void {
    this.#remembered.clear();
  }

  /**
   * Yields receipts in shard order, one window at a time, because those of a large job do not fit into memory. An `index` of null means all
   * shards.
   */
  async *of(job: JobRow, row: ManifestRow, index: number | null): AsyncGenerator<readonly Receipt[]> {
    if (index !== null && index >= shardCount(job.spec)) return;
    const manifest = Manifest.parse(JSON.parse(row.body));
    const remembered = this.#proofsOf(job, row);
    const [tree, log] = await Promise.all([remembered.tree, remembered.log]);
    const only = index === null ? undefined : { from: index, to: index + 1 };
    for await (const evidence of readEvidence(this.#source, job, only)) {
      const shards = index === null ? evidence.shards : evidence.shards.filter((shard) => shard.index === index);
      yield leavesOf({ ...evidence, shards }).map((leaf): Receipt => {
        const compared = comparedOutputs(leaf, evidence.votes);
        const isEntered = leaf.votes.some(({ fence }) => wasEntered(job, leaf.shard, fence));
        const outputs = isEntered ? { ...compared, ...receiptNote('entered', sha256) } : compared;
        const receipt = makeReceipt({ manifest, manifestSignature: row.signature, tree }, leaf);
        return { ...receipt, ...(outputs === undefined ? {} : { outputs }), ...(log === null ? {} : { log }) };
      });
    }
  }

  #proofsOf(job: JobRow, row: ManifestRow): CachedProofs {
    const { signature } = row;
    const known = this.#remembered.get(signature);
    const entry = known ?? { leaves: shardCount(job.spec), tree: this.#buildTree(job), log: this.#log.entry(row) };
    this.#remembered.delete(signature);
    this.#remembered.set(signature, entry);
    if (known === undefined) {
      // A failed read must not stay in the cache.
      for (const read of [entry.tree, entry.log]) read.catch(() => this.#remembered.delete(signature));
      this.#evict();
    }
    return entry;
  }

  #evict(): void {
    let leaves = 0;
    for (const [signature, entry] of [...this.#remembered].reverse()) {
      leaves += entry.leaves;
      if (leaves > MAX_CACHED_LEAVES && leaves > entry.leaves) this.#remembered.delete(signature);
    }
  }

  async #buildTree(job: JobRow): Promise<ProvingTree> {
    const tree = new ProvingTree(shardCount(job.spec), sha256);
    for await (const evidence of readEvidence(this.#source, job)) {
      for (const hash of leafHashesOf(evidence.shards, leavesOf(evidence))) tree.push(hash);
    }
    return tree;
  }
}
