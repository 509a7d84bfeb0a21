import { INPUT_BYTES, type KernelLaunch, languagesOf, scalarValue, splitArgument } from '#contract/jobs/kernels/gpu-kernel.ts';
import { type KernelLanguage, readSources } from '#contract/jobs/kernels/kernel-sources.ts';

import type { KernelProgram, Scalar, Size3 } from './child/device.ts';
import { KernelError } from './child/kernel-error.ts';

export interface ProgramParts {
  readonly module: Uint8Array;
  readonly launch: KernelLaunch;
  readonly language: KernelLanguage;
  readonly args: readonly string[];
  readonly inputBytes: number;
}

/** What a back end compiles and launches for one shard. @throws KernelError */
export function kernelProgramOf({ module, launch, language, args, inputBytes }: ProgramParts): KernelProgram {
  const read = readSources(module, languagesOf(launch));
  if (!read.ok) throw new KernelError('KERNEL_SOURCE', read.reason);
  const size3 = ([x = 1, y = 1, z = 1]: readonly number[] = []): Size3 => [x, y, z];
  return {
    language,
    source: read.sources.get(language) ?? '',
    entry: launch.entry,
    workgroups: size3(launch.workgroups),
    block: size3(launch.block),
    sharedBytes: launch.sharedBytes ?? 0,
    namedBuffers: launch.buffers?.length ?? 0,
    scalars: scalarsOf(launch, args, inputBytes),
  };
}

/** The placeholders of the arguments are filled in by now, so their values are checked here. */
function scalarsOf({ scalars }: KernelLaunch, args: readonly string[], inputBytes: number): Scalar[] {
  const given = new Map<string, string>();
  for (const arg of args) {
    const { name, text = '' } = splitArgument(arg) ?? {};
    if (name === undefined || scalarValue(text) === null)
      throw new KernelError('KERNEL_LAUNCH', `the argument ${arg} is not of the form NAME=NUMBER`);
    given.set(name, text);
  }
  // Only WGSL may leave the types out. WebGPU converts each number to the type in the source.
  if (scalars === undefined) return Array.from(given, ([name, text]) => ({ name, type: 'f32', value: scalarValue(text) ?? 0 }));
  return scalars.map(({ name, type }) => {
    const text = name === INPUT_BYTES ? String(inputBytes) : (given.get(name) ?? '');
    const value = scalarValue(text, type);
    if (value === null) throw new KernelError('KERNEL_LAUNCH', `${name}=${text} is not a value of the type ${type}`);
    return { name, type, value };
  });
}
