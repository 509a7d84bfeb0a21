import { Refusal } from '#runtime/actor/errors.ts';
import { messageOf } from '#runtime/errors.ts';

/** The result of one check of this installation. */
export interface Finding {
  readonly check: string;
  readonly state: 'ok' | 'warn' | 'fail';
  readonly detail: string;
  /** What to do about it; present unless it is `ok`. */
  readonly fix?: string;
}

export type Verdict = Omit<Finding, 'check'>;

export const ok = (detail: string): Verdict => ({ state: 'ok', detail });
export const warn = (detail: string, fix: string): Verdict => ({ state: 'warn', detail, fix });
export const fail = (detail: string, fix: string): Verdict => ({ state: 'fail', detail, fix });

/** The fix for a failed self-test. */
export const REPORT = 'attach the output of `corpgrid doctor --report -` to a bug';
const UNEXPECTED = 'unexpected error: the message above names the operation that failed';

/** Runs a check and turns an error that it throws into its finding, so that the other checks still run. `advice` is for an error without a fix. */
export async function runCheck(check: string, work: () => Promise<Verdict> | Verdict, advice = UNEXPECTED): Promise<Finding> {
  try {
    return { check, ...(await work()) };
  } catch (error) {
    const detail = messageOf(error);
    const fix = Refusal.is(error) ? error.fix : undefined;
    return { check, ...fail(detail, fix ?? advice) };
  }
}
