import type { AttemptSpec } from '#contract/agent/agent-link.ts';
import type { Vitals } from '#contract/agent/vitals.ts';

import type { ProcessTree } from '../sandbox/process-tree.ts';

/** Paging takes time, so it begins when less than this share of the memory is available. */
const PAGE_BELOW = 0.5;

/** An attempt with secrets is never paged out, because swap may keep data after its job was erased. The limits may forbid it too. */
export function mayPageOut({ process }: Pick<AttemptSpec, 'process'>, { limits = [] }: Pick<Vitals, 'limits'>): boolean {
  return process?.access?.credentials === undefined && limits.every(({ paging }) => paging !== 'forbid');
}

/** The paging of an attempt during one suspension. A user who needs memory does not wait for it: the attempt is then released. */
export class Paging {
  /** Known once the paging has ended. */
  residentBytes: number | undefined;
  #hasStarted = false;

  /** @param freeShare the available share of the machine's memory */
  review(sandbox: Pick<ProcessTree, 'pageOut'> | null | undefined, freeShare: number): void {
    if (sandbox?.pageOut === undefined || this.#hasStarted || freeShare >= PAGE_BELOW) return;
    this.#hasStarted = true;
    void sandbox.pageOut().then((bytes) => (this.residentBytes = bytes));
  }
}
