import { LANES, type Lane } from './lane.ts';
import { LinkViolation } from './violation.ts';

/**
 * A frame is one message of the socket: a fixed header, then the body. All numbers are unsigned and big-endian.
 *
 *     kind 1 | lane 1 | generation 4 | frame 4 | heard 4 | first 6 | control ack 6 | ack 6 | body
 *
 * - `lane`: 0 control, 1 data; 1 if the frame has no message.
 * - `generation`: which connection of the peer this frame belongs to; frames of another one are ignored.
 * - `frame`: counts the frames of a connection from 1. The codec has state, so a repeated frame must not be decoded again.
 * - `heard`: the number of the last frame that the sender has received on this connection. It paces large bodies.
 * - `first`: the number of the first message in the body (`data` and `part`), else 0.
 * - `ack`: the sender of the frame has consumed everything up to this message of the lane. Every frame carries it.
 *
 * Kinds: `data` (a batch of messages), `part` (a piece of a large message), `ack`, `ping` (answered by `pong`), `pong`, `close` (the
 * session is over; the body is the reason in UTF-8). Handshake frames (kinds from 16) have no header but the kind; see handshake.ts.
 */
export const KIND = { data: 1, part: 2, ack: 3, ping: 4, pong: 5, close: 6 } as const;
export type FrameKind = (typeof KIND)[keyof typeof KIND];

export interface Header {
  readonly kind: FrameKind;
  readonly lane: Lane;
  readonly generation: number;
  readonly frame: number;
  readonly heard: number;
  readonly first: number;
  readonly controlAck: number;
  readonly ack: number;
}

const LAST_KIND = KIND.close;
const FIRST_HANDSHAKE_KIND = 16;

export const HEADER_BYTES = 32;
export const NO_BODY = new Uint8Array(0);

const allocateBuffer = (bytes: number): Buffer => Buffer.allocUnsafe(bytes);

/** `allocate` gives the bytes to write into: exactly as many as it is asked for. */
export function writeFrame(header: Header, body: Uint8Array, allocate = allocateBuffer): Buffer {
  const frame = allocate(HEADER_BYTES + body.length);
  frame[0] = header.kind;
  frame[1] = header.lane === 'control' ? 0 : 1;
  write32(frame, 2, header.generation);
  write32(frame, 6, header.frame);
  write32(frame, 10, header.heard);
  write48(frame, 14, header.first);
  write48(frame, 20, header.controlAck);
  write48(frame, 26, header.ack);
  frame.set(body, HEADER_BYTES);
  return frame;
}

/** The frame's header and body (a view). Throws `LinkViolation` for anything that is no frame of at most `maxBody` bytes of body. */
export function readFrame(data: Uint8Array, maxBody: number): { header: Header; body: Uint8Array } {
  const kind = kindOf(data, maxBody);
  const lane = LANES[read8(data, 1)];
  if (lane === undefined) throw new LinkViolation(`There is no lane ${read8(data, 1)}.`);
  const header: Header = {
    kind,
    lane,
    generation: read32(data, 2),
    frame: read32(data, 6),
    heard: read32(data, 10),
    first: read48(data, 14),
    controlAck: read48(data, 20),
    ack: read48(data, 26),
  };
  return { header, body: bodyOf(data) };
}

/** Throws for a frame that is too short or too long. */
function kindOf(data: Uint8Array, maxBody: number): FrameKind {
  if (data.length < HEADER_BYTES) throw new LinkViolation(`A frame of ${data.length} bytes is too short.`);
  if (data.length > HEADER_BYTES + maxBody)
    throw new LinkViolation(`A frame of ${data.length} bytes is over the limit of ${HEADER_BYTES + maxBody}.`);
  const kind = read8(data, 0);
  if (!isKind(kind)) throw new LinkViolation(`There is no frame of kind ${kind}.`);
  return kind;
}

/** Half of all frames have no body. */
function bodyOf(data: Uint8Array): Uint8Array {
  if (data.length === HEADER_BYTES) return NO_BODY;
  return Buffer.from(data.buffer, data.byteOffset + HEADER_BYTES, data.length - HEADER_BYTES);
}

// Buffer's own methods validate their arguments for each field, which costs more than the rest of a small frame.

function read8(bytes: Uint8Array, at: number): number {
  return bytes[at] ?? 0;
}

function read16(bytes: Uint8Array, at: number): number {
  return (read8(bytes, at) << 8) | read8(bytes, at + 1);
}

function read32(bytes: Uint8Array, at: number): number {
  return read16(bytes, at) * 2 ** 16 + read16(bytes, at + 2);
}

function read48(bytes: Uint8Array, at: number): number {
  return read16(bytes, at) * 2 ** 32 + read32(bytes, at + 2);
}

function write16(bytes: Uint8Array, at: number, value: number): void {
  bytes[at] = value >>> 8;
  bytes[at + 1] = value;
}

function write32(bytes: Uint8Array, at: number, value: number): void {
  write16(bytes, at, value >>> 16);
  write16(bytes, at + 2, value);
}

function write48(bytes: Uint8Array, at: number, value: number): void {
  write16(bytes, at, Math.floor(value / 2 ** 32));
  write32(bytes, at + 2, value);
}

/** A late or repeated handshake frame is harmless on an open connection. */
export function isHandshakeFrame(data: Uint8Array): boolean {
  return (data[0] ?? 0) >= FIRST_HANDSHAKE_KIND;
}

function isKind(kind: number): kind is FrameKind {
  return kind >= KIND.data && kind <= LAST_KIND;
}
