import type { ListChange } from '#contract/list-change.ts';

type Edited<T> = { [K in keyof T]?: T[K] extends readonly string[] ? string[] | { add: string[]; remove: string[] } : T[K] };

/**
 * The fields of `after` that differ from `before`, and of a list only the added and the removed items. A form sends only these, so that it
 * undoes no change that was made since it opened.
 */
export function edited<T extends object>(before: NoInfer<T>, after: T): Edited<T> {
  const changes = Object.entries(after).flatMap(([name, value]: [string, unknown]) => {
    const old: unknown = Reflect.get(before, name);
    if (JSON.stringify(value) === JSON.stringify(old)) return [];
    return [[name, Array.isArray(value) && Array.isArray(old) ? listEdit(old, value) : value]];
  });
  return Object.fromEntries(changes) as Edited<T>;
}

function listEdit(before: string[], after: string[]): ListChange {
  const remove = before.filter((item) => !after.includes(item));
  return { add: after.filter((item) => !before.includes(item)), remove, ...(after.length === 0 && { mayEmpty: true }) };
}
