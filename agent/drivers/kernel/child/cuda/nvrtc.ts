import { promisify } from 'node:util';

import { type DeviceOptions, reportLog } from '../device.ts';
import { checked, type Handle, loadLibrary, type Out, textOf } from '../ffi.ts';
import { KernelError } from '../kernel-error.ts';
import type { Wide } from './driver-api.ts';

/** Compiles CUDA C++ with NVRTC, which is part of the CUDA toolkit and not of the driver. */

const LIBRARIES =
  process.platform === 'win32'
    ? ['nvrtc64_130_0.dll', 'nvrtc64_120_0.dll', 'nvrtc64_112_0.dll']
    : ['libnvrtc.so.13', 'libnvrtc.so.12', 'libnvrtc.so.11.2'];
const ERROR_COMPILATION = 6;

/**
 * Returns an image for `cuModuleLoadDataEx`. It is machine code if NVRTC knows the GPU, because a driver refuses the PTX of a newer
 * toolkit. For a newer GPU it is PTX.
 *
 * @param capability the GPU's compute capability, such as 86
 */
export async function compileCuda(source: string, capability: number, log: DeviceOptions['log']): Promise<Buffer> {
  const library = loadLibrary('NVRTC, which compiles .cu sources,', LIBRARIES);
  const errorString = library.func('const char *nvrtcGetErrorString(int)') as (result: number) => string;
  const check = (result: number, name: string): void => {
    if (result !== 0) throw new KernelError('KERNEL_UNAVAILABLE', `${name} failed: ${errorString(result)}`);
  };
  const call = (name: string, parameters: string, ...args: unknown[]): void =>
    check(library.func(`int ${name}(${parameters})`)(...args) as number, name);

  const count: Out<number> = [0];
  call('nvrtcGetNumSupportedArchs', '_Out_ int *', count);
  const known = new Int32Array(count[0]);
  call('nvrtcGetSupportedArchs', 'void *', known);
  const target = Math.max(0, ...known.filter((each) => each <= capability));
  if (target === 0) {
    throw new KernelError(
      'KERNEL_UNAVAILABLE',
      `the installed NVRTC has dropped compute capability ${capability}: install an older CUDA toolkit`,
    );
  }
  const isExact = target === capability;

  const created: Out<Handle | null> = [null];
  call('nvrtcCreateProgram', '_Out_ void **, const char *, const char *, int, void *, void *', created, source, 'kernel.cu', 0, null, null);
  const program = checked(created[0], 'KERNEL_UNAVAILABLE', 'NVRTC returned no program');
  const fetch = (what: 'ProgramLog' | 'CUBIN' | 'PTX'): Buffer => {
    const size: Out<Wide> = [0];
    call(`nvrtcGet${what}Size`, 'void *, _Out_ size_t *', program, size);
    const bytes = Buffer.alloc(Number(size[0]) + 1);
    call(`nvrtcGet${what}`, 'void *, void *', program, bytes);
    return bytes;
  };

  // The compiler runs on another thread, so that this one can keep checking the process's memory limit.
  const compile = promisify(library.func('int nvrtcCompileProgram(void *, int, const char **)').async) as (
    ...args: unknown[]
  ) => Promise<number>;
  const result = await compile(program, 1, [`--gpu-architecture=${isExact ? 'sm' : 'compute'}_${target}`]);
  const firstError = reportLog(textOf(fetch('ProgramLog')), log);
  if (result === ERROR_COMPILATION) throw new KernelError('KERNEL_SOURCE', `the CUDA source does not compile: ${firstError}`);
  check(result, 'nvrtcCompileProgram');
  return fetch(isExact ? 'CUBIN' : 'PTX');
}
