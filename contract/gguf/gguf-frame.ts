import { ggmlType } from './ggml-types.ts';
import { BadGguf, type ByteSource, GgufBytes } from './gguf-bytes.ts';

/**
 * A strict reader of the frame of GGUF files (versions 2 and 3, little-endian; https://github.com/ggml-org/ggml/blob/master/docs/gguf.md):
 * the metadata and the position of each tensor. Files are untrusted and the engine is a large C++ program, so an inconsistent file is
 * refused before it gets there. The weights are not examined.
 */

export interface GgufFrame {
  readonly version: number;
  readonly entries: ReadonlyMap<string, GgufValue>;
  /** The bytes of each metadata entry in the file; `end` is excluded. */
  readonly entryRanges: ReadonlyMap<string, EntryRange>;
  readonly alignment: number;
  /** The position in the file that tensor offsets count from. */
  readonly dataOffset: number;
  readonly tensors: readonly GgufTensor[];
  /** Bytes of all tensors. */
  readonly weightBytes: number;
}

interface EntryRange {
  readonly start: number;
  readonly end: number;
}

const MIB = 1024 * 1024;
export const GGUF_LIMITS = {
  headerBytes: 256 * MIB,
  metadata: 65_536,
  tensors: 131_072,
  key: 65_535,
  string: 16 * MIB,
  array: 8_000_000,
  tensorName: 63,
  dimensions: 4,
  alignment: 65_536,
} as const;

export const GGUF_TYPE = {
  u8: 0,
  i8: 1,
  u16: 2,
  i16: 3,
  u32: 4,
  i32: 5,
  f32: 6,
  bool: 7,
  string: 8,
  array: 9,
  u64: 10,
  i64: 11,
  f64: 12,
} as const;
const SCALAR_BYTES: Readonly<Record<number, number>> = { 0: 1, 1: 1, 2: 2, 3: 2, 4: 4, 5: 4, 6: 4, 7: 1, 10: 8, 11: 8, 12: 8 };

/** The engine's limit. */
export const MAX_LAYERS = 512;

export interface GgufArray {
  readonly length: number;
  /** The type of the elements. */
  readonly of: number;
  /** Kept only for numbers and booleans that could be one per layer. */
  readonly values?: readonly number[];
}

export type GgufValue = string | number | bigint | boolean | GgufArray;

function readScalar(bytes: GgufBytes, type: number): GgufValue {
  const width = SCALAR_BYTES[type] ?? bytes.refuse(`value type ${type} does not exist`);
  const raw = bytes.view(width);
  if (type === GGUF_TYPE.u8) return raw.getUint8(0);
  if (type === GGUF_TYPE.i8) return raw.getInt8(0);
  if (type === GGUF_TYPE.u16) return raw.getUint16(0, true);
  if (type === GGUF_TYPE.i16) return raw.getInt16(0, true);
  if (type === GGUF_TYPE.u32) return raw.getUint32(0, true);
  if (type === GGUF_TYPE.i32) return raw.getInt32(0, true);
  if (type === GGUF_TYPE.f32) return raw.getFloat32(0, true);
  if (type === GGUF_TYPE.u64) return raw.getBigUint64(0, true);
  if (type === GGUF_TYPE.i64) return raw.getBigInt64(0, true);
  if (type === GGUF_TYPE.f64) return raw.getFloat64(0, true);
  const flag = raw.getUint8(0);
  return flag <= 1 ? flag === 1 : bytes.refuse(`a boolean is ${flag}`);
}

function readArray(bytes: GgufBytes, key: string): GgufArray {
  const of = bytes.u32();
  const length = bytes.u64(GGUF_LIMITS.array, 'the length of an array');
  if (of === GGUF_TYPE.string) {
    for (let i = 0; i < length; i++) bytes.skipString(GGUF_LIMITS.string, 'a string of an array');
  } else {
    const width =
      SCALAR_BYTES[of] ?? bytes.refuse(of === GGUF_TYPE.array ? 'an array of arrays is not supported' : `value type ${of} does not exist`);
    if (length <= MAX_LAYERS && /\.(?:attention\.|\w*feed_forward_length$|expert_used_count$)/.test(key))
      return { length, of, values: Array.from({ length }, () => Number(readScalar(bytes, of))) };
    bytes.skip(length * width);
  }
  return { length, of };
}

export function readGgufValue(bytes: GgufBytes, type: number, key: string): GgufValue {
  if (type === GGUF_TYPE.string) return bytes.string(GGUF_LIMITS.string, 'a string');
  return type === GGUF_TYPE.array ? readArray(bytes, key) : readScalar(bytes, type);
}

function readMetadata(bytes: GgufBytes, count: number, ranges: Map<string, EntryRange>): Map<string, GgufValue> {
  const entries = new Map<string, GgufValue>();
  for (let i = 0; i < count; i++) {
    bytes.where = `metadata entry ${i}`;
    const start = bytes.position;
    const key = bytes.string(GGUF_LIMITS.key, 'a key');
    if (!/^[\w.-]+$/.test(key)) bytes.refuse('its key has characters other than letters, digits, dot, dash and underscore');
    bytes.where = `metadata.${key}`;
    if (entries.has(key)) bytes.refuse('the key is duplicated');
    entries.set(key, readGgufValue(bytes, bytes.u32(), key));
    ranges.set(key, { start, end: bytes.position });
  }
  return entries;
}

