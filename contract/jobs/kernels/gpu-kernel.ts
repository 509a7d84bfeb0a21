import { z } from 'zod';

import { MIB } from '../../primitives.ts';
import { backendOf, KernelLanguage } from './kernel-sources.ts';

/**
 * How a GPU kernel (`kind: kernel`) is launched. Its parameters have the same order on every back end: the input, the output, the number
 * of the step, the named buffers, and the scalars. In WGSL the scalars are `override` constants.
 */

/** WebGPU guarantees eight storage buffers, and two are the input and the output. */
const MAX_BUFFERS = 6;
/** Metal has 31 argument slots. */
const MAX_SCALARS = 16;
/** A scalar of this name receives the size of the shard's input, and no argument sets it. */
export const INPUT_BYTES = 'inputBytes';

const Identifier = (what: string): z.ZodString => z.string().regex(/^[A-Za-z_]\w{0,99}$/, `expected the name of a ${what}`);
const hasDistinctNames = (items: readonly { name: string }[]): boolean => new Set(items.map(({ name }) => name)).size === items.length;

export const ScalarType = z.enum(['u32', 'i32', 'f32']);
export type ScalarType = z.infer<typeof ScalarType>;

/** The launch as a job file gives it. */
export const KernelSettings = z.strictObject({
  /** The grid: workgroups (blocks, threadgroups) in x, y and z. */
  workgroups: z.array(z.number().int().min(1).max(65_535)).min(1, 'expected work groups in x, y and z, such as [64]').max(3),
  /** Threads of one workgroup in x, y and z, for CUDA and Metal. A WGSL source states them itself. */
  block: z.array(z.number().int().min(1).max(1024)).min(1, 'expected threads in x, y and z, such as [256]').max(3).optional(),
  /** Dynamic shared memory of one workgroup, for CUDA and Metal. */
  sharedBytes: z.number().int().min(1).max(MIB).optional(),
  outputBytes: z
    .number()
    .int()
    .min(1)
    .max(1024 * MIB),
  /** Working memory, all zero at first. Checkpoints include it, and the result does not. */
  buffers: z
    .array(
      z.strictObject({
        name: Identifier('buffer'),
        bytes: z
          .number()
          .int()
          .min(1)
          .max(256 * 1024 * MIB),
      }),
    )
    .max(MAX_BUFFERS)
    .refine(hasDistinctNames, 'two buffers have the same name')
    .optional(),
  /** The parameters that `args` sets as NAME=NUMBER. */
  scalars: z
    .array(z.strictObject({ name: Identifier('parameter'), type: ScalarType }))
    .max(MAX_SCALARS)
    .refine(hasDistinctNames, 'two scalars have the same name')
    .optional(),
  /** The function to launch. A WGSL source with one entry point needs none. */
  entry: Identifier('function').optional(),
  /** Consecutive launches on the same buffers. */
  steps: z.number().int().min(1).max(1_000_000).default(1),
});
export type KernelSettings = z.infer<typeof KernelSettings>;

/** The launch in a job spec and on the agent link. */
export const KernelLaunch = KernelSettings.extend({
  /** The languages of the module's sources (kernel-sources.ts). Left out: the module is one WGSL source. */
  languages: z
    .array(KernelLanguage)
    .min(1)
    .max(3)
    .refine((languages) => new Set(languages.map(backendOf)).size === languages.length, 'expected at most one source for each back end')
    .optional(),
});
export type KernelLaunch = z.infer<typeof KernelLaunch>;

export function languagesOf(launch: Pick<KernelLaunch, 'languages'> | undefined): readonly KernelLanguage[] {
  return launch?.languages ?? ['wgsl'];
}

export function namedBufferBytes({ buffers = [] }: KernelSettings): number {
  return buffers.reduce((sum, { bytes }) => sum + bytes, 0);
}

/** The name and the value of an argument NAME=VALUE; null for any other text. */
export function splitArgument(arg: string): { readonly name: string; readonly text: string } | null {
  const at = arg.indexOf('=');
  return at < 1 ? null : { name: arg.slice(0, at), text: arg.slice(at + 1).trim() };
}

const RANGES: Readonly<Record<ScalarType, readonly [min: number, max: number]>> = {
  u32: [0, 2 ** 32 - 1],
  i32: [-(2 ** 31), 2 ** 31 - 1],
  f32: [-3.4028234663852886e38, 3.4028234663852886e38],
};

/** The number that the text gives a scalar; null if it gives none, or one that the type cannot hold. */
export function scalarValue(text: string, type?: ScalarType): number | null {
  const value = text === 'true' ? 1 : text === 'false' ? 0 : Number(text);
  if (text === '' || !Number.isFinite(value)) return null;
  if (type === undefined) return value;
  const [min, max] = RANGES[type];
  return value >= min && value <= max && (type === 'f32' || Number.isInteger(value)) ? value : null;
}
