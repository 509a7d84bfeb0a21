/**
 * The frames of a tunnel, which carries TCP connections between a client and an agent. A frame has its kind (1 byte), its number (2), a
 * connection (4), a value (4), and then any data. Numbers are big-endian, and each direction counts its frames from 0.
 */

/** The WebSocket of a tunnel is at this path, followed by its session. Each binary message is one frame. */
export const TUNNEL_PATH = '/api/tunnels/';

/** The code with which that WebSocket closes when the shard's attempt has ended. */
export const ATTEMPT_ENDED = 4_000;

export const KIND = {
  /** From the client, with the port as its value. The agent repeats it when it has connected. */
  open: 0,
  data: 1,
  /** The sender writes no more to this connection. */
  end: 2,
  /** Its value is one of `RESET`. */
  reset: 3,
  /** Lets the other end send more: the connection's reader has consumed frames whose total `costOf` is the value. */
  credit: 4,
  /** Confirms that frames whose total `costOf` is the value have arrived. This frame has no cost itself. */
  arrived: 5,
  ping: 6,
} as const;

export const RESET = { broken: 0, refused: 1, overloaded: 2 } as const;

const HEADER_BYTES = 11;
/** Small enough that a tunnel frame fits into one frame of the agent link. */
export const MAX_DATA_BYTES = 65_000;
export const MAX_FRAME_BYTES = HEADER_BYTES + MAX_DATA_BYTES;
/** Flow control counts a frame's cost: its data bytes plus this constant, which bounds the number of small frames. */
const FRAME_COST = 4_096;
/** The cost that may be in transit in one direction, and so ahead of a result on the agent link. */
const TRANSIT_WINDOW = 512 * 1_024;
/** A receiver sends `arrived` when this much cost is unconfirmed. */
export const CONFIRM_AFTER = TRANSIT_WINDOW / 4;

export interface Frame {
  readonly kind: number;
  readonly connection?: number;
  readonly value?: number;
  readonly data?: Uint8Array;
}

export function encodeFrame({ kind, connection = 0, value = 0, data }: Frame, number: number): Buffer {
  const bytes = Buffer.allocUnsafe(HEADER_BYTES + (data?.length ?? 0));
  bytes.writeUInt8(kind, 0);
  bytes.writeUInt16BE(number, 1);
  bytes.writeUInt32BE(connection, 3);
  bytes.writeUInt32BE(value, 7);
  if (data !== undefined) bytes.set(data, HEADER_BYTES);
  return bytes;
}

/** Null for an invalid size. */
export function decodeFrame(bytes: Uint8Array): (Required<Frame> & { readonly number: number }) | null {
  if (bytes.length < HEADER_BYTES || bytes.length > MAX_FRAME_BYTES) return null;
  const view = new DataView(bytes.buffer, bytes.byteOffset, HEADER_BYTES);
  const data = bytes.subarray(HEADER_BYTES);
  return { kind: view.getUint8(0), number: view.getUint16(1), connection: view.getUint32(3), value: view.getUint32(7), data };
}

export function costOf({ data }: Pick<Frame, 'data'>): number {
  return FRAME_COST + (data?.length ?? 0);
}

export type End = 'client' | 'agent';

/** What each end has sent and the other has not confirmed. Both ends keep this count, and so does the coordinator, which trusts neither. */
export class Transit {
  client = 0;
  agent = 0;

  hasRoom(from: End): boolean {
    return this[from] < TRANSIT_WINDOW;
  }

  /** Counts a frame. Returns false if its sender was not allowed to send it. */
  admit(from: End, frame: Frame): boolean {
    if (frame.kind !== KIND.arrived) {
      const hadRoom = this.hasRoom(from);
      this[from] += costOf(frame);
      return hadRoom;
    }
    const other = from === 'client' ? 'agent' : 'client';
    const { value = 0 } = frame;
    this[other] -= value;
    return value >= CONFIRM_AFTER && this[other] >= 0;
  }
}
