/** Which entities wait for the replies of which others. An entity handles one message at a time, so a cycle would never end. */
export class AskGraph {
  readonly #waits = new Map<string, string[]>();

  /** Records that `from` waits for `to`. If that would close a cycle, it records nothing and returns the text of the error. */
  add(from: string, to: string): string | null {
    const path = this.#path(to, from);
    if (path !== null) return `the ask would never be answered, because these entities wait for each other: ${[from, ...path].join(' → ')}`;
    const targets = this.#waits.get(from);
    if (targets === undefined) this.#waits.set(from, [to]);
    else targets.push(to);
    return null;
  }

  /** Removes one wait for `to`, or without it all waits of `from`. */
  remove(from: string, to?: string): void {
    const targets = this.#waits.get(from) ?? [];
    const at = to === undefined ? -1 : targets.indexOf(to);
    if (at >= 0) targets.splice(at, 1);
    if (to === undefined || targets.length === 0) this.#waits.delete(from);
  }

  #path(start: string, end: string): string[] | null {
    const before = new Map<string, string | undefined>([[start, undefined]]);
    for (const name of before.keys()) for (const next of this.#waits.get(name) ?? []) if (!before.has(next)) before.set(next, name);
    if (!before.has(end)) return null;
    const path = [];
    for (let name: string | undefined = end; name !== undefined; name = before.get(name)) path.push(name);
    return path.reverse();
  }
}

/** A plain Error, so that the turn fails. A handler that rethrows a Refusal would commit what its turn has done so far. */
export function askAfterTell(target: string, message: string): Error {
  return new Error(
    `a turn cannot ask ${target} '${message}' after a tell to it, because the tell is delivered when the turn has ended: ask first, or make both asks or both tells`,
  );
}
