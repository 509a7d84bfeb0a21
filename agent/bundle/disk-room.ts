import type { RunCommand } from '#contract/agent/agent-link.ts';
import type { Body } from '#contract/primitives.ts';
import type { Disk } from '#runtime/os/disk-space.ts';

const GIB = 1024 ** 3;
/** The owner of the machine keeps this much of its disk, and of a small one a fiftieth. */
const RESERVE_BYTES = 2 * GIB;
/** Less fills no disk, and a machine with little room may still compute. Others write too, so it is looked at again after so many bytes. */
const LOOK_BYTES = 64 * 1024 ** 2;

/**
 * To be asked before each input of an attempt is fetched, in their order: rejects when it and those known to follow would leave too little
 * of the disk to the owner of the machine.
 */
export function inputRoom({ input }: Pick<RunCommand, 'input'>, look: () => Promise<Disk>): (part: Body) => Promise<void> {
  let following = input.reduce((sum, { size }) => sum + size, 0);
  let unseen = following;
  return async ({ size }) => {
    // Those of a list are known one by one.
    const needed = Math.max(following, size);
    following -= size;
    unseen += size;
    if (unseen < LOOK_BYTES) return;
    unseen = 0;
    await checkRoom(needed, look);
  };
}

/** Rejects if so many more bytes would leave too little of the disk to the machine's user. Small amounts always pass. */
export async function requireRoom(bytes: number, look: () => Promise<Disk>): Promise<void> {
  if (bytes >= LOOK_BYTES) await checkRoom(bytes, look);
}

export class NoRoomError extends Error {}

async function checkRoom(needed: number, look: () => Promise<Disk>): Promise<void> {
  const { free, total } = await look();
  if (free - needed >= Math.min(RESERVE_BYTES, total / 50)) return;
  throw new NoRoomError(
    `its machine has too little disk space for the input: ${gib(needed)} GiB are needed, and ${gib(free)} GiB are free`,
  );
}

function gib(bytes: number): string {
  return (bytes / GIB).toFixed(1);
}
