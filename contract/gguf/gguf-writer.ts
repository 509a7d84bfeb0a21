import { GGUF_TYPE } from './gguf-frame.ts';

/** Bytes that can be read in ranges, any number of times: a file, a stored object, or a file that is generated while it is read. */
export interface ByteFile {
  readonly size: number;
  /** Yields the bytes from `start` up to `end`, which is excluded. The caller may keep each chunk. */
  read(start: number, end: number): AsyncIterable<Uint8Array> | Iterable<Uint8Array>;
}

/** A metadata value. Arrays have one element type. */
export type MetadataValue =
  | string
  | boolean
  | { readonly u32: number }
  | { readonly f32: number }
  | readonly string[]
  | Float32Array
  | Int32Array;

export interface TensorToWrite<Part = ByteFile> {
  readonly name: string;
  /** In ggml's order: the row length first. */
  readonly dimensions: readonly number[];
  /** The ggml type number. */
  readonly type: number;
  readonly data: Part;
}

export interface GgufToWrite<Part = ByteFile> {
  /** One encoded entry each: from `encodeEntry`, or copied from another GGUF file. */
  readonly metadata: readonly Part[];
  readonly tensors: readonly TensorToWrite<Part>[];
  /** Must equal `general.alignment` if the metadata has it. Default: 32. */
  readonly alignment?: number;
}

const UTF8 = new TextEncoder();

/** A GGUF file (version 3) that is generated while it is read, so its size does not affect the memory in use. */
export function writeGguf(content: GgufToWrite): ByteFile {
  return concatFiles(ggufParts(content));
}

/** All parts of the file in order: the given metadata and tensor data, and the generated header, tensor index and padding. */
export function ggufParts<Part extends { readonly size: number }>(content: GgufToWrite<Part>): (Part | ByteFile)[] {
  const { metadata, tensors, alignment = 32 } = content;
  const padding = (length: number): ByteFile => bytesFile(new Uint8Array((alignment - (length % alignment)) % alignment));
  const index = new Encoder();
  const data: (Part | ByteFile)[] = [];
  let offset = 0;
  for (const tensor of tensors) {
    index.string(tensor.name).u32(tensor.dimensions.length);
    for (const dimension of tensor.dimensions) index.u64(dimension);
    index.u32(tensor.type).u64(offset);
    const gap = padding(tensor.data.size);
    data.push(tensor.data, gap);
    offset += tensor.data.size + gap.size;
  }
  const start = new Encoder().bytes(UTF8.encode('GGUF')).u32(3).u64(tensors.length).u64(metadata.length);
  const header = [start.file(), ...metadata, index.file()];
  return [...header, padding(header.reduce((sum, { size }) => sum + size, 0)), ...data];
}

/** Encodes one metadata entry for `writeGguf`. */
export function encodeEntry(key: string, value: MetadataValue): ByteFile {
  const out = new Encoder().string(key);
  if (typeof value === 'string') out.u32(GGUF_TYPE.string).string(value);
  else if (typeof value === 'boolean') out.u32(GGUF_TYPE.bool).bytes(Uint8Array.of(value ? 1 : 0));
  else if ('u32' in value) out.u32(GGUF_TYPE.u32).u32(value.u32);
  else if ('f32' in value) out.u32(GGUF_TYPE.f32).f32(value.f32);
  else {
    const of = value instanceof Float32Array ? GGUF_TYPE.f32 : value instanceof Int32Array ? GGUF_TYPE.i32 : GGUF_TYPE.string;
    out.u32(GGUF_TYPE.array).u32(of).u64(value.length);
    for (const item of value) {
      if (typeof item === 'string') out.string(item);
      else if (of === GGUF_TYPE.f32) out.f32(item);
      else out.u32(item >>> 0);
    }
  }
  return out.file();
}

export function bytesFile(bytes: Uint8Array): ByteFile {
  return { size: bytes.length, read: (start, end) => [bytes.subarray(start, end)] };
}

export function sliceFile(file: ByteFile, offset: number, size: number): ByteFile {
  return { size, read: (start, end) => file.read(offset + start, offset + end) };
}

/** Reads a range into memory. */
export async function readRange(file: ByteFile, start: number, end: number): Promise<Uint8Array<ArrayBuffer>> {
  const bytes = new Uint8Array(end - start);
  let filled = 0;
  for await (const chunk of file.read(start, end)) {
    bytes.set(chunk, filled);
    filled += chunk.length;
  }
  return bytes.subarray(0, filled);
}

/** The files end to end. */
export function concatFiles(files: readonly ByteFile[]): ByteFile {
  return {
    size: files.reduce((sum, { size }) => sum + size, 0),
    async *read(start, end) {
      let offset = 0;
      for (const file of files) {
        const from = Math.max(start - offset, 0);
        const to = Math.min(end - offset, file.size);
        if (from < to) yield* file.read(from, to);
        offset += file.size;
      }
    },
  };
}

/** Appends little-endian values to a growing buffer. */
class Encoder {
  #bytes = new Uint8Array(256);
  #view = new DataView(this.#bytes.buffer);
  #length = 0;

  bytes(bytes: Uint8Array): this {
    const at = this.#reserve(bytes.length);
    this.#bytes.set(bytes, at);
    return this;
  }

  u32(value: number): this {
    const at = this.#reserve(4);
    this.#view.setUint32(at, value, true);
    return this;
  }

  f32(value: number): this {
    const at = this.#reserve(4);
    this.#view.setFloat32(at, value, true);
    return this;
  }

  u64(value: number): this {
    return this.u32(value % 2 ** 32).u32(Math.floor(value / 2 ** 32));
  }

  string(text: string): this {
    const bytes = UTF8.encode(text);
    return this.u64(bytes.length).bytes(bytes);
  }

  file(): ByteFile {
    return bytesFile(this.#bytes.subarray(0, this.#length));
  }

  #reserve(count: number): number {
    const at = this.#length;
    this.#length += count;
    if (this.#length > this.#bytes.length) {
      const grown = new Uint8Array(2 * this.#length);
      grown.set(this.#bytes);
      this.#bytes = grown;
      this.#view = new DataView(grown.buffer);
    }
    return at;
  }
}
