import { closeSync, openSync, unlinkSync, writeSync } from 'node:fs';

import type { AttemptRequest, CheckpointLine, CheckpointOrder } from './attempt-protocol.ts';
import { CheckpointRefused, PAGE, readCheckpoint, writeCheckpoint } from './checkpoint-file.ts';
import { type fileSink, type fileSource, isSystemError } from './standard-streams.ts';
import type { WasiRun } from './wasi.ts';

const LINES = 1;

export type Checkpoints = WasiRun;

interface Streams {
  readonly stdin: ReturnType<typeof fileSource>;
  readonly stdout: ReturnType<typeof fileSink>;
  /** Descriptor of the output's file. */
  readonly output: number;
  /** Shared with another thread: 1 when one is wanted before its time. */
  readonly wanted: Int32Array<SharedArrayBuffer>;
}

/**
 * Makes checkpoints between the steps of a run, whenever it is time, and begins it from one when it is told to.
 *
 * @throws CheckpointRefused when the one to begin from is no good; nothing was written then
 */
export function checkpointsOf(request: AttemptRequest, order: CheckpointOrder, streams: Streams): Checkpoints {
  const { stdin, stdout, output, wanted } = streams;
  let made = 0;
  let last = performance.now();
  const between: WasiRun['between'] = ({ steps, memory, save, nanoseconds, random }) => {
    if (save === null || (performance.now() - last < order.everyMs && Atomics.load(wanted, 0) === 0)) return;
    Atomics.store(wanted, 0, 0);
    save();
    stdout.flush();
    const state = { steps, inputRead: stdin.position(), nanoseconds, random };
    const next = made + 1;
    const isKept = keepFile(`${order.folder}/${next}`, (file) =>
      writeCheckpoint(file, order, { ...state, memory: new Uint8Array(memory.buffer), output }),
    );
    last = performance.now();
    if (!isKept) return;
    made = next;
    writeSync(LINES, `${JSON.stringify({ checkpoint: made, steps } satisfies CheckpointLine)}\n`);
  };
  if (order.from === undefined) return { between };

  const file = openSync(order.from, 'r');
  const { pages, restore, output: written, ...from } = readCheckpoint(file, order, request);
  stdin.seek(from.inputRead);
  for (const piece of written()) stdout.write(piece);
  return {
    between,
    from: {
      ...from,
      fill(memory) {
        const more = pages - memory.buffer.byteLength / PAGE;
        if (more < 0) throw new CheckpointRefused('its memory is smaller than the module begins with');
        // What is added to it holds zeros already.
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

/** Writes a new file whole. False when the system does not take it, as on a full disk: nothing is left of it then, and the run goes on. */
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
      // It was never there; or it stays, and the next one of this name tries again to get rid of it.
    }
    return false;
  }
}
