import { expect, it } from 'vitest';

import { readOutputs } from '#actors/quorum/read-outputs.ts';
import { DamagedObject } from '#runtime/objects/verified-reads.ts';

const output = { sha256: 'a'.repeat(64), size: 100_000 };
const read = (cause: Error) => readOutputs({ open: () => Promise.reject(cause) }, { type: 'exact' } as never, [{ output, bytes: null }]);

it('treats a damaged output like a missing one, and passes an outage of the store on', async () => {
  expect([...(await read(new DamagedObject(output.sha256)))]).toEqual([[output.sha256, null]]);
  await expect(read(new Error('unreachable'))).rejects.toThrow('unreachable');
});
