import type { FoundModel } from './model-pool.protocol.ts';

/** How long a model lookup is cached, so that a busy endpoint does not repeat it for each request. */
const FRESH_MS = 250;

/** Models recently found on any coordinator, by name. The models router writes this cache, and the endpoints read it too. */
export class FoundModels {
  readonly #lately = new Map<string, { readonly at: number; readonly found: FoundModel }>();

  /** Undefined if the model is not cached or its entry has expired. */
  find(name: string, now: number): FoundModel | undefined {
    const known = this.#lately.get(name);
    return known !== undefined && now - known.at < FRESH_MS ? known.found : undefined;
  }

  /** Drops a model under all its names. */
  forget(model: string): void {
    for (const [name, { found }] of this.#lately) if (found.model.name === model) this.#lately.delete(name);
  }

  /** @param at when the lookup started; a `found` of null (no coordinator has the model) deletes the entry */
  remember(name: string, found: FoundModel | null, at: number): void {
    if (found === null) this.#lately.delete(name);
    else this.#lately.set(name, { at, found });
  }
}

/** The model's context in tokens. Undefined if its server has not reported one, and nobody has set one. */
export function knownContext({ model, isContextAssumed }: Pick<FoundModel, 'model' | 'isContextAssumed'>): number | undefined {
  return isContextAssumed === true ? undefined : model.contextSize;
}
