import type { Hash } from 'node:crypto';
import { fstatSync } from 'node:fs';

import { fileSource, writeAll } from './standard-streams.ts';

/**
 * A checkpoint: all that a module's next step depends on, taken between two of its steps.
 *
 *   0   8 bytes   "corpgrid"
 *   8   u32       version
 *   12  32 bytes  SHA-256 of the module
 *   44  32 bytes  digest of the shard's arguments and input
 *   76  u64       steps that are done
 *   84  u64       bytes of the standard input that were read
 *   92  u64       the virtual clock, in nanoseconds
 *   100 4 × u32   the state of the random numbers
 *   116 u32       pages of the memory
 *   120 u32       pages that follow: the others hold zeros
 *   124 u64       bytes of the standard output so far
 *   132           each page, preceded by its number (u32), in ascending order; then the output; then the SHA-256 of all before
 *
 * Numbers are little-endian. A checkpoint comes from an untrusted device, so the reader validates every field.
 *
 * Files are written and read in pieces, because a checkpoint may exceed what one system call transfers, and a second copy of the module's
 * memory would exceed its limit.
 */

export const CHECKPOINT_VERSION = 1;
export const PAGE = 65_536;
const MAGIC = Buffer.from('corpgrid');
const HEAD = 132;
const DIGEST = 32;
/** The size of a stored page with its number. */
const STORED_PAGE = 4 + PAGE;
const PIECE = 1024 * 1024;
const MIB = 1024 * 1024;

/** The maximum size of a checkpoint under these limits. */
export function maxCheckpointBytes({ memoryMiB, outputMiB }: CheckpointLimits): number {
  return HEAD + DIGEST + (memoryMiB * MIB * STORED_PAGE) / PAGE + outputMiB * MIB;
}

export interface CheckpointLimits {
  readonly memoryMiB: number;
  readonly outputMiB: number;
}

/** The module and the input that a checkpoint belongs to: 64 hex digits each. */
export interface CheckpointOwner {
  readonly module: string;
  readonly inputDigest: string;
}

export interface ModuleProgress {
  readonly steps: number;
  readonly inputRead: number;
  readonly nanoseconds: bigint;
  readonly random: readonly [number, number, number, number];
}

export interface CheckpointState extends ModuleProgress {
  /** A whole number of pages. */
  readonly memory: Uint8Array;
  /** Descriptor of the file that holds the output so far. */
  readonly output: number;
}

export interface OpenedCheckpoint extends ModuleProgress {
  /** The size of the memory in pages. */
  readonly pages: number;
  /** Copies the stored pages into a zeroed memory. */
  readonly restore: (memory: Uint8Array) => void;
  /** The output so far. Each piece is valid until the next one is read. */
  readonly output: () => Iterable<Uint8Array>;
}

/** The checkpoint is invalid. */
export class CheckpointRefused extends Error {
  override readonly name = 'CheckpointRefused';
}

/** Writes a checkpoint to an open file that is empty. */
export function writeCheckpoint(file: number, owner: CheckpointOwner, { memory, output, ...state }: CheckpointState): void {
  const pageAt = (n: number): Buffer => Buffer.from(memory.buffer, memory.byteOffset + n * PAGE, PAGE);
  const pages = memory.length / PAGE;
  const used: number[] = [];
  for (let n = 0; n < pages; n++) if (!pageAt(n).equals(ZEROS)) used.push(n);
  const { size } = fstatSync(output);
  const hash = newHash();
  const write = (bytes: Uint8Array): void => {
    hash.update(bytes);
    writeAll(file, bytes);
  };

  const head = Buffer.alloc(HEAD);
  MAGIC.copy(head);
  head.writeUInt32LE(CHECKPOINT_VERSION, 8);
  head.write(owner.module, 12, 'hex');
  head.write(owner.inputDigest, 44, 'hex');
  head.writeBigUInt64LE(BigInt(state.steps), 76);
  head.writeBigUInt64LE(BigInt(state.inputRead), 84);
  head.writeBigUInt64LE(state.nanoseconds, 92);
  for (const [n, word] of state.random.entries()) head.writeUInt32LE(word >>> 0, 100 + n * 4);
  head.writeUInt32LE(pages, 116);
  head.writeUInt32LE(used.length, 120);
  head.writeBigUInt64LE(BigInt(size), 124);
  write(head);
  const number = Buffer.alloc(4);
  for (const n of used) {
    number.writeUInt32LE(n);
    write(number);
    write(pageAt(n));
  }
  for (const piece of piecesOf(output, 0, size)) write(piece);
  writeAll(file, hash.digest());
}

