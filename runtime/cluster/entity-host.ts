import type { Admission } from '#runtime/actor/ref.ts';

/** Receives the messages of one kind of entity, for the partitions that this node owns. */
export interface EntityHost {
  /** The node now owns these partitions. Their messages are delivered after the returned promise has settled. */
  activate(epochs: ReadonlyMap<number, number>): Promise<void>;
  /**
   * Stops the entities of these partitions. When it resolves, all their writes are complete. `lost` means that another node already owns
   * them, so nothing more can be written.
   */
  deactivate(partitions: readonly number[], why: 'handed-off' | 'lost'): Promise<void>;
  tell(id: string, name: string, payload: unknown): Admission;
  ask(id: string, name: string, payload: unknown, timeoutMs: number): Promise<unknown>;
}
