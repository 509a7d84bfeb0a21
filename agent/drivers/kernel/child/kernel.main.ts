import { writeSync } from 'node:fs';
import { createInterface } from 'node:readline';

import type { Verdict } from '#agent/drivers/child-verdict.ts';
import { memoryLimitExceeded } from '#agent/drivers/memory-limit.ts';
import { MAX_REASON } from '#agent/drivers/one-line.ts';
import { watchMemory } from '#runtime/os/memory-watch.ts';

import type { Backend } from './device.ts';
import { execute } from './execute.ts';
import { KernelError, messageOf, NotInstalled } from './kernel-error.ts';
import type { KernelEvent, KernelRequest } from './protocol.ts';
import { failure, failureOf } from './verdict.ts';

/** The kernel process: runs one kernel on one back end (protocol.ts). It ends when its standard input closes. */

let marker = '';
let isCheckpointRequested = false;

function print(message: KernelEvent | Verdict): void {
  writeSync(1, `\n${marker}${JSON.stringify(message)}\n`);
}

function end(verdict: Verdict): void {
  print({ ...verdict, peakMemoryBytes: process.resourceUsage().maxRSS * 1024 });
  // The GPU driver's threads would keep the process alive.
  process.kill(process.pid, 'SIGKILL');
}

async function loadBackend({ backend, webgpu }: KernelRequest): Promise<Backend> {
  if (backend === 'cuda') return (await import('./cuda/cuda.ts')).loadCuda();
  if (backend === 'metal') return (await import('./metal/metal.ts')).loadMetal();
  return (await import('./webgpu.ts')).loadWebGpu(webgpu);
}

async function run(request: KernelRequest): Promise<void> {
  const { task, memoryMiB, processMiB } = request;
  let bufferBytes = 0;
  watchMemory({
    // Many GPUs keep their buffers in main memory.
    limit: () => processMiB * 1024 * 1024 + bufferBytes,
    exceeded: (used) => end({ ...failure('KERNEL_MEMORY', memoryLimitExceeded(used, memoryMiB).reason), ending: 'memory' }),
  });
  const backend = await loadBackend(request).catch((error: unknown) => {
    throw error instanceof NotInstalled ? error : new KernelError('KERNEL_UNAVAILABLE', messageOf(error));
  });
  if (task === undefined) return print({ devices: await backend.devices() });
  const device = await backend.open({
    name: task.gpuName,
    log: (line) => print({ log: line.slice(0, MAX_REASON) }),
    lost: (error) => end(failureOf(error)),
  });
  await execute(device, task, {
    emit: print,
    takeCheckpointRequest() {
      const wasRequested = isCheckpointRequested;
      isCheckpointRequested = false;
      return wasRequested;
    },
    allocating: (bytes) => void (bufferBytes += bytes),
    now: () => performance.now(),
  });
}

const lines = createInterface({ input: process.stdin });
lines.once('line', (line) => {
  const request = JSON.parse(line) as KernelRequest;
  ({ marker } = request);
  lines.on('line', () => (isCheckpointRequested = true));
  run(request).then(
    () => end({ ok: true }),
    (error: unknown) => end(failureOf(error)),
  );
});
// The agent is gone.
lines.once('close', () => process.kill(process.pid, 'SIGKILL'));
