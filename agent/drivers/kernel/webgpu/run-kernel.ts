import { randomUUID } from 'node:crypto';
import { stat } from 'node:fs/promises';
import path from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';

import { z } from 'zod';

import { parseLine, parseVerdict, type Verdict, verdictOfExit } from '#agent/drivers/child-verdict.ts';
import type { Outcome } from '#agent/drivers/complete-output.ts';
import type { DriverRequest, Place } from '#agent/drivers/driver.ts';
import { runConfined, RUNTIME_ALLOWANCE_MIB } from '#agent/drivers/run-confined.ts';
import { engineFolder } from '#agent/engines/engines.ts';
import type { GpuAccess } from '#agent/sandbox/sandbox.ts';
import type { KernelLaunch } from '#contract/jobs/gpu-kernel.ts';
import { MIB } from '#contract/primitives.ts';

/** What the agent sends to the kernel process, as one line of JSON. */
export interface KernelRequest extends Pick<DriverRequest, 'modulePath' | 'inputPath' | 'outputPath' | 'args'> {
  /** Where WebGPU is loaded from. */
  readonly engine: string;
  /** Starts each line that the process prints for the agent. It is random, because WebGPU prints warnings that quote the shader there too. */
  readonly marker: string;
  readonly launch: KernelLaunch;
  readonly memoryMiB: number;
  /** The memory limit of the whole process, not counting the input and the output. */
  readonly processMiB: number;
}

const KernelLog = z.strictObject({ log: z.string() });
export type KernelLog = z.infer<typeof KernelLog>;

const MAX_LINE_LENGTH = 64 * 1024;
/** For Node, WebGPU, the GPU driver and its compiler. */
const PROCESS_OVERHEAD_MIB = 768;

const fromHere = (file: string): string => fileURLToPath(new URL(file, import.meta.url));
export const MAIN = fromHere('kernel.main.ts');
const SOURCES = [
  MAIN,
  fromHere('../../../../runtime/os/memory-watch.ts'),
  fromHere('../../memory-limit.ts'),
  fromHere('../../one-line.ts'),
  fromHere('../../../../package.json'),
];
/** The package is optional because most machines have no GPU. */
export const WEBGPU = path.join(engineFolder('webgpu'), 'node_modules', 'webgpu');

/** Runs one attempt in a child process that loads WebGPU. */
export async function runKernel(place: Place, gpus: GpuAccess, request: DriverRequest): Promise<Outcome> {
  const { modulePath, inputPath, outputPath, args, kernel, limits, signal, started } = request;
  if (kernel === undefined) return { ok: false, reason: 'the command does not say how the kernel is launched' };
  const order: KernelRequest = {
    engine: pathToFileURL(path.join(WEBGPU, 'index.js')).href,
    modulePath,
    inputPath,
    outputPath,
    args,
    marker: randomUUID(),
    launch: kernel,
    memoryMiB: limits.memoryMiB,
    processMiB: limits.memoryMiB + PROCESS_OVERHEAD_MIB,
  };
  let verdict = null as Verdict | null;
  const receive = (line: string): void => {
    if (verdict !== null) return;
    const message = parseLine(KernelLog, line);
    if (message !== null) request.log?.('stderr', Buffer.from(`${message.log}\n`));
    else verdict = parseVerdict(line) ?? { ok: false, reason: 'the kernel process sent an invalid message' };
  };
  const program = {
    file: process.execPath,
    args: ['--no-warnings', MAIN],
    cwd: '/',
    reads: [...SOURCES, WEBGPU, modulePath, inputPath],
    writes: [outputPath],
    // Many GPUs keep their buffers in the machine's memory.
    memoryMiB: limits.memoryMiB + RUNTIME_ALLOWANCE_MIB + ((await stat(inputPath)).size + kernel.outputBytes) / MIB,
    gpus,
  };
  const ended = await runConfined(place, program, { limits, signal, ...(started !== undefined && { started }) }, (child) => {
    let rest = '';
    child.stdout?.setEncoding('utf8').on('data', (chunk: string) => {
      const lines = (rest + chunk).split('\n');
      rest = (lines.pop() ?? '').slice(0, MAX_LINE_LENGTH);
      for (const line of lines) if (line.startsWith(order.marker)) receive(line.slice(order.marker.length));
    });
    child.stdin?.write(`${JSON.stringify(order)}\n`);
  });
  return { ...(ended.because === undefined && verdict !== null ? verdict : verdictOfExit(ended)), seconds: ended.seconds };
}
