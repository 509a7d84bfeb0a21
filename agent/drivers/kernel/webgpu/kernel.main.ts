/// <reference types="@webgpu/types" />
import { closeSync, fstatSync, openSync, readFileSync, readSync, writeSync } from 'node:fs';
import { createInterface } from 'node:readline';

import type { Verdict } from '#agent/drivers/child-verdict.ts';
import { memoryLimitExceeded } from '#agent/drivers/memory-limit.ts';
import { oneLine } from '#agent/drivers/one-line.ts';
import { watchMemory } from '#runtime/os/memory-watch.ts';

import type { KernelLog, KernelRequest } from './run-kernel.ts';

/**
 * The kernel process: runs one kernel on the machine's best GPU. It reads a `KernelRequest` from the first line of its standard input, and exits
 * when that input closes. It prints lines of JSON: a `KernelLog` for each compiler message, and then a `Verdict`.
 */

/** The size of one transfer to or from the GPU. */
const PORTION = 16 * 1024 * 1024;
const MAX_QUEUED_LAUNCHES = 16;
const MAX_MESSAGES = 100;
const IN_STEPS = 'GPU drivers abort a launch that takes several seconds: split long work into steps (kernel.steps)';
/** Keeps the instance from being garbage collected, which would crash the process at the next use of a device. */
let instance: GPU | undefined;
let marker = '';

function print(message: KernelLog | Verdict): void {
  writeSync(1, `\n${marker}${JSON.stringify(message)}\n`);
}

function end(verdict: Verdict): never {
  print({ ...verdict, peakMemoryBytes: process.resourceUsage().maxRSS * 1024 });
  // The GPU driver's threads would keep the process alive.
  process.kill(process.pid, 'SIGKILL');
  throw new Error('unreachable');
}

/** The reason is shortened, because a compiler may quote most of the shader. */
const failed = (reason: string): never => end({ ok: false, reason: oneLine(reason) });
const messageOf = (error: unknown): string => (error instanceof Error ? error.message : String(error));
const machineFailed = (error: unknown): never => end({ ok: false, reason: oneLine(messageOf(error)), machineFailed: true });
const roundUp = (bytes: number): number => Math.max(4, Math.ceil(bytes / 4) * 4);

/** The arguments, as values of the shader's `override` constants. */
function constantsOf(args: readonly string[]): Record<string, number> {
  return Object.fromEntries(
    args.map((arg) => {
      const at = arg.indexOf('=');
      const [name, text] = [arg.slice(0, at), arg.slice(at + 1).trim()];
      const value = text === 'true' ? 1 : text === 'false' ? 0 : Number(text);
      if (at < 1 || text === '' || !Number.isFinite(value)) failed(`the argument ${arg} sets no constant to a number`);
      return [name, value];
    }),
  );
}

async function openDevice(largest: number): Promise<GPUDevice> {
  const adapter = await instance?.requestAdapter({ powerPreference: 'high-performance' });
  const isReal = adapter != null && (!adapter.info.isFallbackAdapter || process.env['CORPGRID_SOFTWARE_GPU'] === '1');
  if (!isReal) return end({ ok: false, reason: 'no GPU answers: its driver needs Vulkan, Direct3D 12 or Metal', machineFailed: true });
  const maxBytes = Math.min(adapter.limits.maxStorageBufferBindingSize, adapter.limits.maxBufferSize);
  if (largest > maxBytes) failed(`the input and the output may have ${Math.floor(maxBytes / 1024 / 1024)} MiB each on this GPU`);
  // The other limits keep their defaults, so that a kernel runs on every GPU or on none.
  const device = await adapter.requestDevice({ requiredLimits: { maxStorageBufferBindingSize: largest, maxBufferSize: largest } });
  // Not a fault of the machine: a shader that runs for too long causes this on every GPU.
  void device.lost.then(({ message }) => failed(`the GPU was lost: ${message}. ${IN_STEPS}`));
  device.addEventListener('uncapturederror', ({ error }) => {
    const isFull = error.constructor.name === 'GPUOutOfMemoryError';
    failed(isFull ? `the GPU has no memory left for the kernel's input and output: ${error.message}` : error.message);
  });
  return device;
}

