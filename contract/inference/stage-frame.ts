/**
 * The frames that carry hidden states from one stage of a split model to the next. Agents and coordinators relay them in order, as
 * opaque bytes. A batch takes one frame, or several if it is large. All numbers are little-endian.
 *
 *   frame:    version u16 | segments u16 | route u32 | index u32 | the segments | whole rows of `width` 32-bit floats
 *   segment:  position u32 | sequence u16 | rows u16 | flags u32
 *
 * A route is one numbered chain of stages, and its head is the stage that samples. Only the first frame of a batch has segments. `index`
 * counts the frames of a route from 0. A frame of a higher route than the previous one tells a stage to forget its caches, and frames of
 * lower routes are dropped.
 */

export const MAX_FRAME_BYTES = 1024 * 1024;
export const MAX_BATCH_ROWS = 256;
/** The head sends no further batch while this many bytes are on their way around the stages. One batch is at most half as large. */
export const MAX_BYTES_IN_FLIGHT = 32 * 1024 * 1024;
export const MAX_ROUTE = 0xffff_ffff;

const VERSION = 1;
const HEADER_BYTES = 12;
const SEGMENT_BYTES = 12;
const FLOAT_BYTES = 4;
const CHECKPOINT_FLAG = 1;

/** The size of a frame with one token, besides its row. */
export const TOKEN_OVERHEAD_BYTES = HEADER_BYTES + SEGMENT_BYTES;

/** Consecutive rows of one sequence. */
export interface Segment {
  readonly sequence: number;
  /** The position of the first row. A stage first removes whatever it has cached from there on. */
  readonly position: number;
  readonly rows: number;
  /** The stages save the sequence's state before these rows, so that it can return to `position` later. */
  readonly checkpoint: boolean;
}

/**
 * Either one segment, or several of one row each in ascending order of their sequences. llama.cpp may compute the rows of any other batch
 * in another order, and a stage reads its results in the order of computation.
 */
export interface RowBatch {
  readonly segments: readonly Segment[];
  readonly rows: Float32Array;
}

/** What all stages of a model agree on. */
export interface FrameShape {
  /** The embedding length. */
  readonly width: number;
  readonly sequences: number;
  readonly contextSize: number;
}

/** A frame violates the format or does not fit the stage. */
export class BadFrame extends Error {
  override readonly name = 'BadFrame';
}

export function rowCountOf(segments: readonly Segment[]): number {
  return segments.reduce((sum, { rows }) => sum + rows, 0);
}

/** Writes the frames of one route. */
export class FrameWriter {
  readonly route: number;
  readonly #rowBytes: number;
  #index = 0;

  constructor(route: number, width: number) {
    this.route = route;
    this.#rowBytes = width * FLOAT_BYTES;
  }

