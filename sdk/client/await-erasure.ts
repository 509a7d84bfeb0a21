import { setTimeout } from 'node:timers/promises';

import type { ErasureDetail } from '#contract/api/erasures.ts';

import type { GridClient } from './grid-client.ts';

const POLL_MS = 1_000;

/** Resolves when every connected machine that can confirm the erasure has done so. It does not wait for machines that are offline. */
export async function awaitErasure(client: GridClient, id: string, signal?: AbortSignal): Promise<ErasureDetail> {
  for (;;) {
    const erasure = await client.erasure(id, signal);
    if (erasure.machines.every(({ state, cause }) => state === 'confirmed' || cause !== undefined)) return erasure;
    await setTimeout(POLL_MS, undefined, { signal });
  }
}
