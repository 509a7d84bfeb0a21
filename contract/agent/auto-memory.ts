/** The initial memory limit of a command whose submitter gave none. Its spec has `autoMemory` (actors/services/scheduling/memory.ts). */
export const DEFAULT_RUN_MIB = 2048;

/** Why an agent releases an attempt that uses more than its reservation. */
export const CROWDED = 'the shards on its machine together needed more memory than the machine may give';

/** What an attempt may use, and what its machine keeps free for it. */
export type AttemptMemory = Readonly<{ limitMiB: number; reservedMiB: number }>;

type MemoryFields = Readonly<{ run?: unknown; autoMemory?: true | undefined; limits?: { readonly memoryMiB: number } }>;

/** Whether the grid chooses the job's memory limit. It does not if someone copied the spec and changed the limit. */
export function hasAutoMemory({ run, autoMemory, limits }: MemoryFields): boolean {
  return autoMemory === true && run !== undefined && limits?.memoryMiB === DEFAULT_RUN_MIB;
}
