/**
 * The protocol between the agent and a WASM runner, on the runner's standard input and output. A frame is a type (u8), the length of its
 * payload (u32, little-endian) and the payload.
 *
 * For each attempt the agent sends `input` (unless the request names a file) and `request`. The runner sends any number of `stdout`,
 * `stderr` and `checkpoint` frames, and then one `verdict`. The runner exits when its standard input closes.
 */
export const FRAME = {
  /** The module's standard input. */
  input: 1,
  /** An `AttemptRequest` as JSON. */
  request: 2,
  /** Requests a checkpoint after the current step. It has no payload. */
  checkpointNow: 3,
  stdout: 4,
  stderr: 5,
  /** A `CheckpointMade` as JSON. */
  checkpoint: 6,
  /** A `Verdict` (`child-verdict.ts`) as JSON. */
  verdict: 7,
} as const;

/** What all attempts of a runner have in common. It is the runner's only argument, as JSON. */
export interface RunnerSettings {
  modulePath: string;
  memoryMiB: number;
  /** The limit for the whole process. It is far above `memoryMiB`, so only a module that makes the compiler allocate reaches it. */
  processMiB: number;
}

export interface AttemptRequest {
  args: string[];
  /** Left out: the input is the preceding `input` frame. */
  inputPath?: string;
  /** Left out: the runner makes no checkpoints. */
  checkpoints?: CheckpointRequest;
}

export interface CheckpointRequest {
  everyMs: number;
  /** The runner writes checkpoints here, as files named 1, 2, 3, ... */
  folder: string;
  /** The SHA-256 of the module, and the digest of the shard's arguments and input. Each checkpoint contains both. */
  module: string;
  inputDigest: string;
  /** The checkpoint to resume from. */
  from?: string;
  /** The file to which the agent writes the `stdout` frames. A checkpoint contains a copy of it. */
  outputPath: string;
  outputMiB: number;
}

/** Reports a checkpoint that is complete in the folder. */
export interface CheckpointMade {
  checkpoint: number;
  steps: number;
}

/** What the runner's main thread passes to its I/O thread. The threads share memory because a module blocks the main thread. */
export interface IoThreadData extends RunnerSettings {
  /** One Int32, which is 1 while a checkpoint is requested. */
  checkpointRequested: SharedArrayBuffer;
  outbox: SharedArrayBuffer;
}

/** What the I/O thread posts to the main thread. */
export interface ReceivedAttempt {
  request: AttemptRequest;
  input: Uint8Array;
}

const HEADER_BYTES = 5;

export function encodeFrame(type: number, payload: Uint8Array | string = ''): Buffer {
  const bytes = typeof payload === 'string' ? Buffer.from(payload) : payload;
  const frame = Buffer.allocUnsafe(HEADER_BYTES + bytes.length);
  frame.writeUInt8(type);
  frame.writeUInt32LE(bytes.length, 1);
  frame.set(bytes, HEADER_BYTES);
  return frame;
}

/**
 * Returns a function that takes the chunks of a stream and calls `receive` for each complete frame. That function returns false from the
 * moment that a frame announces more than `maxPayloadBytes`.
 */
export function frameDecoder(maxPayloadBytes: number, receive: (type: number, payload: Buffer) => void): (chunk: Buffer) => boolean {
  let chunks: Buffer[] = [];
  let buffered = 0;
  let needed = HEADER_BYTES;
  return (chunk) => {
    if (needed > HEADER_BYTES + maxPayloadBytes) return false;
    chunks.push(chunk);
    buffered += chunk.length;
    if (buffered < needed) return true;
    let rest = chunks.length === 1 ? chunk : Buffer.concat(chunks);
    for (;;) {
      needed = HEADER_BYTES + (rest.length < HEADER_BYTES ? 0 : rest.readUInt32LE(1));
      if (needed > HEADER_BYTES + maxPayloadBytes) return false;
      if (rest.length < needed) break;
      receive(rest.readUInt8(), rest.subarray(HEADER_BYTES, needed));
      rest = rest.subarray(needed);
    }
    chunks = rest.length === 0 ? [] : [rest];
    buffered = rest.length;
    return true;
  };
}
