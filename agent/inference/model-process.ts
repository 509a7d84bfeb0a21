/** What holds for every process that has a model in its memory, whatever program it runs. */

/** Estimates are no measurements. Where only all of a process's pages can be counted, the mapped weights may be among them besides. */
const SLACK = process.platform === 'linux' ? 1.25 : 2.25;

/** Bytes that the process may have, as `ownBytes` counts them. On GPUs too: what is loaded to them lies here meanwhile. */
export function mostBytes(memoryBytes: number, overheadBytes: number): number {
  return Math.ceil(memoryBytes * SLACK) + overheadBytes;
}
