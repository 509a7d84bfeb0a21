import type { AttemptSpec } from '#contract/agent/agent-link.ts';
import type { Vitals } from '#contract/agent/vitals.ts';
import { sizeText } from '#contract/data/size-text.ts';
import type { Body } from '#contract/primitives.ts';
import type { Disk } from '#runtime/os/disk-space.ts';

const GIB = 1024 ** 3;
/** The disk space that stays free for the machine's user; on a small disk, a fiftieth of it. */
const RESERVE_BYTES = 2 * GIB;
/** Smaller amounts are not checked, so a nearly full machine can still work. The disk is checked again after this many bytes. */
const CHECK_BYTES = 64 * 1024 ** 2;

/**
 * Returns a check to call before each input of an attempt is fetched, in order. It rejects if this input and the known later ones would
 * leave too little disk space for the machine's user.
 */
export function inputRoom({ input }: Pick<AttemptSpec, 'input'>, readDisk: () => Promise<Disk>): (part: Body) => Promise<void> {
  let following = input.reduce((sum, { size }) => sum + size, 0);
  let uncheckedBytes = following;
  return async ({ size }) => {
    // The sizes in an input list become known only one by one.
    const needed = Math.max(following, size);
    following -= size;
    uncheckedBytes += size;
    if (uncheckedBytes < CHECK_BYTES) return;
    uncheckedBytes = 0;
    await checkRoom(needed, readDisk);
  };
}

/** Rejects if writing `bytes` would leave too little disk space for the machine's user. Small amounts always pass. */
export async function requireRoom(bytes: number, readDisk: () => Promise<Disk>): Promise<void> {
  if (bytes >= CHECK_BYTES) await checkRoom(bytes, readDisk);
}

export class NoRoomError extends Error {}

/** Whether writing `bytes` leaves enough disk space for the machine's user. Small amounts always pass. */
export function hasRoom(bytes: number, disk: Disk): boolean {
  return bytes < CHECK_BYTES || leavesReserve(bytes, disk);
}

/** The bytes that stay free for the machine's user. */
export function reserveOf({ total }: Disk): number {
  return Math.min(RESERVE_BYTES, total / 50);
}

/**
 * Returns a function that reads the room for the files of jobs: the free space and that of the caches, less the reserve. It takes the size
 * of a cache from the reading before, because a busy cache answers late.
 */
export async function watchRoom(
  readDisk: () => Promise<Disk>,
  caches: readonly { bytes(): Promise<number> }[],
): Promise<() => Promise<Pick<Vitals, 'diskRoomBytes'>>> {
  const measure = async (): Promise<number> =>
    (await Promise.all(caches.map((cache) => cache.bytes().catch(() => 0)))).reduce((sum, bytes) => sum + bytes, 0);
  let cached = await measure();
  let measuring: Promise<unknown> | null = null;
  return async () => {
    measuring ??= measure().then((bytes) => {
      cached = bytes;
      measuring = null;
    });
    const disk = await readDisk().catch(() => null);
    // The figure is rounded, so that it does not change with every heartbeat.
    return disk === null
      ? {}
      : { diskRoomBytes: Math.max(0, Math.floor((disk.free + cached - reserveOf(disk)) / CHECK_BYTES)) * CHECK_BYTES };
  };
}

function leavesReserve(bytes: number, disk: Disk): boolean {
  return disk.free - bytes >= reserveOf(disk);
}

async function checkRoom(needed: number, readDisk: () => Promise<Disk>): Promise<void> {
  const disk = await readDisk();
  if (leavesReserve(needed, disk)) return;
  throw new NoRoomError(
    `its machine has too little disk space for the input: ${sizeText(needed)} are needed, and ${sizeText(disk.free)} are free`,
  );
}
