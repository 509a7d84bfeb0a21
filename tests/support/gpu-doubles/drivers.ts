import { mkdtempSync, realpathSync, rmSync } from 'node:fs';
import { readFile, stat } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import path from 'node:path';

import { afterAll } from 'vitest';

import { completeOutput } from '#agent/drivers/complete-output.ts';
import type { Driver, DriverContext } from '#agent/drivers/driver.ts';
import { execute } from '#agent/drivers/kernel/child/execute.ts';
import { koffi } from '#agent/drivers/kernel/child/ffi.ts';
import { loadMetal } from '#agent/drivers/kernel/child/metal/metal.ts';
import type { KernelEvent } from '#agent/drivers/kernel/child/protocol.ts';
import { failureOf } from '#agent/drivers/kernel/child/verdict.ts';
import { openKernelCheckpoints } from '#agent/drivers/kernel/kernel-checkpoints.ts';
import { kernelProgramOf } from '#agent/drivers/kernel/kernel-program.ts';
import { findSandbox } from '#agent/sandbox/find-sandbox.ts';
import { gpuAccess } from '#agent/sandbox/gpu-access.ts';
import type { FoundGpu } from '#agent/telemetry/gpus/found-gpu.ts';
import { realHost } from '#runtime/host.ts';

import { buildCudaDouble, buildMetalDouble, NVRTC_FOLDER } from './build.ts';

/** A folder for the enclosing suite. */
function suiteFolder(): string {
  const folder = realpathSync(mkdtempSync(path.join(tmpdir(), 'corpgrid-doubles-')));
  afterAll(() => rmSync(folder, { recursive: true }));
  return folder;
}

const nvidia = (name: string, uuid: string): FoundGpu => ({
  name,
  uuid,
  backend: 'cuda',
  memoryBytes: 0,
  integrated: false,
  driver: null,
  pci: null,
});

/** A machine with the CUDA double, the real NVRTC and the real sandbox, whose owner has opted in. `folder` has the double. */
export async function cudaMachine(): Promise<DriverContext & { readonly folder: string }> {
  const folder = suiteFolder();
  await buildCudaDouble(folder);
  const gpus = gpuAccess({ LD_LIBRARY_PATH: `${folder}:${NVRTC_FOLDER}` }, [
    nvidia('Small double', 'GPU-aaaa'),
    nvidia('Large double', 'GPU-bbbb'),
  ]);
  return { host: realHost(), sandbox: (await findSandbox()).sandbox, gpus, nativeKernels: true, trialFolder: folder, folder };
}

export interface MetalDouble extends Pick<Driver, 'run'> {
  readonly backend: ReturnType<typeof loadMetal>;
  /** What the double has noted since the last call. */
  takeTrace(): string;
  /** How many of its two GPUs it lists, and whether it has a default device. */
  setDevices(count: number, hasDefault: 0 | 1): void;
  readonly library: string;
}

/** Runs Metal kernels in this process, where the test can read the double's trace. */
export async function metalDouble(): Promise<MetalDouble> {
  const library = await buildMetalDouble(suiteFolder());
  const backend = loadMetal({ objc: library, metal: library, coreGraphics: library });
  return {
    backend,
    takeTrace: koffi.load(library).func('const char *double_take_trace()'),
    setDevices: koffi.load(library).func('void double_set_devices(int, int)'),
    library,
    run: (request) =>
      completeOutput(request, async () => {
        const { kernel: launch, args, inputPath, outputPath } = request;
        if (launch === undefined) throw new Error('the request has no kernel');
        const checkpoints = request.checkpoints && (await openKernelCheckpoints(request.checkpoints, launch));
        const log = (line: string): void => request.log?.('stderr', Buffer.from(`${line}\n`));
        const emit = (event: KernelEvent): void =>
          void ('checkpoint' in event ? checkpoints?.take(event.checkpoint) : 'log' in event && log(event.log));
        try {
          const module = await readFile(request.modulePath);
          const program = kernelProgramOf({ module, launch, language: 'metal', args, inputBytes: (await stat(inputPath)).size });
          const task = { ...launch, buffers: launch.buffers ?? [], program, inputPath, outputPath, checkpoints: checkpoints?.task };
          const device = await backend.open({ log, lost: () => undefined });
          await execute(device, task, {
            emit,
            takeCheckpointRequest: () => false,
            allocating: () => undefined,
            now: () => performance.now(),
          });
          return { ok: true, seconds: 0 };
        } catch (error) {
          return failureOf(error);
        }
      }),
  };
}
