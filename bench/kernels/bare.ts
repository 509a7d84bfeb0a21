/// <reference types="@webgpu/types" />
import { readFileSync, writeSync } from 'node:fs';

import { check, loadDriverApi, type Wide } from '#agent/drivers/kernel/child/cuda/driver-api.ts';
import { enterContext, loadFunction, packParameters } from '#agent/drivers/kernel/child/cuda/cuda.ts';
import { checked, type Out } from '#agent/drivers/kernel/child/ffi.ts';
import { listGpus, newBuffer, newPipeline, submit, viewOf } from '#agent/drivers/kernel/child/metal/metal.ts';
import { loadObjC, mtlSize } from '#agent/drivers/kernel/child/metal/objc.ts';
import { WEBGPU_URL } from '#agent/drivers/kernel/kernel-process.ts';
import type { KernelBackend } from '#contract/jobs/kernels/kernel-sources.ts';

/** The peer of the kernels benchmark: queues all steps of examples/pi at once and waits once. It prints its times as JSON. */

export interface BareOrder {
  readonly backend: KernelBackend;
  readonly sourcePath: string;
  readonly steps: number;
  readonly points: number;
  /** To copy to the GPU and back. */
  readonly copyBytes?: number;
}

interface BareApi {
  steps(count: number): Promise<void> | void;
  copy(bytes: Uint8Array<ArrayBuffer>): Promise<void> | void;
}

const ENTRY = 'countHits';
const GROUPS = 64;
const THREADS = 64;
const order = JSON.parse(process.argv[2] ?? '') as BareOrder;
const source = readFileSync(order.sourcePath, 'utf8');
const size = Math.max(order.copyBytes ?? 0, 4 * GROUPS * THREADS);
const word = (value: number): Uint8Array<ArrayBuffer> => new Uint8Array(Uint32Array.of(value).buffer);
/** Dawn crashes if it is garbage collected. */
const instances: GPU[] = [];

async function webgpu(): Promise<BareApi> {
  const { create, globals } = (await import(WEBGPU_URL)) as { create: (flags: string[]) => GPU; globals: typeof globalThis };
  const { STORAGE, UNIFORM, COPY_SRC, COPY_DST, MAP_READ } = globals.GPUBufferUsage;
  instances.push(create([]));
  const device = await (await instances[0]?.requestAdapter({ powerPreference: 'high-performance' }))?.requestDevice();
  if (device === undefined) throw new Error('WebGPU finds no GPU');
  const { queue } = device;
  const compute = { module: device.createShaderModule({ code: source }), entryPoint: ENTRY, constants: { shard: 0, points: order.points } };
  const pipeline = await device.createComputePipelineAsync({ layout: 'auto', compute });
  const output = device.createBuffer({ size, usage: STORAGE | COPY_SRC | COPY_DST });
  const step = device.createBuffer({ size: 16, usage: UNIFORM | COPY_DST });
  const seeds = device.createBuffer({ size: 4 * GROUPS * THREADS, usage: STORAGE });
  const entries = [output, step, seeds].map((buffer, n) => ({ binding: n + 1, resource: { buffer } }));
  const group = device.createBindGroup({ layout: pipeline.getBindGroupLayout(0), entries });
  return {
    async steps(count) {
      for (let n = 0; n < count; n++) {
        queue.writeBuffer(step, 0, word(n));
        const encoder = device.createCommandEncoder();
        const pass = encoder.beginComputePass();
        pass.setPipeline(pipeline);
        pass.setBindGroup(0, group);
        pass.dispatchWorkgroups(GROUPS);
        pass.end();
        queue.submit([encoder.finish()]);
      }
      await queue.onSubmittedWorkDone();
    },
    async copy(bytes) {
      const staging = device.createBuffer({ size, usage: MAP_READ | COPY_DST });
      queue.writeBuffer(output, 0, bytes);
      const encoder = device.createCommandEncoder();
      encoder.copyBufferToBuffer(output, 0, staging, 0, size);
      queue.submit([encoder.finish()]);
      await staging.mapAsync(globals.GPUMapMode.READ);
      bytes.set(new Uint8Array(staging.getMappedRange()));
    },
  };
}

function cuda(): BareApi {
  const cu = loadDriverApi();
  const ok = (result: number): void => check(cu, result, 'KERNEL_FAULT', 'a call failed');
  ok(cu.cuInit(0));
  enterContext(cu);
  const kernel = loadFunction(cu, Buffer.from(`${source}\0`), ENTRY, () => undefined);
  const allocate = (): bigint => {
    const address: Out<Wide> = [0];
    ok(cu.cuMemAlloc_v2(address, size));
    return BigInt(address[0]);
  };
  const output = allocate();
  const { values, table } = packParameters([output, output, 0n, allocate(), word(0), word(order.points)]);
  return {
    steps(count) {
      for (let n = 0; n < count; n++) {
        values.writeUInt32LE(n, 16);
        ok(cu.cuLaunchKernel(kernel, GROUPS, 1, 1, THREADS, 1, 1, 0, null, table, null));
      }
      ok(cu.cuCtxSynchronize());
    },
    copy(bytes) {
      ok(cu.cuMemcpyHtoD_v2(output, bytes, size));
      ok(cu.cuMemcpyDtoH_v2(bytes, output, size));
    },
  };
}

function metal(): BareApi {
  const objc = loadObjC();
  const { send } = objc;
  const device = checked(listGpus(objc)[0]?.device ?? null, 'KERNEL_UNAVAILABLE', 'Metal finds no GPU');
  const pipeline = objc.pooled(() => newPipeline(objc, device, { source, entry: ENTRY }, () => undefined));
  const queue = checked(send.newCommandQueue(device), 'KERNEL_UNAVAILABLE', 'Metal returned no queue');
  const output = newBuffer(objc, device, size);
  const seeds = newBuffer(objc, device, size);
  return {
    steps: (count) =>
      submit(objc, queue, (encoder) => {
        send['setComputePipelineState:'](encoder, pipeline);
        for (const slot of [0, 1, 3]) send['setBuffer:offset:atIndex:'](encoder, (slot === 3 ? seeds : output).object, 0, slot);
        send['setBytes:length:atIndex:'](encoder, word(0), 4, 4);
        send['setBytes:length:atIndex:'](encoder, word(order.points), 4, 5);
        for (let n = 0; n < count; n++) {
          send['setBytes:length:atIndex:'](encoder, word(n), 4, 2);
          send['dispatchThreadgroups:threadsPerThreadgroup:'](encoder, mtlSize([GROUPS, 1, 1]), mtlSize([THREADS, 1, 1]));
        }
      }),
    copy(bytes) {
      viewOf(output, 0, size).set(bytes);
      bytes.set(viewOf(output, 0, size));
    },
  };
}

async function millisecondsOf(work: () => Promise<void> | void): Promise<number> {
  const started = performance.now();
  await work();
  return performance.now() - started;
}

const api = await { webgpu, cuda, metal }[order.backend]();
await api.steps(1);
const stepMs = (await millisecondsOf(() => api.steps(order.steps - 1))) / (order.steps - 1);
const bytes = new Uint8Array(size).fill(1);
writeSync(1, JSON.stringify({ stepMs, copyMs: await millisecondsOf(() => api.copy(bytes)) }));
// The driver's threads would keep the process alive.
process.exit(0);
