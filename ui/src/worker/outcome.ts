import type { ProblemJson } from '#contract/api/live.ts';
import { GridError } from '#runtime/errors.ts';

import { asProblem } from '../live/problem.ts';

/** The result of a call to a Web Worker. A failure is returned as data, because a thrown error loses its fields on the way. */
export type Outcome<T> = { readonly value: T } | { readonly problem: ProblemJson };

export async function outcomeOf<T>(work: () => Promise<T>): Promise<Outcome<T>> {
  try {
    return { value: await work() };
  } catch (error) {
    if (!(error instanceof GridError)) return { problem: asProblem(error, { code: 'INTERNAL', message: String(error) }) };
    const { code, message, path, fix } = error;
    return { problem: { code, message, ...(path !== undefined && { path }), ...(fix !== undefined && { fix }) } };
  }
}
