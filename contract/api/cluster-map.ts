import { DEVICE_STATUSES, loadShare, statusOf, type DeviceStatus, type FleetTotals } from './device-status.ts';
import type { DeviceSummary } from './live.ts';

/** The binary format of the cluster map. docs/reference/socketio.md describes its bytes. */

export const CELL_BYTES = 8;
/** The index of a device as a 32-bit integer, and its cell. */
export const CHANGE_BYTES = 4 + CELL_BYTES;

const UNKNOWN_BYTE = 0xff;
const UNKNOWN_WORD = 0xffff;
const OFFSET = { status: 0, load: 1, gpuMemory: 2, celsius: 3, watts: 4, reputation: 6, flags: 7 } as const;
const ON_BATTERY = 1;
const QUARANTINED = 2;

/** One device on the map. Null means unknown. */
export interface MapCell {
  readonly status: DeviceStatus;
  /** Percent of its cores, at most 254. */
  readonly load: number | null;
  /** Percent used, of the GPUs that report it. */
  readonly gpuMemory: number | null;
  readonly celsius: number | null;
  /** The power draw of its GPUs. */
  readonly watts: number | null;
  /** The device's lowest reputation with any module, in percent, rounded down. */
  readonly reputation: number | null;
  readonly onBattery: boolean;
  readonly quarantined: boolean;
}

export type MapDevice = readonly [id: string, name: string, site: string | null];

/** `devices[i]` has the cell at `i * CELL_BYTES`. Indexes are valid while `epoch`, which identifies this numbering, stays the same. */
export interface MapSnapshot {
  readonly epoch: string;
  readonly seq: number;
  readonly totals: FleetTotals;
  readonly devices: readonly MapDevice[];
  readonly cells: Uint8Array;
}

/** Applies to the state with `seq - 1` of the same epoch. */
export interface MapDelta extends Pick<MapSnapshot, 'epoch' | 'seq' | 'totals'> {
  /** Devices that are new, or whose site changed. */
  readonly devices: readonly (readonly [index: number, device: MapDevice])[];
  readonly changes: Uint8Array;
}

export interface LowestReputation {
  readonly belief: number;
  readonly quarantined: boolean;
}

export function cellOf(device: DeviceSummary, reputation: LowestReputation | undefined): MapCell {
  const load = loadShare(device);
  let used = 0;
  let measured = 0;
  let watts: number | null = null;
  for (const gpu of device.gpus) {
    if (gpu.watts !== undefined) watts = (watts ?? 0) + gpu.watts;
    if (gpu.usedBytes === null) continue;
    used += gpu.usedBytes;
    measured += gpu.memoryBytes;
  }
  return {
    status: statusOf(device),
    load: load === null ? null : load * 100,
    gpuMemory: measured === 0 ? null : Math.min(100, (used / measured) * 100),
    celsius: device.celsius ?? null,
    watts,
    reputation: reputation === undefined ? null : Math.floor(reputation.belief * 100),
    onBattery: device.power === 'battery',
    quarantined: reputation?.quarantined ?? false,
  };
}

/** A known value is clamped below the code for unknown. */
function encode(value: number | null, unknown: number): number {
  return value === null ? unknown : Math.max(0, Math.min(unknown - 1, Math.round(value)));
}

export function writeCell(bytes: Uint8Array, at: number, cell: MapCell): void {
  const watts = encode(cell.watts, UNKNOWN_WORD);
  bytes[at + OFFSET.status] = DEVICE_STATUSES.indexOf(cell.status);
  bytes[at + OFFSET.load] = encode(cell.load, UNKNOWN_BYTE);
  bytes[at + OFFSET.gpuMemory] = encode(cell.gpuMemory, UNKNOWN_BYTE);
  bytes[at + OFFSET.celsius] = encode(cell.celsius, UNKNOWN_BYTE);
  bytes[at + OFFSET.watts] = watts & 0xff;
  bytes[at + OFFSET.watts + 1] = watts >> 8;
  bytes[at + OFFSET.reputation] = encode(cell.reputation, UNKNOWN_BYTE);
  bytes[at + OFFSET.flags] = (cell.onBattery ? ON_BATTERY : 0) | (cell.quarantined ? QUARANTINED : 0);
}

function readByte(bytes: Uint8Array, at: number): number | null {
  const value = bytes[at] ?? UNKNOWN_BYTE;
  return value === UNKNOWN_BYTE ? null : value;
}

export function readCell(bytes: Uint8Array, at: number): MapCell {
  const watts = (bytes[at + OFFSET.watts] ?? UNKNOWN_BYTE) | ((bytes[at + OFFSET.watts + 1] ?? UNKNOWN_BYTE) << 8);
  const flags = bytes[at + OFFSET.flags] ?? 0;
  return {
    status: DEVICE_STATUSES[bytes[at + OFFSET.status] ?? UNKNOWN_BYTE] ?? 'absent',
    load: readByte(bytes, at + OFFSET.load),
    gpuMemory: readByte(bytes, at + OFFSET.gpuMemory),
    celsius: readByte(bytes, at + OFFSET.celsius),
    watts: watts === UNKNOWN_WORD ? null : watts,
    reputation: readByte(bytes, at + OFFSET.reputation),
    onBattery: (flags & ON_BATTERY) !== 0,
    quarantined: (flags & QUARANTINED) !== 0,
  };
}

/** Encodes the cells that differ between two states. Cells beyond the end of `before` count as changed. */
export function diffCells(before: Uint8Array, after: Uint8Array): Uint8Array {
  const changes = new Uint8Array((after.length / CELL_BYTES) * CHANGE_BYTES);
  const view = new DataView(changes.buffer);
  let length = 0;
  for (let at = 0; at < after.length; at += CELL_BYTES) {
    let same = 0;
    while (same < CELL_BYTES && before[at + same] === after[at + same]) same += 1;
    if (same === CELL_BYTES) continue;
    view.setUint32(length, at / CELL_BYTES, true);
    for (let n = 0; n < CELL_BYTES; n++) changes[length + 4 + n] = after[at + n] ?? 0;
    length += CHANGE_BYTES;
  }
  return changes.slice(0, length);
}

export function forEachChange(changes: Uint8Array, apply: (index: number, cell: MapCell) => void): void {
  const view = new DataView(changes.buffer, changes.byteOffset, changes.byteLength);
  for (let at = 0; at + CHANGE_BYTES <= changes.length; at += CHANGE_BYTES) apply(view.getUint32(at, true), readCell(changes, at + 4));
}
