import { expect, it } from 'vitest';

import { CopyRoom } from '#agent/drivers/process/copy-room.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

it('refuses copies of inputs that do not fit the disk beside those that other shards are making', async () => {
  const [folder, GIB] = [await temporaryFolder('room'), 2 ** 30];
  const room = new CopyRoom(folder, async () => ({ free: 50 * GIB, total: 500 * GIB }));
  const plan = { bytes: 20 * GIB, entries: new Map([['a', { kind: 'file', path: 'a', layer: folder, mode: 0o644 } as const]]) };
  const [giveUp] = [await room.reserve(plan), await room.reserve(plan)];
  await expect(room.reserve(plan)).rejects.toThrow('copies the inputs for each shard');
  giveUp();
  await expect(room.reserve(plan)).resolves.toBeTypeOf('function');
});
