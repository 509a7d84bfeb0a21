import { type CachedSlice, MAX_LISTED_SLICES, type StageInventory } from '#contract/agent/stage-link.ts';

/** This agent's loaded stages, cached slices and measured speeds for split models, which it reports whenever it connects. */
export class StageStore {
  readonly speeds: StageInventory['speeds'] = {};
  #cached: readonly CachedSlice[];
  /** Set by the models actor whenever it starts. */
  loaded: () => StageInventory['loaded'] = () => [];

  constructor(cached: readonly CachedSlice[]) {
    this.#cached = cached.slice(0, MAX_LISTED_SLICES);
  }

  used(slice: CachedSlice): void {
    const others = this.#cached.filter(({ table, from, to }) => table !== slice.table || from !== slice.from || to !== slice.to);
    this.#cached = [slice, ...others].slice(0, MAX_LISTED_SLICES);
  }

  inventory(): StageInventory {
    return { loaded: this.loaded(), cached: [...this.#cached], speeds: { ...this.speeds } };
  }
}
