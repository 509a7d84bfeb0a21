/** How a job's shards differed from the local command. Each text is one line without control characters. */
export interface Missed {
  /** Why a result is not the local one, and the options that fix it. */
  readonly warnings: readonly string[];
  /** What was not checked, and what the sandbox has refused a failed shard. */
  readonly notes: readonly string[];
}

/** For text that has names from another machine. */
export function printable(text: string): string {
  return text.replaceAll(/[\p{C}\p{Zl}\p{Zp}]/gu, '\ufffd');
}