async function run({ engine, modulePath, inputPath, outputPath, args, launch, memoryMiB, processMiB }: KernelRequest): Promise<void> {
  const { create, globals } = (await import(engine).catch(machineFailed)) as {
    create: (flags: string[]) => GPU;
    globals: typeof globalThis;
  };
  const { GPUBufferUsage: USAGE, GPUMapMode: MODE, GPUShaderStage: STAGE } = globals;
  const [input, output] = [openSync(inputPath, 'r'), openSync(outputPath, 'r+')];
  const sizes = { input: roundUp(fstatSync(input).size), output: roundUp(launch.outputBytes) };
  watchMemory({
    // Many GPUs keep their buffers in main memory.
    limit: () => processMiB * 1024 * 1024 + sizes.input + sizes.output,
    exceeded: (used) => end(memoryLimitExceeded(used, memoryMiB)),
  });
  instance = create([]);
  const device = await openDevice(Math.max(sizes.input, sizes.output, PORTION));
  const { queue } = device;

  device.pushErrorScope('validation');
  const shader = device.createShaderModule({ code: new TextDecoder().decode(readFileSync(modulePath)) });
  const { messages } = await shader.getCompilationInfo();
  for (const { lineNum, linePos, type, message } of messages.slice(0, MAX_MESSAGES)) {
    print({ log: oneLine(`${lineNum}:${linePos}: ${type}: ${message}`) });
  }
  const wrong = messages.find(({ type }) => type === 'error');
  if (wrong !== undefined) failed(`the shader has an error in line ${wrong.lineNum}: ${wrong.message}`);
  await device.popErrorScope();
  const buffer = (binding: number, type: GPUBufferBindingType): GPUBindGroupLayoutEntry => ({
    binding,
    visibility: STAGE.COMPUTE,
    buffer: { type },
  });
  const bindings = device.createBindGroupLayout({ entries: [buffer(0, 'read-only-storage'), buffer(1, 'storage'), buffer(2, 'uniform')] });
  const pipeline = await device
    .createComputePipelineAsync({
      layout: device.createPipelineLayout({ bindGroupLayouts: [bindings] }),
      compute: { module: shader, constants: constantsOf(args), ...(launch.entry !== undefined && { entryPoint: launch.entry }) },
    })
    .catch((error: unknown) => {
      print({ log: oneLine(`error: ${messageOf(error)}`) });
      return failed(`the shader cannot be launched: ${messageOf(error)}`);
    });

  const given = device.createBuffer({ size: sizes.input, usage: USAGE.STORAGE | USAGE.COPY_DST });
  const made = device.createBuffer({ size: sizes.output, usage: USAGE.STORAGE | USAGE.COPY_SRC });
  const number = device.createBuffer({ size: 16, usage: USAGE.UNIFORM | USAGE.COPY_DST });
  const piece = Buffer.alloc(Math.min(PORTION, sizes.input));
  for (let at = 0; at < sizes.input; at += piece.length) {
    const length = readSync(input, piece, 0, piece.length, at);
    piece.fill(0, length);
    queue.writeBuffer(given, at, piece, 0, Math.min(piece.length, sizes.input - at));
  }

  const group = device.createBindGroup({
    layout: bindings,
    entries: [given, made, number].map((each, binding) => ({ binding, resource: { buffer: each } })),
  });
  for (let step = 0; step < launch.steps; step++) {
    queue.writeBuffer(number, 0, Uint32Array.of(step));
    const encoder = device.createCommandEncoder();
    const pass = encoder.beginComputePass();
    pass.setPipeline(pipeline);
    pass.setBindGroup(0, group);
    pass.dispatchWorkgroups(...(launch.workgroups as [number]));
    pass.end();
    queue.submit([encoder.finish()]);
    if ((step + 1) % MAX_QUEUED_LAUNCHES === 0) await queue.onSubmittedWorkDone();
  }

  const back = device.createBuffer({ size: Math.min(PORTION, sizes.output), usage: USAGE.MAP_READ | USAGE.COPY_DST });
  for (let at = 0; at < sizes.output; at += back.size) {
    const length = Math.min(back.size, sizes.output - at);
    const encoder = device.createCommandEncoder();
    encoder.copyBufferToBuffer(made, at, back, 0, length);
    queue.submit([encoder.finish()]);
    await back.mapAsync(MODE.READ, 0, length);
    const bytes = new Uint8Array(back.getMappedRange(0, length)).subarray(0, launch.outputBytes - at);
    for (let written = 0; written < bytes.length;) written += writeSync(output, bytes, written, bytes.length - written, at + written);
    back.unmap();
  }
  closeSync(output);
  end({ ok: true });
}

const lines = createInterface({ input: process.stdin });
lines.once('line', (line) => {
  const request = JSON.parse(line) as KernelRequest;
  ({ marker } = request);
  run(request).catch((error: unknown) =>
    // A failed system call is a fault of the machine, such as a full disk.
    error instanceof Error && 'syscall' in error ? machineFailed(error) : failed(messageOf(error)),
  );
});
// The agent is gone.
lines.once('close', () => process.kill(process.pid, 'SIGKILL'));
