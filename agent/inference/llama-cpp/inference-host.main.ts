import { fileURLToPath } from 'node:url';
import { MessageChannel, receiveMessageOnPort } from 'node:worker_threads';

import { type Remote, wrap } from 'comlink';
import { Piscina } from 'piscina';

import { realHost } from '#runtime/host.ts';
import { HAS_ANONYMOUS_FILES } from '#runtime/os/anonymous-file.ts';
import { watchMemory } from '#runtime/os/memory-watch.ts';
import { lowerPriority } from '#runtime/os/priority.ts';
import { preferForOomKill, ownBytes } from '#runtime/os/process-memory.ts';

import { newBusyFlag, watchBatches } from '../batch-progress.ts';
import { Heartbeats } from '../heartbeats.ts';
import { type FromHost, type LoadOptions, shortReason, type ToHost } from '../host-protocol.ts';
import { maxBytes } from '../model-process.ts';
import type { WorkerControl, WorkerPorts } from './inference-worker.main.ts';
import { engineFlags } from './installed-engine.ts';

/**
 * The process of one loaded model. Its main thread only relays messages between the agent (IPC) and the engine's thread, so it is always
 * free to notice that the agent has exited.
 *
 * The engine's thread is never terminated while it computes, because that aborts the process. Either `unload` drains all work first, or the
 * whole process ends by SIGKILL.
 */

const tellAgent = (messages: FromHost | readonly FromHost[], then: () => void = () => {}): void => {
  // Without a channel the agent is gone, and the `disconnect` event follows.
  if (process.connected) process.send?.(messages, () => then());
};

const endAtOnce = (): void => {
  process.kill(process.pid, 'SIGKILL');
};

process.on('disconnect', endAtOnce);
process.on('uncaughtException', (error) => tellAgent({ type: 'defect', reason: shortReason(error) }, endAtOnce));
process.on('unhandledRejection', (error) => tellAgent({ type: 'defect', reason: shortReason(error) }, endAtOnce));

if (!process.argv.includes('--normal-priority')) lowerPriority(process.pid);
preferForOomKill();

const isOnnx = process.argv.includes('--onnx');
const pool = new Piscina({
  filename: fileURLToPath(new URL(isOnnx ? '../onnx/onnx-worker.main.ts' : './inference-worker.main.ts', import.meta.url)),
  name: 'serve',
  execArgv: isOnnx ? [] : engineFlags(),
  minThreads: 1,
  maxThreads: 1,
  idleTimeout: Infinity,
  concurrentTasksPerWorker: 64,
  // The worker has timers and native callbacks of its own; it must not sleep on an Atomics.wait between tasks.
  atomics: 'disabled',
  recordTiming: false,
});

const controlChannel = new MessageChannel();
const streamChannel = new MessageChannel();
const ports: WorkerPorts = { control: controlChannel.port2, stream: streamChannel.port2, busy: newBusyFlag() };
// Piscina takes the type of this list from the wrong overload of `postMessage`.
const served = pool.run(ports, { transferList: [ports.control, ports.stream] as never });
const stream = streamChannel.port1;
// Node's ports are event targets, which is all that comlink uses.
const control: Remote<WorkerControl> = wrap<WorkerControl>(controlChannel.port1);

const computes = watchBatches(ports.busy);
// Heartbeats come from this thread, which stops only if the whole process is frozen.
const heartbeatTimer = new Heartbeats(realHost(), () => tellAgent({ type: 'alive', computes: computes() }));

function relay(messages: readonly FromHost[]): void {
  for (const message of messages) {
    if (message.type === 'tick' && message.evaluating > 0) heartbeatTimer.start();
    else if (message.type === 'tick') heartbeatTimer.stop();
    if (message.type === 'grown') setMemoryLimit(message.memoryBytes);
    if (message.type === 'saved') savedBytes = message.ownBytes;
  }
  tellAgent(messages, messages.some(({ type }) => type === 'defect') ? endAtOnce : undefined);
}
stream.on('message', relay);

let overheadBytes = 0;
/** The checkpoints of saved conversations, which have a budget of their own. `ownBytes` does not measure their files. */
let savedBytes = 0;
let allowedBytes = Number.POSITIVE_INFINITY;

/** Sets the memory limit from the model's latest known size. */
function setMemoryLimit(memoryBytes: number): void {
  allowedBytes = maxBytes(memoryBytes, overheadBytes);
}

watchMemory({
  limit: () => allowedBytes + savedBytes,
  used: ownBytes,
  exceeded: (usedBytes) => tellAgent({ type: 'outgrown', usedBytes, allowedBytes }, endAtOnce),
});

async function load(options: LoadOptions): Promise<void> {
  try {
    const estimate = await control.estimate(options);
    overheadBytes = options.overheadBytes + (options.offload?.cpuBytes ?? 0);
    setMemoryLimit(estimate);
    tellAgent({ type: 'estimated', memoryBytes: estimate });
    await control.load(options);
    const { memoryBytes, contextSize } = await control.stats();
    setMemoryLimit(Math.max(estimate, memoryBytes));
    tellAgent({ type: 'loaded', memoryBytes, contextSize, savesStates: HAS_ANONYMOUS_FILES && !isOnnx });
  } catch (error) {
    // Only the engine's log has the cause, and two ports deliver their messages in any order.
    for (let next = receiveMessageOnPort(stream); next !== undefined; next = receiveMessageOnPort(stream)) relay(next.message);
    tellAgent({ type: 'loadFailed', reason: shortReason(error) });
  }
}

async function unload(): Promise<void> {
  await control.unload();
  controlChannel.port1.close();
  await served;
  await pool.destroy();
  tellAgent({ type: 'unloaded' }, () => process.exit(0));
}

process.on('message', (message: ToHost) => {
  if (message.type === 'load') void load(message.options);
  else if (message.type === 'unload') void unload();
  else stream.postMessage(message);
});
