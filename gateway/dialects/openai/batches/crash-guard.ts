import type { BatchUpdate } from '#store/rows.ts';

/**
 * Finds the batch that crashes its coordinator. A dead process cannot say why it died, so a batch stores a risk before it works, which is
 * added to its suspicion if its holder is lost. An ordinary stop adds nothing.
 *
 *   trusted ──two lost holders──▶ on probation ──two more, each in one of its own steps, and no new result──▶ failed
 *      ◀──────the lines that may have been in flight have results──────┘
 *
 * On probation, a batch runs one line at a time, and its steps take turns with those of other batches. A crash with another cause, or a
 * kill, therefore counts only if it hits one of these short steps. While the model works on its line, it counts a tenth.
 */

const RISK = { working: 10, waiting: 1, idle: 0 };
const PROBATION = 2 * RISK.working;
const FAILURE = 4 * RISK.working;
/** The first lines to run include all that were in flight or unwritten, unless the batch had more than its minimum of lanes. */
const SUSPECT_LINES = 100;

export interface CrashGuardOptions {
  readonly suspicion: number;
  readonly update: (update: BatchUpdate) => Promise<unknown>;
  /** Runs the steps of all batches one at a time. */
  readonly inTurn: <T>(step: () => Promise<T>) => Promise<T>;
}

export class CrashGuard {
  readonly #options: CrashGuardOptions;
  #suspicion: number;
  #cleared = 0;

  constructor(options: CrashGuardOptions) {
    this.#options = options;
    this.#suspicion = options.suspicion;
  }

  get isOnProbation(): boolean {
    return this.#suspicion >= PROBATION;
  }

  get hasFailed(): boolean {
    return this.#suspicion >= FAILURE;
  }

  /** Whether a coordinator was lost even while it delivered the results of the failed batch. */
  get hasFailedAgain(): boolean {
    return this.#suspicion >= FAILURE + RISK.working;
  }

  /** Stores the state. Call it before any work. */
  async save(): Promise<void> {
    await this.#options.update({ suspicion: this.#suspicion, risk: this.isOnProbation ? RISK.idle : RISK.working });
  }

  /** Runs work of the coordinator itself. @param then what the batch does afterwards */
  step<T>(work: () => Promise<T>, then: keyof typeof RISK = 'idle'): Promise<T> {
    const { update, inTurn } = this.#options;
    if (!this.isOnProbation) return work();
    return inTurn(async () => {
      await update({ risk: RISK.working });
      try {
        return await work();
      } finally {
        await update({ risk: RISK[then] });
      }
    });
  }

  /** @param position of the line in the order in which the lines have started since the batch was resumed */
  async answered(position: number): Promise<void> {
    if (position >= SUSPECT_LINES) return;
    const suspicion = ++this.#cleared === SUSPECT_LINES ? 0 : Math.min(this.#suspicion, PROBATION);
    if (suspicion === this.#suspicion) return;
    this.#suspicion = suspicion;
    await this.save();
  }
}
