import type { ScalarType } from '#contract/jobs/kernels/gpu-kernel.ts';
import type { KernelLanguage } from '#contract/jobs/kernels/kernel-sources.ts';

import type { KernelError } from './kernel-error.ts';

/**
 * The interface of a back end. All methods throw `KernelError`. Nothing is released: a process runs one kernel and then ends.
 * `tests/contract/kernel-backends.slow.test.ts` checks each back end against it.
 */
export interface Backend {
  /** The names of the GPUs that the back end can use. */
  devices(): Promise<readonly string[]>;
  open(options: DeviceOptions): Promise<KernelDevice>;
}

export interface DeviceOptions {
  /** Selects among several GPUs. Left out: the back end's first choice. */
  readonly name?: string | undefined;
  /** Receives the compiler's messages, one line each. */
  readonly log: (line: string) => void;
  /** Receives a failure that no call is waiting for. */
  readonly lost: (error: KernelError) => void;
}

/** `B` is the back end's handle of a buffer. Sizes and offsets are multiples of 4 bytes. */
export interface KernelDevice<B = unknown> {
  readonly maxBufferBytes: number;
  /** Null if the back end does not report it. */
  readonly freeBytes: number | null;
  compile(program: KernelProgram): Promise<Kernel<B>>;
  /** A buffer of zeros. */
  allocate(bytes: number): Promise<B>;
  /** `write` and `read` transfer at most `TRANSFER_BYTES` in one call. */
  write(buffer: B, offset: number, bytes: Uint8Array): Promise<void>;
  read(buffer: B, offset: number, into: Uint8Array): Promise<void>;
}

export const TRANSFER_BYTES = 16 * 1024 * 1024;

export type Size3 = readonly [x: number, y: number, z: number];

export interface Scalar {
  readonly name: string;
  readonly type: ScalarType;
  readonly value: number;
}

export interface KernelProgram {
  readonly language: KernelLanguage;
  readonly source: string;
  /** The name of the kernel function. Only WGSL has a default. */
  readonly entry?: string | undefined;
  readonly workgroups: Size3;
  readonly block: Size3;
  readonly sharedBytes: number;
  /** The number of buffers besides the input and the output. */
  readonly namedBuffers: number;
  readonly scalars: readonly Scalar[];
}

export interface KernelBuffers<B> {
  readonly input: B;
  readonly output: B;
  readonly named: readonly B[];
}

/** What one workgroup of a compiled kernel may have on its GPU. */
export interface BlockLimits {
  readonly threads: number;
  readonly size: Size3;
  readonly sharedBytes: number;
}

/** Launches `count` steps, numbered from `first`, and resolves when the GPU has finished them. */
export type Launch = (first: number, count: number) => Promise<void>;

export interface Kernel<B> {
  /** Null if the source states its own workgroup, which the compiler has checked. */
  readonly limits: BlockLimits | null;
  bind(buffers: KernelBuffers<B>): Launch;
}

/** A scalar as the 4 bytes that CUDA and Metal take. */
export function scalarBytes({ type, value }: Pick<Scalar, 'type' | 'value'>): Uint8Array {
  return new Uint8Array({ u32: Uint32Array, i32: Int32Array, f32: Float32Array }[type].from([value]).buffer);
}

const MAX_LOG_LINES = 100;

/** Passes on a native compiler's log, and returns its first error for the reason of a failure. */
export function reportLog(text: string, log: DeviceOptions['log']): string {
  const lines = text.split('\n').filter((line) => line.trim() !== '');
  for (const line of lines.slice(0, MAX_LOG_LINES)) log(line);
  return lines.find((line) => /\b(error|fatal)\b/.test(line)) ?? lines[0] ?? 'the compiler gave no reason';
}