export interface GgufTensor {
  readonly name: string;
  /** In ggml's order: the row length first. */
  readonly dimensions: readonly number[];
  /** The ggml type number. */
  readonly type: number;
  readonly offset: number;
  readonly size: number;
}

function tensorSize(bytes: GgufBytes, dimensions: readonly number[], typeNumber: number): number {
  const type = ggmlType(typeNumber) ?? bytes.refuse(`tensor type ${typeNumber} is unknown`);
  const row = dimensions[0] ?? 1;
  if (row % type.values !== 0) bytes.refuse(`a row of ${row} values cannot be packed in blocks of ${type.values}`);
  let size = (row / type.values) * type.bytes;
  for (const dimension of dimensions.slice(1)) size *= dimension;
  // A size beyond the safe integers is larger than any file.
  return Number.isSafeInteger(size) ? size : bytes.refuse('its size overflows');
}

function readTensorInfos(bytes: GgufBytes, count: number): GgufTensor[] {
  const infos: GgufTensor[] = [];
  const names = new Set<string>();
  for (let i = 0; i < count; i++) {
    bytes.where = `tensor ${i}`;
    const name = bytes.string(GGUF_LIMITS.tensorName, 'a tensor name');
    bytes.where = `tensors.${name}`;
    if (names.has(name)) bytes.refuse('the tensor is duplicated');
    names.add(name);
    const count = bytes.u32();
    if (count < 1 || count > GGUF_LIMITS.dimensions) bytes.refuse(`it has ${count} dimensions, 1 to ${GGUF_LIMITS.dimensions} are allowed`);
    const dimensions = Array.from({ length: count }, () => bytes.u64(Number.MAX_SAFE_INTEGER, 'a dimension'));
    if (dimensions.includes(0)) bytes.refuse('a dimension is 0');
    const type = bytes.u32();
    const size = tensorSize(bytes, dimensions, type);
    infos.push({ name, dimensions, type, size, offset: bytes.u64(Number.MAX_SAFE_INTEGER, 'its offset') });
  }
  return infos;
}

/** The engine requires contiguous tensors too, so this check refuses no usable file. */
function checkTensorOffsets(bytes: GgufBytes, infos: readonly GgufTensor[], alignment: number, fileSize: number): void {
  const padded = (length: number): number => Math.ceil(length / alignment) * alignment;
  const start = padded(bytes.position);
  let expected = 0;
  for (const { name, offset, size } of infos) {
    bytes.where = `tensors.${name}`;
    if (offset !== expected) bytes.refuse(`it is at offset ${offset}, expected at ${expected}`);
    if (start + offset + size > fileSize)
      bytes.refuse(`it ends at byte ${start + offset + size} of a file of ${fileSize}, so the file is truncated`);
    expected = padded(offset + size);
  }
}

/**
 * Synchronous, because a header is only a few MiB of a file that is about to be read in full.
 *
 * @throws BadGguf if the frame is inconsistent; `where` names the part
 */
export function readGgufFrame(source: ByteSource): GgufFrame {
  const bytes = new GgufBytes(source, GGUF_LIMITS.headerBytes);
  // "GGUF", read as a little-endian number.
  if (bytes.u32() !== 0x4655_4747) bytes.refuse('it does not begin with "GGUF"');
  const version = bytes.u32();
  if (version !== 2 && version !== 3) bytes.refuse(`version ${version} is not supported, 2 and 3 are`);
  const tensorCount = bytes.u64(GGUF_LIMITS.tensors, 'the number of tensors');
  const entryRanges = new Map<string, EntryRange>();
  const entries = readMetadata(bytes, bytes.u64(GGUF_LIMITS.metadata, 'the number of metadata entries'), entryRanges);

  bytes.where = 'metadata.general.alignment';
  const alignment = entries.get('general.alignment') ?? 32;
  if (typeof alignment !== 'number' || alignment < 8 || alignment > GGUF_LIMITS.alignment || (alignment & (alignment - 1)) !== 0) {
    return bytes.refuse(`it must be a power of two between 8 and ${GGUF_LIMITS.alignment}`);
  }
  const infos = readTensorInfos(bytes, tensorCount);
  checkTensorOffsets(bytes, infos, alignment, source.size);
  const dataOffset = Math.ceil(bytes.position / alignment) * alignment;
  const weightBytes = infos.reduce((sum, { size }) => sum + size, 0);
  return { version, entries, entryRanges, alignment, dataOffset, tensors: infos, weightBytes };
}

export function textOf({ entries }: GgufFrame, key: string): string | null {
  const value = entries.get(key);
  return typeof value === 'string' ? value : null;
}

/** @throws BadGguf when it names none */
export function architectureOf(frame: GgufFrame): string {
  const architecture = textOf(frame, 'general.architecture') ?? '';
  if (!/^[a-z0-9_-]{1,64}$/.test(architecture)) throw new BadGguf('metadata.general.architecture', 'a model must name its architecture');
  return architecture;
}
