import { closeSync, fstatSync, openSync, unlinkSync } from 'node:fs';

import type { CheckpointMade, CheckpointRequest } from './attempt-protocol.ts';
import { CheckpointRefused, PAGE, readCheckpoint, writeCheckpoint } from './checkpoint-file.ts';
import type { OutputSink } from './outbox.ts';
import { isSystemError, type SeekableSource } from './standard-streams.ts';
import type { WasiRun } from './wasi.ts';

interface Streams {
  readonly stdin: SeekableSource;
  readonly stdout: OutputSink;
  /** The descriptor of the file to which the agent writes the standard output. */
  readonly output: number;
  /** Shared with the I/O thread, which sets it to 1 to request a checkpoint before the interval is over. */
  readonly requested: Int32Array<SharedArrayBuffer>;
  readonly report: (made: CheckpointMade) => void;
}

/**
 * Makes checkpoints between the steps of a run, and resumes the run from `order.from` if that is given.
 *
 * @throws CheckpointRefused if the checkpoint to resume from is invalid; nothing has been written then
 */
export function checkpointsOf(order: CheckpointRequest, memoryMiB: number, streams: Streams): WasiRun {
  const { stdin, stdout, output, requested, report } = streams;
  let made = 0;
  let last = performance.now();
  const between: WasiRun['between'] = ({ steps, memory, save, nanoseconds, random }) => {
    if (save === null || (performance.now() - last < order.everyMs && Atomics.load(requested, 0) === 0)) return;
    Atomics.store(requested, 0, 0);
    save();
    waitForSize(output, stdout.flush());
    const state = { steps, inputRead: stdin.position(), nanoseconds, random };
    const next = made + 1;
    const isKept = keepFile(`${order.folder}/${next}`, (file) =>
      writeCheckpoint(file, order, { ...state, memory: new Uint8Array(memory.buffer), output }),
    );
    last = performance.now();
    if (!isKept) return;
    made = next;
    report({ checkpoint: made, steps });
  };
  if (order.from === undefined) return { between };

  const file = openSync(order.from, 'r');
  const { pages, restore, output: written, ...from } = readCheckpoint(file, order, { memoryMiB, outputMiB: order.outputMiB });
  stdin.seek(from.inputRead);
  for (const piece of written()) stdout.write(piece);
  return {
    between,
    from: {
      ...from,
      fill(memory) {
        const more = pages - memory.buffer.byteLength / PAGE;
        if (more < 0) throw new CheckpointRefused('its memory is smaller than the module begins with');
        // The pages that `grow` adds are already zero.
        new Uint8Array(memory.buffer).fill(0);
        try {
          memory.grow(more);
        } catch {
          throw new CheckpointRefused('its memory is larger than the module may have');
        }
        restore(new Uint8Array(memory.buffer));
        closeSync(file);
      },
    },
  };
}

/** Blocks until the agent has written the output so far. An agent that cannot write it kills the runner. */
function waitForSize(file: number, bytes: number): void {
  const never = new Int32Array(new SharedArrayBuffer(4));
  while (fstatSync(file).size < bytes) Atomics.wait(never, 0, 0, 1);
}

/** Writes a new file. If a system call fails, as on a full disk, it removes the file and returns false, and the run continues. */
function keepFile(path: string, write: (file: number) => void): boolean {
  try {
    const file = openSync(path, 'wx', 0o600);
    try {
      write(file);
    } finally {
      closeSync(file);
    }
    return true;
  } catch (error) {
    if (!isSystemError(error)) throw error;
    try {
      unlinkSync(path);
    } catch {
      // The file was never created, or the next checkpoint of this name tries again to remove it.
    }
    return false;
  }
}
