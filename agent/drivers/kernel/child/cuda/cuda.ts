import { type Backend, type DeviceOptions, type Kernel, type KernelDevice, type KernelProgram, reportLog, scalarBytes } from '../device.ts';
import { checked, type Handle, koffi, type Out, textOf } from '../ffi.ts';
import { KernelError, SPLIT_INTO_STEPS } from '../kernel-error.ts';
import {
  check,
  DEVICE_ATTRIBUTE,
  type DriverApi,
  errorName,
  FUNCTION_ATTRIBUTE,
  JIT_OPTION,
  loadDriverApi,
  RESULT,
  SCHEDULE_BLOCKING_SYNC,
  type Wide,
} from './driver-api.ts';
import { compileCuda } from './nvrtc.ts';

/**
 * The CUDA back end, through the driver API. A context belongs to one thread, so every call is synchronous. CUDA_VISIBLE_DEVICES selects
 * the GPU. A buffer is its address on the GPU.
 */

const JIT_LOG_BYTES = 16 * 1024;
const POINTER_BYTES = 8;
const SCALAR_BYTES = 4;
/** The position of the step's number among the parameters. */
const STEP_PARAMETER_INDEX = 2;

export function loadCuda(): Backend {
  const cu = loadDriverApi();
  check(cu, cu.cuInit(0), 'KERNEL_UNAVAILABLE', 'the NVIDIA driver does not start');
  return {
    async devices() {
      const count: Out<number> = [0];
      check(cu, cu.cuDeviceGetCount(count), 'KERNEL_UNAVAILABLE', 'cuDeviceGetCount');
      return Array.from({ length: count[0] }, (_, ordinal) => {
        const name = Buffer.alloc(256);
        check(cu, cu.cuDeviceGetName(name, name.length, deviceAt(cu, ordinal)), 'KERNEL_UNAVAILABLE', 'cuDeviceGetName');
        return textOf(name);
      });
    },
    open: async (options) => openDevice(cu, options),
  };
}

function deviceAt(cu: DriverApi, ordinal: number): number {
  const device: Out<number> = [0];
  check(cu, cu.cuDeviceGet(device, ordinal), 'KERNEL_UNAVAILABLE', 'CUDA finds no GPU');
  return device[0];
}

/** Makes the context of the first GPU current, and returns that GPU. */
export function enterContext(cu: DriverApi): number {
  const device = deviceAt(cu, 0);
  const context: Out<Handle | null> = [null];
  check(cu, cu.cuDevicePrimaryCtxSetFlags_v2(device, SCHEDULE_BLOCKING_SYNC), 'KERNEL_UNAVAILABLE', 'cuDevicePrimaryCtxSetFlags');
  const result = cu.cuDevicePrimaryCtxRetain(context, device);
  // Even a lack of memory counts as unavailable here, because nothing of the job has been loaded yet.
  if (result !== RESULT.success) throw new KernelError('KERNEL_UNAVAILABLE', `CUDA cannot use the GPU: ${errorName(cu, result)}`);
  check(
    cu,
    cu.cuCtxSetCurrent(checked(context[0], 'KERNEL_UNAVAILABLE', 'CUDA returned no context')),
    'KERNEL_UNAVAILABLE',
    'cuCtxSetCurrent',
  );
  return device;
}

function openDevice(cu: DriverApi, { log }: DeviceOptions): KernelDevice<bigint> {
  const device = enterContext(cu);
  const free: Out<Wide> = [0];
  const total: Out<Wide> = [0];
  check(cu, cu.cuMemGetInfo_v2(free, total), 'KERNEL_UNAVAILABLE', 'cuMemGetInfo');
  return {
    maxBufferBytes: Number(total[0]),
    freeBytes: Number(free[0]),
    compile: (program) => compile(cu, device, program, log),
    async allocate(bytes) {
      const allocated: Out<Wide> = [0];
      check(cu, cu.cuMemAlloc_v2(allocated, bytes), 'KERNEL_FAULT', `cuMemAlloc of ${bytes} bytes`);
      const address = checked(BigInt(allocated[0]), 'KERNEL_FAULT', 'CUDA returned no memory');
      check(cu, cu.cuMemsetD8_v2(address, 0, bytes), 'KERNEL_FAULT', 'cuMemsetD8');
      return address;
    },
    async write(buffer, offset, bytes) {
      check(cu, cu.cuMemcpyHtoD_v2(buffer + BigInt(offset), bytes, bytes.length), 'KERNEL_FAULT', 'the copy to the GPU failed');
    },
    async read(buffer, offset, into) {
      check(cu, cu.cuMemcpyDtoH_v2(into, buffer + BigInt(offset), into.length), 'KERNEL_FAULT', 'the copy from the GPU failed');
    },
  };
}

/** @param image PTX with a final NUL, or machine code */
export function loadFunction(cu: DriverApi, image: Buffer, entry: string, log: DeviceOptions['log']): Handle {
  const errors = Buffer.alloc(JIT_LOG_BYTES);
  const options = Int32Array.of(JIT_OPTION.errorLog, JIT_OPTION.errorLogBytes);
  const module: Out<Handle | null> = [null];
  const kernel: Out<Handle | null> = [null];
  const loaded = cu.cuModuleLoadDataEx(
    module,
    image,
    options.length,
    options,
    BigUint64Array.of(koffi.address(errors), BigInt(errors.length)),
  );
  if (loaded !== RESULT.success) check(cu, loaded, 'KERNEL_SOURCE', `the driver refuses the kernel: ${reportLog(textOf(errors), log)}`);
  const found = cu.cuModuleGetFunction(kernel, checked(module[0], 'KERNEL_FAULT', 'CUDA returned no module'), entry);
  if (found === RESULT.notFound)
    throw new KernelError('KERNEL_LAUNCH', `the source has no kernel ${entry}: declare it as extern "C" __global__`);
  check(cu, found, 'KERNEL_SOURCE', `the driver cannot load ${entry}`);
  return checked(kernel[0], 'KERNEL_FAULT', 'CUDA returned no function');
}

