import { z } from 'zod';

import { MIB } from '../primitives.ts';

/**
 * GPU kernels (`kind: kernel`): compute shaders in WGSL, the language of WebGPU (https://www.w3.org/TR/WGSL/), which runs on the GPUs of every maker and cannot get
 * at memory that is not its own.
 *
 * What a shader finds: `@group(0) @binding(0)`, read-only storage with the input; `@binding(1)`, storage that becomes the output, all zero at first; and `@binding(2)`, a
 * uniform u32 with the number of the launch. Arguments set its `override` constants.
 */

export const MAX_KERNEL_BYTES = MIB;

/** How it is launched. */
export const KernelLaunch = z.strictObject({
  /** Work groups in x, y and z. */
  workgroups: z.array(z.number().int().min(1).max(65_535)).min(1, 'expected work groups in x, y and z, such as [64]').max(3),
  /** Size of the output. */
  outputBytes: z
    .number()
    .int()
    .min(1)
    .max(1024 * MIB),
  /** Its entry point; left out: the only one. */
  entry: z
    .string()
    .regex(/^[A-Za-z_]\w{0,99}$/, 'expected the name of a function')
    .optional(),
  /** Launches, one after the other; each finds what those before it have left. */
  steps: z.number().int().min(1).max(1_000_000).default(1),
});
export type KernelLaunch = z.infer<typeof KernelLaunch>;

/** Whether an argument sets one `override` constant, as far as that can be seen before its placeholders are filled in. */
export function setsConstant(arg: string): boolean {
  const value = /^[A-Za-z_]\w*=(.+)$/s.exec(arg)?.[1]?.trim() ?? '';
  return /^(true|false|.*\{.+\}.*)$/s.test(value) || (value !== '' && Number.isFinite(Number(value)));
}

/** What is wrong inside it, the GPU's own compiler finds. */
export function readKernel(bytes: Uint8Array): { readonly ok: true } | { readonly ok: false; readonly reason: string } {
  try {
    const text = new TextDecoder('utf-8', { fatal: true }).decode(bytes);
    return text.includes('@compute')
      ? { ok: true }
      : { ok: false, reason: 'this is not a WGSL compute shader: it has no function with @compute' };
  } catch {
    return { ok: false, reason: 'this is not a WGSL shader: it is not text' };
  }
}
