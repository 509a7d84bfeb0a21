import { closeSync, fstatSync, openSync } from 'node:fs';
import path from 'node:path';
import { setImmediate as yieldToEventLoop } from 'node:timers/promises';

import { runBatches } from './batches.ts';
import { checkBlock, checkBuffers } from './check-launch.ts';
import { type KernelState, restoreCheckpoint, writeCheckpoint } from './checkpoint-file.ts';
import type { KernelDevice, Launch } from './device.ts';
import type { KernelEvent, KernelTask } from './protocol.ts';
import { download, paddedSize, type SizedBuffer, upload } from './transfer.ts';

/** Progress is reported at most this often, and at most once for each thousandth of the steps. */
const PROGRESS_MS = 200;

export interface Execution {
  readonly emit: (event: KernelEvent) => void;
  /** Whether a checkpoint was asked for since the last call. */
  readonly takeCheckpointRequest: () => boolean;
  /** Called before each allocation. */
  readonly allocating: (bytes: number) => void;
  readonly now: () => number;
}

/** Compiles a kernel, runs its steps and writes its output, on any back end. */
export async function execute<B>(device: KernelDevice<B>, task: KernelTask, execution: Execution): Promise<void> {
  const { program, outputBytes, checkpoints } = task;
  const inputFile = openSync(task.inputPath, 'r');
  const outputFile = openSync(task.outputPath, 'r+');
  try {
    const inputBytes = fstatSync(inputFile).size;
    const kernel = await device.compile(program);
    if (kernel.limits !== null) checkBlock(program, kernel.limits);
    const named = task.buffers.map(({ name, bytes }) => ({ name: `the buffer ${name}`, bytes }));
    checkBuffers([{ name: 'the input', bytes: inputBytes }, { name: 'the output', bytes: outputBytes }, ...named], device);

    const allocate = async (bytes: number): Promise<SizedBuffer<B>> => {
      execution.allocating(bytes);
      return { handle: await device.allocate(paddedSize(bytes)), bytes };
    };
    const input = await allocate(inputBytes);
    const output = await allocate(outputBytes);
    const buffers: SizedBuffer<B>[] = [];
    for (const { bytes } of named) buffers.push(await allocate(bytes));
    await upload(device, input, inputFile);

    const launch = kernel.bind({ input: input.handle, output: output.handle, named: buffers.map(({ handle }) => handle) });
    await runSteps(launch, { device, identity: checkpoints?.identity ?? '', buffers: [output, ...buffers] }, task, execution);
    await download(device, output, outputFile);
  } finally {
    closeSync(inputFile);
    closeSync(outputFile);
  }
}

async function runSteps<B>(launch: Launch, state: KernelState<B>, { steps, checkpoints }: KernelTask, execution: Execution): Promise<void> {
  const { emit, now } = execution;
  const first = checkpoints?.from === undefined ? 0 : await restoreCheckpoint(checkpoints.from, state, steps);
  if (first > 0) emit({ log: `resumed from the checkpoint of step ${first}` });
  let reported = { steps: first, at: Number.NEGATIVE_INFINITY };
  let savedAt = now();
  for await (const done of runBatches(launch, first, steps, now)) {
    const isDue = now() - reported.at >= PROGRESS_MS && done - reported.steps >= steps / 1000;
    if (steps > 1 && (isDue || done === steps)) {
      reported = { steps: done, at: now() };
      emit({ progress: done });
    }
    // CUDA and Metal wait without yielding, and the agent's requests and the memory watch need the event loop.
    await yieldToEventLoop();
    if (checkpoints === undefined || done === steps) continue;
    if (!execution.takeCheckpointRequest() && now() - savedAt < checkpoints.everyMs) continue;
    await writeCheckpoint(path.join(checkpoints.folder, String(done)), state, done);
    emit({ checkpoint: done });
    savedAt = now();
  }
}