/** The driver takes the number and sizes of the arguments from the kernel, and would read past those of a job that declares fewer. */
function checkSignature(cu: DriverApi, kernel: Handle, { entry, namedBuffers, scalars }: KernelProgram): void {
  if (cu.cuFuncGetParamInfo === undefined) return;
  const actual: number[] = [];
  const bytes: Out<Wide> = [0];
  while (cu.cuFuncGetParamInfo(kernel, actual.length, [0], bytes) === RESULT.success) actual.push(Number(bytes[0]));
  const given = [
    POINTER_BYTES,
    POINTER_BYTES,
    SCALAR_BYTES,
    ...Array.from({ length: namedBuffers }, () => POINTER_BYTES),
    ...scalars.map(() => SCALAR_BYTES),
  ];
  if (actual.every((size, n) => size === given[n])) return;
  const passed = `the job passes ${given.join(', ')}: the input, the output, the step, kernel.buffers and kernel.scalars`;
  throw new KernelError('KERNEL_LAUNCH', `the parameters of ${entry} have ${actual.join(', ')} bytes, and ${passed}`);
}

/** The values in slots of 8 bytes, and the table of their addresses that `cuLaunchKernel` takes. Keep both while the table is in use. */
export function packParameters(parameters: readonly (bigint | Uint8Array)[]): { readonly values: Buffer; readonly table: BigUint64Array } {
  const values = Buffer.allocUnsafeSlow(parameters.length * POINTER_BYTES).fill(0);
  for (const [n, parameter] of parameters.entries()) {
    if (typeof parameter === 'bigint') values.writeBigUInt64LE(parameter, n * POINTER_BYTES);
    else values.set(parameter, n * POINTER_BYTES);
  }
  const base = koffi.address(values);
  return { values, table: BigUint64Array.from(parameters, (_, n) => base + BigInt(n * POINTER_BYTES)) };
}

async function compile(cu: DriverApi, device: number, program: KernelProgram, log: DeviceOptions['log']): Promise<Kernel<bigint>> {
  const { language, source, entry = '', workgroups, block, sharedBytes, scalars } = program;
  const query = (get: (value: Out<number>) => number): number => {
    const value: Out<number> = [0];
    check(cu, get(value), 'KERNEL_UNAVAILABLE', 'CUDA does not report the limits of the GPU');
    return value[0];
  };
  const ofDevice = (attribute: number): number => query((value) => cu.cuDeviceGetAttribute(value, attribute, device));
  const capability = 10 * ofDevice(DEVICE_ATTRIBUTE.capabilityMajor) + ofDevice(DEVICE_ATTRIBUTE.capabilityMinor);
  const image = language === 'cu' ? await compileCuda(source, capability, log) : Buffer.from(`${source}\0`);
  const kernel = loadFunction(cu, image, entry, log);
  checkSignature(cu, kernel, program);
  const ofKernel = (attribute: number): number => query((value) => cu.cuFuncGetAttribute(value, attribute, kernel));
  const [x, y, z] = DEVICE_ATTRIBUTE.maxBlock;

  return {
    limits: {
      threads: ofKernel(FUNCTION_ATTRIBUTE.maxThreads),
      size: [ofDevice(x), ofDevice(y), ofDevice(z)],
      sharedBytes: ofDevice(DEVICE_ATTRIBUTE.maxSharedBytesOptIn) - ofKernel(FUNCTION_ATTRIBUTE.staticSharedBytes),
    },
    bind({ input, output, named }) {
      // Without this a kernel gets at most 48 KiB.
      check(
        cu,
        cu.cuFuncSetAttribute(kernel, FUNCTION_ATTRIBUTE.maxDynamicSharedBytes, sharedBytes),
        'KERNEL_LAUNCH',
        'kernel.sharedBytes',
      );
      const { values, table } = packParameters([input, output, 0n, ...named, ...scalars.map(scalarBytes)]);
      return async (first, count) => {
        let result: number = RESULT.success;
        for (let step = first; step < first + count && result === RESULT.success; step++) {
          // The driver copies the values during the call.
          values.writeUInt32LE(step, STEP_PARAMETER_INDEX * POINTER_BYTES);
          result = cu.cuLaunchKernel(kernel, ...workgroups, ...block, sharedBytes, null, table, null);
        }
        // A launch also reports the fault of an earlier one, which the wait reports again.
        const finished = cu.cuCtxSynchronize();
        if (finished !== RESULT.success) throw faultOf(errorName(cu, finished));
        check(cu, result, 'KERNEL_LAUNCH', 'the driver refuses the launch');
      };
    },
  };
}

/** The error for a CUDA error name. A hardware error is a fault of the machine. */
export function faultOf(name: string): KernelError {
  if (name.endsWith('_UNCORRECTABLE')) return new KernelError('KERNEL_UNAVAILABLE', `the GPU has a hardware error: ${name}`);
  const advice = name === 'CUDA_ERROR_LAUNCH_TIMEOUT' ? SPLIT_INTO_STEPS : 'Check its indices against the sizes of its buffers';
  return new KernelError('KERNEL_FAULT', `the kernel failed on the GPU: ${name}. ${advice}`);
}