/**
 * Reads a checkpoint for this module and shard. The file must stay open, because the pages and the output are read later.
 *
 * @throws CheckpointRefused if it is damaged, has another version, belongs to another module or shard, or exceeds the limits
 */
export function readCheckpoint(file: number, owner: CheckpointOwner, limits: CheckpointLimits): OpenedCheckpoint {
  const { size } = fstatSync(file);
  const end = size - DIGEST;
  const head = Buffer.alloc(HEAD);
  if (end >= HEAD) readAt(file, 0, head);
  if (!head.subarray(0, 8).equals(MAGIC)) throw new CheckpointRefused('it is no checkpoint');
  const version = head.readUInt32LE(8);
  if (version !== CHECKPOINT_VERSION)
    throw new CheckpointRefused(`it is of version ${version}; this agent reads version ${CHECKPOINT_VERSION}`);
  if (size > maxCheckpointBytes(limits)) throw new CheckpointRefused('it is larger than the limits of the job');
  if (!isWhole(file, end)) throw new CheckpointRefused('it is damaged: its bytes do not have its hash');
  if (head.toString('hex', 12, 44) !== owner.module) throw new CheckpointRefused('it is of another module');
  if (head.toString('hex', 44, 76) !== owner.inputDigest) throw new CheckpointRefused('it is of another input');
  const pages = head.readUInt32LE(116);
  if (pages * PAGE > limits.memoryMiB * MIB) throw new CheckpointRefused('its memory is larger than limits.memoryMiB');
  const stored = head.readUInt32LE(120);
  const outputAt = HEAD + stored * STORED_PAGE;
  if (outputAt > end) throw new CheckpointRefused('it ends in the middle of its pages');
  const numbers = readNumbers(file, stored, pages);
  if (BigInt(end - outputAt) !== head.readBigUInt64LE(124)) throw new CheckpointRefused('its output length differs from the stated length');
  if (end - outputAt > limits.outputMiB * MIB) throw new CheckpointRefused('its output is larger than limits.outputMiB');
  return {
    steps: safe(head.readBigUInt64LE(76)),
    inputRead: safe(head.readBigUInt64LE(84)),
    nanoseconds: head.readBigUInt64LE(92),
    random: [head.readUInt32LE(100), head.readUInt32LE(104), head.readUInt32LE(108), head.readUInt32LE(112)],
    pages,
    restore(memory) {
      for (const [i, n] of numbers.entries()) readAt(file, HEAD + i * STORED_PAGE + 4, memory.subarray(n * PAGE, (n + 1) * PAGE));
    },
    output: () => piecesOf(file, outputAt, end),
  };
}

/** Loads `node:crypto` on demand, because that takes a tenth of a runner's start time and most runners make no checkpoint. */
function newHash(): Hash {
  return process.getBuiltinModule('node:crypto').createHash('sha256');
}

/** Whether the bytes before `end` have the hash that follows them. */
function isWhole(file: number, end: number): boolean {
  const hash = newHash();
  for (const piece of piecesOf(file, 0, end)) hash.update(piece);
  const digest = Buffer.alloc(DIGEST);
  readAt(file, end, digest);
  return hash.digest().equals(digest);
}

/** Reads the numbers of the stored pages. */
function readNumbers(file: number, stored: number, pages: number): number[] {
  const numbers: number[] = [];
  const number = Buffer.alloc(4);
  for (let i = 0; i < stored; i++) {
    readAt(file, HEAD + i * STORED_PAGE, number);
    const page = number.readUInt32LE();
    if (page <= (numbers.at(-1) ?? -1) || page >= pages) throw new CheckpointRefused('its pages are not in order');
    numbers.push(page);
  }
  return numbers;
}

/** Yields a range of a file. Each piece is valid until the next one is read. */
function* piecesOf(file: number, from: number, to: number): Generator<Uint8Array> {
  const buffer = new Uint8Array(PIECE);
  for (let at = from; at < to; at += PIECE) {
    const piece = buffer.subarray(0, to - at);
    readAt(file, at, piece);
    yield piece;
  }
}

function readAt(file: number, at: number, into: Uint8Array): void {
  const source = fileSource(file);
  source.seek(at);
  if (source.read(into) < into.length) throw new Error('the file became shorter');
}

function safe(value: bigint): number {
  if (value > BigInt(Number.MAX_SAFE_INTEGER)) throw new CheckpointRefused('a counter in it is out of range');
  return Number(value);
}

const ZEROS = Buffer.alloc(PAGE);
