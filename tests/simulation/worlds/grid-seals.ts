import type { AttemptSpec } from '#contract/agent/agent-link.ts';
import { needsOf, type JobSpec } from '#contract/jobs/job-spec.ts';
import { maxErrorOf } from '#contract/jobs/spec/trust.ts';
import type { JobState } from '#contract/jobs/job-states.ts';
import { fenceText } from '#contract/primitives.ts';
import type { Receipt } from '#contract/receipts/receipt.ts';
import { verifyReceipt } from '#contract/receipts/verify-receipt.ts';
import { sha256, sha256Hex } from '#runtime/identity/digest.ts';
import { verify } from '#runtime/identity/verify.ts';
import type { MemoryDatabase } from '#tests/support/memory-store/memory-store.ts';
import type { MemoryJob } from '#tests/support/memory-store/tables.ts';
import { checkpointOf } from '#tests/support/simulated-attempt.ts';

import { outputsOf, type PlannedJob } from './grid-plan.ts';
import type { Violations } from './world.ts';

const STARTED: ReadonlySet<JobState> = new Set(['running', 'sealing', 'done']);

/**
 * The invariants of dependencies, seals and checkpoints. A job starts when all its dependencies are sealed, and uses exactly those results.
 * A seal covers every shard and never changes. An attempt resumes only from a trusted checkpoint of its own shard.
 */
export class SealPromises {
  readonly #violations: Violations;
  readonly #database: MemoryDatabase;
  readonly #jobs: readonly PlannedJob[];
  readonly #right: (job: string, index: number) => string;
  /** Bodies of manifests, by job. */
  readonly #sealed = new Map<string, string>();
  /** The devices that may have made a checkpoint, by its hash. */
  readonly #checkpoints = new Map<string, { readonly job: string; readonly shard: number; readonly device: string }>();

  constructor(
    violations: Violations,
    database: MemoryDatabase,
    { jobs, right }: { jobs: readonly PlannedJob[]; right: (job: string, index: number) => string },
  ) {
    this.#violations = violations;
    this.#database = database;
    this.#jobs = jobs;
    this.#right = right;
  }

  /** Called at a commit that wrote to these partitions. */
  committed(partitions: ReadonlyMap<number, unknown>): void {
    for (const job of this.#database.tables.jobs.values()) {
      if (!partitions.has(job.row.partition)) continue;
      if (STARTED.has(job.row.state)) this.#checkNeeds(job);
      this.#checkSeal(job);
    }
  }

  #checkNeeds({ row: { id, state, spec } }: MemoryJob): void {
    for (const need of needsOf(spec)) {
      const needed = this.#database.tables.jobs.get(need)?.row.state ?? 'nowhere';
      if (needed !== 'done') this.#violations.add(`job ${id} is ${state} and needs ${need}, which is ${needed}`);
    }
    const planned = this.#jobs.find((job) => job.id === id)?.spec.shards;
    if (planned === undefined || !('outputsOf' in planned)) return;
    const source = this.#jobs.find((job) => job.id === planned.outputsOf);
    const due = source === undefined ? [] : outputsOf(source.spec).map((index) => this.#right(source.id, index));
    const inputs = 'inputs' in spec.shards ? spec.shards.inputs.map((input) => input.sha256) : [];
    if (inputs.join(' ') !== due.join(' '))
      this.#violations.add(`job ${id} works on other inputs than the results of ${planned.outputsOf}`);
  }

  #checkSeal({ row: { id, state, spec }, shards }: MemoryJob): void {
    const { manifests, manifestLog } = this.#database.tables;
    const manifest = manifests.get(id);
    if ((manifest !== undefined) !== (state === 'done'))
      this.#violations.add(`job ${id} is ${state} ${manifest ? 'with' : 'without'} a seal`);
    if (manifest === undefined) return;
    const open = shards.filter((shard) => shard.state !== 'sealed').length;
    if (open > 0) this.#violations.add(`the seal of ${id} omits ${open} shards`);
    const maxError = maxErrorOf(spec);
    const doubted = maxError === null ? [] : shards.filter(({ decided }) => (decided?.belief ?? 0) < 1 - maxError);
    if (doubted.length > 0) this.#violations.add(`the seal of ${id} has ${doubted.length} shards whose probability is below the target`);
    const before = this.#sealed.get(id);
    if (before !== undefined && before !== manifest.body) this.#violations.add(`the seal of ${id} was changed`);
    this.#sealed.set(id, manifest.body);
    const entries = manifestLog.filter((entry) => entry.job === id).length;
    if (entries !== 1) this.#violations.add(`the seal of ${id} appears ${entries} times in the log`);
  }

  /** A seal that a failover rolled back may be made again. */
  failedOver(): void {
    for (const id of this.#sealed.keys()) if (!this.#database.tables.manifests.has(id)) this.#sealed.delete(id);
  }

  obeyed(device: string, { job, shard, fence, checkpoint }: AttemptSpec): void {
    if (checkpoint === undefined) return;
    this.#checkpoints.set(sha256Hex(checkpointOf(fence)), { job, shard, device });
    if (checkpoint.from === undefined) return;
    const made = this.#checkpoints.get(checkpoint.from.sha256);
    const spec = this.#jobs.find(({ id }) => id === job)?.spec;
    if (made?.job !== job || made.shard !== shard) this.#violations.add(`${fenceText(fence)} resumes from a checkpoint of another shard`);
    else if (made.device !== device && !this.#isEnough(made.device, spec))
      this.#violations.add(`${device} resumes from the checkpoint of ${made.device} on shard ${shard}, so that work would count twice`);
  }

  /** One vote of this device decides a shard. */
  #isEnough(device: string, spec: JobSpec | undefined): boolean {
    if (spec === undefined || maxErrorOf(spec) === null) return spec?.quorum === 1;
    return this.#database.tables.devices.get(device)?.row.trusted === true;
  }

  /** An ended job is done, unless one of its dependencies was cancelled. */
  isAtEnd({ id, spec, cancelAt }: PlannedJob): boolean {
    const state = this.#stateOf(id);
    if (state === 'done') return true;
    if (state === 'cancelled') return cancelAt !== null;
    // Submitted after that it is refused.
    return (state === undefined || state === 'failed') && needsOf(spec).some((need) => this.#isLost(need));
  }

  /** It can never finish: it was cancelled, failed, or was refused for a missing dependency of its own. */
  #isLost(id: string): boolean {
    const state = this.#stateOf(id);
    if (state !== undefined) return state === 'cancelled' || state === 'failed';
    const planned = this.#jobs.find((job) => job.id === id);
    return planned !== undefined && needsOf(planned.spec).some((need) => this.#isLost(need));
  }

  #stateOf(id: string): JobState | undefined {
    return this.#database.tables.jobs.get(id)?.row.state;
  }

  /** The final check that each shard of the job has a receipt that verifies alone. */
  receipts(id: string, receipts: readonly Receipt[]): void {
    const shards = this.#database.tables.jobs.get(id)?.shards.length;
    if (receipts.length !== shards) this.#violations.add(`job ${id} has ${receipts.length} receipts for ${shards} shards`);
    for (const receipt of receipts) {
      const wrong = verifyReceipt(receipt, { sha256, verify }).checks.find(({ ok }) => !ok);
      if (wrong !== undefined) this.#violations.add(`the receipt of shard ${receipt.leaf.shard} of ${id} is invalid: ${wrong.detail}`);
    }
  }
}
