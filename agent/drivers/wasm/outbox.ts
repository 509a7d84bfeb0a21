import { encodeFrame, FRAME } from './attempt-protocol.ts';
import type { ByteSink } from './standard-streams.ts';

/**
 * Buffers what a runner sends to the agent, in memory that both of its threads share. The main thread appends a module's output without a
 * lock or a system call. Either thread may flush, under a lock; the I/O thread does so periodically, because a module may compute for hours
 * after its last write.
 *
 * Standard output is the result, so a full buffer is flushed and the module waits for the agent. Standard error has no limit and must not
 * overload the agent: after the first full buffer of an attempt, a full buffer loses its older half, and a line says how many bytes are
 * missing. The agent keeps only the head and the tail of a log, and both arrive complete.
 */

const STDOUT_BYTES = 64 * 1024;
export const STDERR_BYTES = 1024 * 1024;

/** Indices of the Int32 fields. Of each stream's buffer, the bytes from `sent` to `end` are pending. */
const LOCK = 0;
const STDOUT = { sent: 1, end: 2 } as const;
const STDERR = { sent: 3, end: 4 } as const;
const OMITTED_AT = 24;
const BUFFERS_AT = 32;

export interface StreamOutbox {
  /** Returns the streams of a new attempt. Only the main thread may call it. */
  open(): { readonly stdout: OutputSink; readonly stderr: ByteSink };
  /** Sends the pending output. */
  flush(): void;
  /** Sends the pending output and then a message as JSON. */
  send(type: number, message: unknown): void;
}

export interface OutputSink extends ByteSink {
  /** Sends the pending output, and returns the number of bytes that the attempt has written. */
  flush(): number;
}

export function allocateOutbox(): SharedArrayBuffer {
  return new SharedArrayBuffer(BUFFERS_AT + STDOUT_BYTES + STDERR_BYTES);
}

/** @param transmit writes whole frames, and returns when they are written */
export function createOutbox(memory: SharedArrayBuffer, transmit: (frames: Uint8Array) => void): StreamOutbox {
  const fields = new Int32Array(memory, 0, OMITTED_AT / 4);
  const omitted = new Float64Array(memory, OMITTED_AT, 1);
  const stdout = { ...STDOUT, type: FRAME.stdout, buffer: new Uint8Array(memory, BUFFERS_AT, STDOUT_BYTES) };
  const stderr = { ...STDERR, type: FRAME.stderr, buffer: new Uint8Array(memory, BUFFERS_AT + STDOUT_BYTES, STDERR_BYTES) };
  type Stream = typeof stdout | typeof stderr;

  function locked(work: () => void): void {
    while (Atomics.compareExchange(fields, LOCK, 0, 1) !== 0) Atomics.wait(fields, LOCK, 1);
    try {
      work();
    } finally {
      Atomics.store(fields, LOCK, 0);
      Atomics.notify(fields, LOCK);
    }
  }

  function takePending(stream: Stream): Buffer[] {
    const end = Atomics.load(fields, stream.end);
    const sent = Atomics.exchange(fields, stream.sent, end);
    if (sent === end) return [];
    const frame = encodeFrame(stream.type, stream.buffer.subarray(sent, end));
    if (stream === stdout || omitted[0] === 0) return [frame];
    const note = encodeFrame(stream.type, `\n[${omitted[0]} bytes omitted]\n`);
    omitted[0] = 0;
    return [note, frame];
  }

  function flush(...more: Buffer[]): void {
    locked(() => {
      const frames = [...takePending(stdout), ...takePending(stderr), ...more];
      if (frames.length > 0) transmit(Buffer.concat(frames));
    });
  }

  function drain(stream: Stream): void {
    locked(() => {
      for (const frame of takePending(stream)) transmit(frame);
      Atomics.store(fields, stream.sent, 0);
      Atomics.store(fields, stream.end, 0);
    });
  }

  function dropOlderStderr(): void {
    const half = STDERR_BYTES / 2;
    locked(() => {
      const sent = Atomics.load(fields, stderr.sent);
      omitted[0] = (omitted[0] ?? 0) + Math.max(0, half - sent);
      stderr.buffer.copyWithin(0, half);
      Atomics.store(fields, stderr.sent, Math.max(0, sent - half));
      Atomics.store(fields, stderr.end, half);
    });
  }

  function append(stream: Stream, bytes: Uint8Array, makeSpace: () => void): void {
    for (let at = 0; at < bytes.length;) {
      if (Atomics.load(fields, stream.end) === stream.buffer.length) makeSpace();
      const end = Atomics.load(fields, stream.end);
      const length = Math.min(bytes.length - at, stream.buffer.length - end);
      stream.buffer.set(length === bytes.length ? bytes : bytes.subarray(at, at + length), end);
      Atomics.store(fields, stream.end, end + length);
      at += length;
    }
  }

  return {
    open() {
      drain(stdout);
      drain(stderr);
      let written = 0;
      let isHeadSent = false;
      const drainStdout = (): void => drain(stdout);
      const makeStderrSpace = (): void => {
        if (isHeadSent) dropOlderStderr();
        else drain(stderr);
        isHeadSent = true;
      };
      return {
        stdout: {
          write(bytes) {
            written += bytes.length;
            append(stdout, bytes, drainStdout);
          },
          flush() {
            drain(stdout);
            return written;
          },
        },
        stderr: { write: (bytes) => append(stderr, bytes, makeStderrSpace) },
      };
    },
    flush: () => flush(),
    send: (type, message) => flush(encodeFrame(type, JSON.stringify(message))),
  };
}
