import type { Fence, ObjectRef } from '#contract/primitives.ts';
import type { ShardOutcome } from '#store/appended-shards.ts';
import type { Change, Outcome } from '#store/changes.ts';
import { isHandedOver } from '#store/stale-epoch.ts';

import type { QuorumScope } from './quorum-scope.ts';

/** Commits the changes of one QuorumActor, and tells the JobActor in one message what each commit has decided. */
export class VoteCommits {
  readonly #scope: QuorumScope;
  readonly #onCommitted: () => void;
  readonly #counted: { index: number; fence: Fence; device: string }[] = [];
  readonly #provisional: { index: number; output: ObjectRef }[] = [];
  readonly #outcomes: ShardOutcome[] = [];

  constructor(scope: QuorumScope, onCommitted: () => void) {
    this.#scope = scope;
    this.#onCommitted = onCommitted;
  }

  submitAll(changes: readonly Change[], committed: (outcomes: readonly Outcome[]) => void): void {
    const { context, services, job, owner, trust } = this.#scope;
    // A client that appends shards (`open`) waits for each result.
    context.pipe(services.commitQueue.submitUnbounded(changes, { soon: job.spec.open !== undefined }), (result) => {
      if (!result.ok) {
        // Another coordinator owns the job, so this actor's state is obsolete.
        if (isHandedOver(result.error)) return context.stop();
        throw result.error;
      }
      for (const { reputations, forgotten } of result.value) {
        // The crash restarts the job, which reads what the database still has.
        if (forgotten) throw new Error(`the database has lost votes of job ${job.id}`);
        if (reputations !== undefined) trust.keep(reputations);
      }
      committed(result.value);
      this.#onCommitted();
      if (this.#counted.length + this.#provisional.length === 0) return;
      owner.decided({ counted: this.#counted.splice(0), provisional: this.#provisional.splice(0), outcomes: this.#outcomes.splice(0) });
    });
  }

  submit(change: Change, committed: (outcome: Outcome) => void): void {
    this.submitAll([change], ([outcome]) => {
      if (outcome !== undefined) committed(outcome);
    });
  }

  /** In a `committed` callback: this vote counts. */
  counted(index: number, fence: Fence, device: string): void {
    this.#counted.push({ index, fence, device });
  }

  /** In a `committed` callback: this output is accepted. */
  provisional(index: number, output: ObjectRef, outcome?: ShardOutcome): void {
    this.#provisional.push({ index, output });
    if (outcome !== undefined) this.#outcomes.push(outcome);
  }
}