  framesOf({ segments, rows }: RowBatch): Uint8Array[] {
    const bytes = new Uint8Array(rows.buffer, rows.byteOffset, rows.byteLength);
    const frames: Uint8Array[] = [];
    for (let from = 0; from < bytes.length;) {
      const listed = from === 0 ? segments : [];
      const start = HEADER_BYTES + listed.length * SEGMENT_BYTES;
      const size = Math.min(bytes.length - from, Math.floor((MAX_FRAME_BYTES - start) / this.#rowBytes) * this.#rowBytes);
      if (size === 0) throw new RangeError(`a row of ${this.#rowBytes} bytes does not fit a frame`);
      const frame = new Uint8Array(start + size);
      const view = new DataView(frame.buffer);
      view.setUint16(0, VERSION, true);
      view.setUint16(2, listed.length, true);
      view.setUint32(4, this.route, true);
      view.setUint32(8, this.#index, true);
      for (const [i, segment] of listed.entries()) {
        const at = HEADER_BYTES + i * SEGMENT_BYTES;
        view.setUint32(at, segment.position, true);
        view.setUint16(at + 4, segment.sequence, true);
        view.setUint16(at + 6, segment.rows, true);
        view.setUint32(at + 8, segment.checkpoint ? CHECKPOINT_FLAG : 0, true);
      }
      frame.set(bytes.subarray(from, from + size), start);
      frames.push(frame);
      this.#index = (this.#index + 1) >>> 0;
      from += size;
    }
    return frames;
  }
}

/** @throws BadFrame if the bytes do not begin like a frame */
export function routeOf(frame: Uint8Array): number {
  if (frame.length < HEADER_BYTES || frame.length > MAX_FRAME_BYTES)
    throw new BadFrame(`it has ${frame.length} bytes, and a frame has ${HEADER_BYTES} to ${MAX_FRAME_BYTES}`);
  const version = viewOf(frame).getUint16(0, true);
  if (version !== VERSION) throw new BadFrame(`it has version ${version}, expected ${VERSION}`);
  return viewOf(frame).getUint32(4, true);
}

/** Whether the frame is a whole batch of one token. */
export function isSingleRow(frame: Uint8Array): boolean {
  const view = viewOf(frame);
  return frame.length > TOKEN_OVERHEAD_BYTES && view.getUint16(2, true) === 1 && view.getUint16(HEADER_BYTES + 6, true) === 1;
}

/** Checks the frames of one route and joins them to batches. It is unusable once it has thrown. */
export class FrameReader {
  readonly route: number;
  readonly #shape: FrameShape;
  #index = 0;
  /** The batch whose rows are not complete yet. */
  #incompleteBatch: RowBatch | undefined;
  #filledBytes = 0;

  constructor(route: number, shape: FrameShape) {
    this.route = route;
    this.#shape = shape;
  }

  /** Returns the batch that this frame completes, if any. @throws BadFrame */
  read(frame: Uint8Array): RowBatch | undefined {
    const { width } = this.#shape;
    if (routeOf(frame) !== this.route) throw new BadFrame(`it belongs to route ${routeOf(frame)}, expected ${this.route}`);
    const view = viewOf(frame);
    const count = view.getUint16(2, true);
    const index = view.getUint32(8, true);
    if (index !== this.#index) throw new BadFrame(`it is frame ${index} of its route, expected ${this.#index}`);
    this.#index = (index + 1) >>> 0;
    if (count === 0 && this.#incompleteBatch === undefined) throw new BadFrame('it begins a batch and has no segment');
    if (count > 0 && this.#incompleteBatch !== undefined) throw new BadFrame('it begins a batch before the previous one is complete');
    const start = HEADER_BYTES + count * SEGMENT_BYTES;
    const size = frame.length - start;
    if (size <= 0 || size % (width * FLOAT_BYTES) !== 0)
      throw new BadFrame(`its ${frame.length} bytes do not hold whole rows of ${width} floats`);
    const batch = this.#incompleteBatch ?? this.#begin(view, count);
    if (this.#filledBytes + size > batch.rows.byteLength) throw new BadFrame('it has more rows than its segments');
    new Uint8Array(batch.rows.buffer).set(frame.subarray(start), this.#filledBytes);
    this.#filledBytes += size;
    this.#incompleteBatch = this.#filledBytes < batch.rows.byteLength ? batch : undefined;
    if (this.#incompleteBatch !== undefined) return undefined;
    this.#filledBytes = 0;
    // A NaN would pass through all layers and stay in the cache.
    for (const value of batch.rows) if (!Number.isFinite(value)) throw new BadFrame(`its rows contain ${value}`);
    return batch;
  }

  #begin(view: DataView, count: number): RowBatch {
    const { width, sequences, contextSize } = this.#shape;
    const segments: Segment[] = [];
    for (let at = HEADER_BYTES; segments.length < count; at += SEGMENT_BYTES) {
      const position = view.getUint32(at, true);
      const sequence = view.getUint16(at + 4, true);
      const rows = view.getUint16(at + 6, true);
      const flags = view.getUint32(at + 8, true);
      if (flags > CHECKPOINT_FLAG) throw new BadFrame(`a segment has the unknown flags ${flags}`);
      if (sequence >= sequences) throw new BadFrame(`it names sequence ${sequence}, and the stage has ${sequences}`);
      if (rows === 0) throw new BadFrame('a segment has no rows');
      if (position + rows > contextSize) throw new BadFrame(`it ends at position ${position + rows}, and the context holds ${contextSize}`);
      if (count > 1 && (rows > 1 || sequence <= (segments.at(-1)?.sequence ?? -1)))
        throw new BadFrame('several segments must have one row each, and ascending sequences');
      segments.push({ sequence, position, rows, checkpoint: flags === CHECKPOINT_FLAG });
    }
    const rows = rowCountOf(segments);
    if (rows > MAX_BATCH_ROWS) throw new BadFrame(`its batch has ${rows} rows, and at most ${MAX_BATCH_ROWS} are allowed`);
    return { segments, rows: new Float32Array(rows * width) };
  }
}

function viewOf({ buffer, byteOffset, byteLength }: Uint8Array): DataView {
  return new DataView(buffer, byteOffset, byteLength);
}
