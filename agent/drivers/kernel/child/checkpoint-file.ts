import { createHash } from 'node:crypto';
import { closeSync, fstatSync, openSync } from 'node:fs';

import type { KernelDevice } from './device.ts';
import { KernelError } from './kernel-error.ts';
import { download, paddedSize, readAll, type SizedBuffer, upload, writeAll } from './transfer.ts';

/**
 * A checkpoint of a kernel. It names no back end, so another one can resume from it.
 *
 *   magic (8) | identity (32) | steps done (u32, little-endian) | the output | each named buffer | SHA-256 of all that (32)
 *
 * Buffers are stored with their padding, which a kernel can read.
 */

const MAGIC = Buffer.from('CGKERNL1');
const DIGEST_BYTES = 32;
const STEPS_AT = MAGIC.length + DIGEST_BYTES;
const HEADER_BYTES = STEPS_AT + 4;

export interface KernelState<B> {
  readonly device: KernelDevice<B>;
  readonly identity: string;
  /** The output, and then the named buffers. */
  readonly buffers: readonly SizedBuffer<B>[];
}

export function checkpointSize(bufferBytes: readonly number[]): number {
  return bufferBytes.reduce((sum, bytes) => sum + paddedSize(bytes), HEADER_BYTES + DIGEST_BYTES);
}

const padded = <B>({ handle, bytes }: SizedBuffer<B>): SizedBuffer<B> => ({ handle, bytes: paddedSize(bytes) });

export async function writeCheckpoint<B>(path: string, { device, identity, buffers }: KernelState<B>, steps: number): Promise<void> {
  const header = Buffer.concat([MAGIC, Buffer.from(identity, 'hex')], HEADER_BYTES);
  header.writeUInt32LE(steps, STEPS_AT);
  const hash = createHash('sha256').update(header);
  const file = openSync(path, 'wx', 0o600);
  try {
    writeAll(file, header);
    for (const buffer of buffers) await download(device, padded(buffer), file, (part) => hash.update(part));
    writeAll(file, hash.digest());
  } finally {
    closeSync(file);
  }
}

/** Fills the buffers and returns the number of steps that are done. After an error the buffers' contents are undefined. */
export async function restoreCheckpoint<B>(
  path: string,
  { device, identity, buffers }: KernelState<B>,
  totalSteps: number,
): Promise<number> {
  const refusal = (why: string): KernelError => new KernelError('KERNEL_CHECKPOINT', `the checkpoint is invalid: ${why}`);
  const file = openSync(path, 'r');
  try {
    const header = Buffer.alloc(HEADER_BYTES);
    readAll(file, header);
    const steps = header.readUInt32LE(STEPS_AT);
    const size = fstatSync(file).size;
    const expected = checkpointSize(buffers.map(({ bytes }) => bytes));
    if (!header.subarray(0, MAGIC.length).equals(MAGIC)) throw refusal('it is not the checkpoint of a kernel');
    if (header.toString('hex', MAGIC.length, STEPS_AT) !== identity) throw refusal('it belongs to another kernel, input or launch');
    if (size !== expected) throw refusal(`it has ${size} bytes instead of ${expected}`);
    if (steps < 1 || steps >= totalSteps) throw refusal(`it is of step ${steps}, and the kernel has ${totalSteps}`);
    const hash = createHash('sha256').update(header);
    for (const buffer of buffers) await upload(device, padded(buffer), file, (part) => hash.update(part));
    const digest = Buffer.alloc(DIGEST_BYTES);
    readAll(file, digest);
    if (!digest.equals(hash.digest())) throw refusal('its contents do not match their hash');
    return steps;
  } finally {
    closeSync(file);
  }
}
