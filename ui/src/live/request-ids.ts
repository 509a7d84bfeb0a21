import { tabStorage } from '../app/storage.ts';
import { checksumOf } from './checksum.ts';
import { GridProblem, isTransient } from './problem.ts';
import { randomId } from './random-id.ts';

/** The ids of the requests without a response, by path and checksum. Like a form's draft, they outlast a reload. */
const ITEM = 'corpgrid.unanswered';
/** After a change of one of these, an earlier response may describe something that is gone, such as a revoked key. */
const REVERSIBLE = /^\/api\/(keys|tokens|pools|tenants|secrets|resources|schedules|notices)\b/;

/** A request that follows later than this is a new one. */
export const REPEATED_WITHIN_MS = 10 * 60_000;

type Unanswered = Record<string, { readonly id: string; readonly at: number }>;
const unanswered = (): Unanswered => JSON.parse(tabStorage.getItem(ITEM) ?? '{}') as Unanswered;

function forget(isAnswered: (name: string) => boolean): void {
  tabStorage.setItem(ITEM, JSON.stringify(Object.fromEntries(Object.entries(unanswered()).filter(([name]) => !isAnswered(name)))));
}

/**
 * Gives a request an id. The same request gets the same id until the grid has performed or refused it, so repeating it after a lost response
 * has one effect.
 */
export async function withId<T>(path: string, request: unknown, send: (id: string) => Promise<T>): Promise<T> {
  const name = `${path} ${checksumOf(request)}`;
  const earlier = unanswered()[name];
  const at = Date.now();
  const id = earlier !== undefined && at < earlier.at + REPEATED_WITHIN_MS ? earlier.id : randomId();
  tabStorage.setItem(ITEM, JSON.stringify({ ...unanswered(), [name]: { id, at } }));
  try {
    const response = await send(id);
    forget((other) => other.startsWith(REVERSIBLE.exec(path)?.[0] ?? name));
    return response;
  } catch (error) {
    if (error instanceof GridProblem && !isTransient(error.problem) && error.problem.code !== 'INTERNAL') forget((other) => other === name);
    throw error;
  }
}
