import path from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';

import { verdictOf } from '#agent/drivers/child-verdict.ts';
import type { Outcome } from '#agent/drivers/complete-output.ts';
import type { DriverRequest, Place } from '#agent/drivers/driver.ts';
import { runConfined } from '#agent/drivers/run-confined.ts';
import type { GpuAccess } from '#agent/sandbox/sandbox.ts';
import type { KernelLaunch } from '#contract/jobs/gpu-kernel.ts';

/** What the child is told, in one line of JSON. */
export interface KernelRequest extends Pick<DriverRequest, 'modulePath' | 'inputPath' | 'outputPath' | 'args'> {
  /** Where WebGPU is loaded from. */
  readonly engine: string;
  readonly launch: KernelLaunch;
  /** What the whole process may take, beside the input and the output. */
  readonly processMiB: number;
}

const ANSWER_LENGTH = 64 * 1024;
/** Node, WebGPU, the driver and its compiler. */
const PROCESS_OVERHEAD_MIB = 768;

const fromHere = (file: string): string => fileURLToPath(new URL(file, import.meta.url));
export const MAIN = fromHere('kernel.main.ts');
const SOURCES = [
  MAIN,
  fromHere('../../../../runtime/os/memory-watch.ts'),
  fromHere('../../one-line.ts'),
  fromHere('../../../../package.json'),
];
/** `npm ci --prefix agent/engines/webgpu` brings it: most machines have no use for it. */
export const WEBGPU = path.join(fromHere('../../../engines'), 'webgpu', 'node_modules', 'webgpu');

/** Runs one attempt in a child process that loads WebGPU. */
export async function runKernel(place: Place, gpus: GpuAccess, request: DriverRequest): Promise<Outcome> {
  const { modulePath, inputPath, outputPath, args, kernel, limits } = request;
  if (kernel === undefined) return { ok: false, reason: 'the command does not say how the kernel is launched' };
  const order: KernelRequest = {
    engine: pathToFileURL(path.join(WEBGPU, 'index.js')).href,
    modulePath,
    inputPath,
    outputPath,
    args,
    launch: kernel,
    processMiB: limits.memoryMiB + PROCESS_OVERHEAD_MIB,
  };
  let answer = '';
  const program = {
    file: process.execPath,
    args: ['--no-warnings', MAIN],
    cwd: '/',
    reads: [...SOURCES, WEBGPU, modulePath, inputPath],
    writes: [outputPath],
    gpus,
  };
  const ended = await runConfined(place, program, request, (child) => {
    child.stdout?.setEncoding('utf8').on('data', (chunk: string) => {
      if (answer.length < ANSWER_LENGTH) answer += chunk;
    });
    child.stdin?.write(`${JSON.stringify(order)}\n`);
  });
  const verdict = verdictOf(answer, ended);
  return verdict.ok ? { ok: true, seconds: ended.seconds } : verdict;
}
