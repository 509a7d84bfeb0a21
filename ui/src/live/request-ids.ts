import { GridProblem, isTransient } from './problem.ts';
import { randomId } from './random-id.ts';

/**
 * Returns a function that gives a request an id. The same request gets the same id until the grid has performed or refused it, so repeating
 * it after a lost response has one effect.
 */
export function createRequestIds(): <T>(request: unknown, send: (id: string) => Promise<T>) => Promise<T> {
  const unanswered = new Map<string, string>();
  return async (request, send) => {
    const text = JSON.stringify(request);
    const id = unanswered.get(text) ?? randomId();
    unanswered.delete(text);
    try {
      return await send(id);
    } catch (error) {
      const isRefused = error instanceof GridProblem && !isTransient(error.problem) && error.problem.code !== 'INTERNAL';
      if (!isRefused) unanswered.set(text, id);
      throw error;
    }
  };
}
