/// <reference types="@webgpu/types" />
import { closeSync, fstatSync, openSync, readFileSync, readSync, writeSync } from 'node:fs';
import { createInterface } from 'node:readline';

import type { Verdict } from '#agent/drivers/child-verdict.ts';
import { oneLine } from '#agent/drivers/one-line.ts';
import { watchMemory } from '#runtime/os/memory-watch.ts';

import type { KernelRequest } from './run-kernel.ts';

/**
 * Runs one kernel on the best GPU of this machine, in a process of its own, and prints one line of JSON: whether the output is complete. The first line of the standard
 * input says what to do; its end is the agent's.
 */

/** So much goes to the GPU and comes back at once. */
const PORTION = 16 * 1024 * 1024;
/** Launches that wait for the GPU at most. */
const AHEAD = 16;
const IN_STEPS = 'Its driver does that to a launch that takes some seconds: do long work in steps (kernel.steps)';
/** Nobody else holds it, and when it is collected the process crashes with the next thing that its devices do. */
let instance: GPU | undefined;

function end(verdict: Verdict): never {
  writeSync(1, `${JSON.stringify(verdict)}\n`);
  // What drives the GPU would keep the process alive.
  process.kill(process.pid, 'SIGKILL');
  throw new Error('unreachable');
}

/** Compilers repeat what they do not understand, which may be most of the shader. */
const failed = (reason: string): never => end({ ok: false, reason: oneLine(reason) });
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
  const most = Math.min(adapter.limits.maxStorageBufferBindingSize, adapter.limits.maxBufferSize);
  if (largest > most) failed(`the input and the output may have ${Math.floor(most / 1024 / 1024)} MiB each on this GPU`);
  // All else stays at what every GPU has: a kernel runs on all of them, or on none.
  const device = await adapter.requestDevice({ requiredLimits: { maxStorageBufferBindingSize: largest, maxBufferSize: largest } });
  void device.lost.then(({ message }) =>
    end({ ok: false, reason: oneLine(`the GPU was lost: ${message}. ${IN_STEPS}`), machineFailed: true }),
  );
  device.addEventListener('uncapturederror', ({ error }) => {
    const isFull = error.constructor.name === 'GPUOutOfMemoryError';
    failed(isFull ? `the GPU has no memory left for the kernel's input and output: ${error.message}` : error.message);
  });
  return device;
}

async function run({ engine, modulePath, inputPath, outputPath, args, launch, processMiB }: KernelRequest): Promise<void> {
  const { create, globals } = (await import(engine)) as { create: (flags: string[]) => GPU; globals: typeof globalThis };
  const { GPUBufferUsage: USAGE, GPUMapMode: MODE, GPUShaderStage: STAGE } = globals;
  const [input, output] = [openSync(inputPath, 'r'), openSync(outputPath, 'r+')];
  const sizes = { input: roundUp(fstatSync(input).size), output: roundUp(launch.outputBytes) };
  watchMemory({
    // Many GPUs have their buffers in the memory of the machine.
    limit: () => processMiB * 1024 * 1024 + sizes.input + sizes.output,
    exceeded: (used) => failed(`the attempt's process took ${Math.round(used / 1024 / 1024)} MiB of memory`),
  });
  instance = create([]);
  const device = await openDevice(Math.max(sizes.input, sizes.output, PORTION));
  const { queue } = device;

  device.pushErrorScope('validation');
  const shader = device.createShaderModule({ code: new TextDecoder().decode(readFileSync(modulePath)) });
  const wrong = (await shader.getCompilationInfo()).messages.find(({ type }) => type === 'error');
  if (wrong !== undefined) failed(`the shader is wrong in line ${wrong.lineNum}: ${wrong.message}`);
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
    .catch((error: unknown) =>
      failed(`the shader cannot be launched: ${(error instanceof Error ? error.message : String(error)).trimEnd()}`),
    );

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
    if (step % AHEAD === AHEAD - 1) await queue.onSubmittedWorkDone();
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
  run(JSON.parse(line) as KernelRequest).catch((error: unknown) => failed(error instanceof Error ? error.message : String(error)));
});
// The agent is gone.
lines.once('close', () => process.kill(process.pid, 'SIGKILL'));
