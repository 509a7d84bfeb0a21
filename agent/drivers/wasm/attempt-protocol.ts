/**
 * What the agent tells a driver's child: one line of JSON on its standard input, which then stays open. Every line after it asks for
 * a checkpoint as soon as one can be made.
 */
export interface AttemptRequest {
  modulePath: string;
  args: string[];
  inputPath: string;
  outputPath: string;
  memoryMiB: number;
  outputMiB: number;
  /** What the whole process may take: far more than an honest module needs, so only malice or a defect gets there. */
  processMiB: number;
  /** Left out: no checkpoints are made. */
  checkpoints?: CheckpointOrder;
}

export interface CheckpointOrder {
  everyMs: number;
  /** Where they are written, as files named 1, 2, 3, ... */
  folder: string;
  /** SHA-256 of the module, and the digest of the shard's arguments and input: stand in each checkpoint. */
  module: string;
  inputDigest: string;
  /** A checkpoint to go on from. */
  from?: string;
}

/** What the child's main thread tells the one that holds the lifeline. */
export interface LifelineOrder {
  /** One: a checkpoint is wanted. The module keeps the main thread busy, so it is told through memory. */
  wanted: SharedArrayBuffer;
  processMiB: number;
}

/** On the child's standard output before its verdict (`child-verdict.ts`), a line for each checkpoint that lies in the folder. */
export interface CheckpointLine {
  checkpoint: number;
  steps: number;
}
