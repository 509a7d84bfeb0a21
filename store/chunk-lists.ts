import type { ObjectRef } from '#contract/primitives.ts';

/** Links an object to the object that lists its chunks. Each owner has its own row, so that none learns what others have stored. */
export interface ChunkListRow {
  readonly owner: string;
  readonly object: ObjectRef;
  readonly list: ObjectRef;
}

/** A row keeps its list from the sweep, and is deleted with its object. */
export interface ChunkListMethods {
  /**
   * Does nothing if the owner has a list of the object, or if the object has no row.
   *
   * @param samples prefixes of the smallest chunk hashes, by which `similarObjects` finds the row
   */
  saveChunkList(row: ChunkListRow, samples: readonly number[], at: number): Promise<void>;
  /** The owner's list of each of these objects that has one, by the object's hash. */
  chunkListsOf(owner: string, hashes: readonly string[]): Promise<ReadonlyMap<string, ObjectRef>>;
  /** The owner's rows that have any of these samples: those with the most first, and among them the newest. */
  similarObjects(owner: string, samples: readonly number[], limit: number): Promise<readonly ChunkListRow[]>;
}
