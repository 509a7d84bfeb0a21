/// <reference types="@webgpu/types" />
import { oneLine } from '#agent/drivers/one-line.ts';

import type { Backend, DeviceOptions, Kernel, KernelDevice, KernelProgram } from './device.ts';
import { KernelError, messageOf, outOfGpuMemory, SPLIT_INTO_STEPS } from './kernel-error.ts';

/** The WebGPU back end, with Dawn. */

const MAX_COMPILER_MESSAGES = 100;

interface Dawn {
  readonly create: (flags: string[]) => GPU;
  readonly globals: typeof globalThis;
}

/** Keeps Dawn's instances from being garbage collected, which would crash the process at the next use of a device. */
const instances: GPU[] = [];

export async function loadWebGpu(url: string): Promise<Backend> {
  const dawn = (await import(url)) as Dawn;
  return {
    async devices() {
      const { info } = await findAdapter(dawn);
      return [info.device || info.description];
    },
    open: async (options) => openDevice(dawn.globals, await findAdapter(dawn, options.name), options),
  };
}

async function findAdapter({ create }: Dawn, name?: string): Promise<GPUAdapter> {
  const instance = create(name === undefined ? [] : [`adapter=${name}`]);
  instances.push(instance);
  const adapter = await instance.requestAdapter({ powerPreference: 'high-performance' }).catch((error: unknown) => {
    throw new KernelError('KERNEL_UNAVAILABLE', `WebGPU does not find ${name ?? 'a GPU'}: ${messageOf(error)}`);
  });
  if (adapter !== null && (!adapter.info.isFallbackAdapter || process.env['CORPGRID_SOFTWARE_GPU'] === '1')) return adapter;
  throw new KernelError('KERNEL_UNAVAILABLE', 'no GPU answers: its driver needs Vulkan, Direct3D 12 or Metal');
}

async function openDevice(globals: Dawn['globals'], adapter: GPUAdapter, { log, lost }: DeviceOptions): Promise<KernelDevice<GPUBuffer>> {
  const { GPUBufferUsage: USAGE, GPUMapMode: MODE } = globals;
  const { maxStorageBufferBindingSize, maxBufferSize } = adapter.limits;
  // The other limits keep their defaults, so that a kernel runs on every GPU or on none.
  const device = await adapter.requestDevice({ requiredLimits: { maxStorageBufferBindingSize, maxBufferSize } });
  const { queue } = device;
  // Not a fault of the machine: a shader that runs for too long causes this on every GPU.
  void device.lost.then(({ message }) => lost(new KernelError('KERNEL_FAULT', `the GPU was lost: ${message}. ${SPLIT_INTO_STEPS}`)));
  device.addEventListener('uncapturederror', ({ error }) => {
    lost(
      error.constructor.name === 'GPUOutOfMemoryError' ? outOfGpuMemory(error.message) : new KernelError('KERNEL_LAUNCH', error.message),
    );
  });
  let staging: GPUBuffer | undefined;

  return {
    maxBufferBytes: Math.min(maxStorageBufferBindingSize, maxBufferSize),
    freeBytes: null,
    compile: (program) => compile(globals, device, program, log),
    async allocate(size) {
      device.pushErrorScope('out-of-memory');
      const buffer = device.createBuffer({ size, usage: USAGE.STORAGE | USAGE.COPY_SRC | USAGE.COPY_DST });
      const error = await device.popErrorScope();
      if (error !== null) throw outOfGpuMemory(error.message);
      return buffer;
    },
    async write(buffer, offset, bytes) {
      queue.writeBuffer(buffer, offset, bytes);
      // Dawn holds a copy of the bytes until the queued write is done.
      await queue.onSubmittedWorkDone();
    },
    async read(buffer, offset, into) {
      if (staging === undefined || staging.size < into.length) {
        staging?.destroy();
        staging = device.createBuffer({ size: into.length, usage: USAGE.MAP_READ | USAGE.COPY_DST });
      }
      const encoder = device.createCommandEncoder();
      encoder.copyBufferToBuffer(buffer, offset, staging, 0, into.length);
      queue.submit([encoder.finish()]);
      await staging.mapAsync(MODE.READ, 0, into.length);
      into.set(new Uint8Array(staging.getMappedRange(0, into.length)));
      staging.unmap();
    },
  };
}

async function compileShader(device: GPUDevice, code: string, log: DeviceOptions['log']): Promise<GPUShaderModule> {
  device.pushErrorScope('validation');
  const shader = device.createShaderModule({ code });
  const { messages } = await shader.getCompilationInfo();
  for (const { lineNum, linePos, type, message } of messages.slice(0, MAX_COMPILER_MESSAGES))
    log(oneLine(`${lineNum}:${linePos}: ${type}: ${message}`));
  const error = messages.find(({ type }) => type === 'error');
  if (error !== undefined) throw new KernelError('KERNEL_SOURCE', `the shader has an error in line ${error.lineNum}: ${error.message}`);
  await device.popErrorScope();
  return shader;
}

async function compile(
  { GPUBufferUsage: USAGE, GPUShaderStage: STAGE }: Dawn['globals'],
  device: GPUDevice,
  { source, entry, workgroups, namedBuffers, scalars }: KernelProgram,
  log: DeviceOptions['log'],
): Promise<Kernel<GPUBuffer>> {
  const module = await compileShader(device, source, log);
  const types: GPUBufferBindingType[] = [
    'read-only-storage',
    'storage',
    'uniform',
    ...Array.from({ length: namedBuffers }, () => 'storage' as const),
  ];
  const layout = device.createBindGroupLayout({
    entries: types.map((type, binding) => ({ binding, visibility: STAGE.COMPUTE, buffer: { type } })),
  });
  const constants = Object.fromEntries(scalars.map(({ name, value }) => [name, value]));
  const pipeline = await device
    .createComputePipelineAsync({
      layout: device.createPipelineLayout({ bindGroupLayouts: [layout] }),
      compute: { module, constants, ...(entry !== undefined && { entryPoint: entry }) },
    })
    .catch((error: unknown) => {
      log(oneLine(`error: ${messageOf(error)}`));
      throw new KernelError('KERNEL_LAUNCH', `the shader cannot be launched: ${messageOf(error)}`);
    });

  return {
    limits: null,
    bind({ input, output, named }) {
      const { queue } = device;
      const stepBuffer = device.createBuffer({ size: 16, usage: USAGE.UNIFORM | USAGE.COPY_DST });
      const entries = [input, output, stepBuffer, ...named].map((buffer, binding) => ({ binding, resource: { buffer } }));
      const group = device.createBindGroup({ layout, entries });
      return async (first, count) => {
        for (let step = first; step < first + count; step++) {
          queue.writeBuffer(stepBuffer, 0, Uint32Array.of(step));
          const encoder = device.createCommandEncoder();
          const pass = encoder.beginComputePass();
          pass.setPipeline(pipeline);
          pass.setBindGroup(0, group);
          pass.dispatchWorkgroups(...workgroups);
          pass.end();
          queue.submit([encoder.finish()]);
        }
        await queue.onSubmittedWorkDone();
      };
    },
  };
}
