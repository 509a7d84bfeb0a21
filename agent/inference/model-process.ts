/** The memory limit of a process that holds a model, for any engine. */

/** The margin on the estimate. Outside Linux, the measured memory may also include the mapped weights. */
const SLACK = process.platform === 'linux' ? 1.25 : 2.25;

/** The limit in bytes, as `ownBytes` counts them. It also applies to a model on GPUs, whose weights pass through main memory. */
export function maxBytes(memoryBytes: number, overheadBytes: number): number {
  return Math.ceil(memoryBytes * SLACK) + overheadBytes;
}
