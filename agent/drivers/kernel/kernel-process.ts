import { randomUUID } from 'node:crypto';
import path from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';

import { z } from 'zod';

import { factsOfExit, parseLine, parseVerdict, type Verdict, verdictOfExit } from '#agent/drivers/child-verdict.ts';
import type { PreparedAttempt, DriverSetup } from '#agent/drivers/driver.ts';
import { exceeded } from '#agent/drivers/limit-reasons.ts';
import { type ConfinedExit, runConfined, RUNTIME_ALLOWANCE_MIB } from '#agent/drivers/run-confined.ts';
import { engineFiles, engineFolder, isEngineInstalled } from '#agent/engines/engines.ts';
import type { GpuAccess } from '#agent/sandbox/sandbox.ts';
import type { KernelBackend } from '#contract/jobs/kernels/kernel-sources.ts';
import { MIB } from '#contract/primitives.ts';
import { koffiFolders } from '#runtime/os/koffi.ts';

import type { KernelEvent, KernelRequest, KernelTask } from './child/protocol.ts';
import { failure } from './child/verdict.ts';

/** Starts the kernel process (child/) in the sandbox and reads what it prints. */

const Steps = z.number().int().min(1);
const Event: z.ZodType<KernelEvent> = z.union([
  z.strictObject({ log: z.string() }),
  z.strictObject({ progress: Steps }),
  z.strictObject({ checkpoint: Steps }),
  z.strictObject({ devices: z.array(z.string()) }),
]);

const MAX_LINE_LENGTH = 64 * 1024;
/** The memory that Node, the back end, the GPU driver and its compiler may use in addition to the job's limit. */
const PROCESS_OVERHEAD_MIB = 768;

const fromHere = (file: string): string => fileURLToPath(new URL(file, import.meta.url));
export const MAIN = fromHere('child/kernel.main.ts');
const SOURCES = [
  path.dirname(MAIN),
  fromHere('../../../runtime/os/koffi.ts'),
  fromHere('../../../runtime/os/memory-watch.ts'),
  fromHere('../memory-limit.ts'),
  fromHere('../one-line.ts'),
  fromHere('../../../package.json'),
];
/** The package is optional because most machines have no GPU. */
export const WEBGPU = path.join(engineFolder('webgpu'), 'node_modules', 'webgpu');
export const WEBGPU_URL = pathToFileURL(path.join(WEBGPU, 'index.js')).href;

export interface KernelProcess extends Pick<PreparedAttempt, 'limits' | 'signal' | 'started' | 'explain'> {
  readonly backend: KernelBackend;
  readonly gpus: GpuAccess;
  /** Left out: the process lists the back end's devices. */
  readonly task?: KernelTask;
  /** The total size of all buffers. Many GPUs keep them in main memory. */
  readonly bufferBytes?: number;
  readonly onEvent: (event: KernelEvent) => void;
  /** Receives a function that asks for a checkpoint. */
  readonly onSpawn?: ((requestCheckpoint: () => void) => void) | undefined;
}

export async function runKernelProcess(setup: DriverSetup, options: KernelProcess): Promise<Verdict & { readonly seconds: number }> {
  const { backend, gpus, task, bufferBytes = 0, limits, onEvent, onSpawn } = options;
  const { memoryMiB } = limits;
  const marker = randomUUID();
  const request: KernelRequest = { marker, backend, webgpu: WEBGPU_URL, memoryMiB, processMiB: memoryMiB + PROCESS_OVERHEAD_MIB, task };
  const existing = (files: readonly (string | undefined)[]): string[] => files.filter((file) => file !== undefined);
  const runtime = backend === 'webgpu' && isEngineInstalled('libstdcxx') ? engineFiles('libstdcxx') : undefined;
  const program = {
    file: process.execPath,
    args: ['--no-warnings', MAIN],
    cwd: path.parse(MAIN).root,
    reads: existing([...SOURCES, ...(backend === 'webgpu' ? [WEBGPU] : koffiFolders()), runtime, task?.inputPath, task?.checkpoints?.from]),
    writes: existing([task?.outputPath, task?.checkpoints?.folder]),
    memoryMiB: memoryMiB + RUNTIME_ALLOWANCE_MIB + bufferBytes / MIB,
    gpus: backend === 'cuda' ? withCudaSettings(gpus) : withLibraryFolder(gpus, runtime),
    loadsCuda: backend === 'cuda',
  };
  let verdict = null as Verdict | null;
  const receive = (line: string): void => {
    if (verdict !== null) return;
    const event = parseLine(Event, line);
    if (event !== null) onEvent(event);
    else verdict = parseVerdict(line) ?? failure('KERNEL_CRASH', 'the kernel process sent an invalid message');
  };
  const ended = await runConfined(setup, program, options, (child) => {
    let rest = '';
    child.stdout?.setEncoding('utf8').on('data', (chunk: string) => {
      const lines = (rest + chunk).split('\n');
      rest = (lines.pop() ?? '').slice(0, MAX_LINE_LENGTH);
      for (const line of lines) if (line.startsWith(marker)) receive(line.slice(marker.length));
    });
    child.stdin?.write(`${JSON.stringify(request)}\n`);
    onSpawn?.(() => void child.stdin?.write('checkpoint\n'));
  });
  if (ended.because === undefined && verdict !== null) {
    if (!verdict.ok && verdict.ending === 'memory') options.explain?.(exceeded('memoryMiB', memoryMiB));
    return { ...verdict, seconds: ended.seconds };
  }
  options.explain?.(factsOfExit(ended, limits));
  return { ...verdictOfEnd(ended), seconds: ended.seconds };
}

/** The driver has no folder in which to cache compiled kernels. Windows finds NVRTC's libraries through PATH. */
function withCudaSettings(gpus: GpuAccess): GpuAccess {
  const folders = new Set(gpus.libraries?.map((file) => path.dirname(file)));
  const search = process.platform === 'win32' && folders.size > 0 ? { PATH: [...folders].join(path.delimiter) } : {};
  return { ...gpus, environment: { ...gpus.environment, ...search, CUDA_CACHE_DISABLE: '1' } };
}

function verdictOfEnd(ended: ConfinedExit): Verdict {
  const { because, limit } = ended;
  if (because !== undefined && limit !== undefined) return failure(limit === 'memoryMiB' ? 'KERNEL_MEMORY' : 'KERNEL_TIMEOUT', because);
  const verdict = verdictOfExit(ended);
  return verdict.ok || because !== undefined ? verdict : { ...verdict, ...failure('KERNEL_CRASH', verdict.reason) };
}

function withLibraryFolder(gpus: GpuAccess, folder: string | undefined): GpuAccess {
  if (folder === undefined) return gpus;
  const LD_LIBRARY_PATH = [folder, gpus.environment['LD_LIBRARY_PATH']].filter(Boolean).join(':');
  return { ...gpus, environment: { ...gpus.environment, LD_LIBRARY_PATH } };
}
