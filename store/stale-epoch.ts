import { Refusal } from '#runtime/actor/errors.ts';

import { StaleEpoch } from './store.ts';

/** True for the store's answer to a coordinator that lost the partition, also when it crossed a module boundary. */
export function isStaleEpoch(error: unknown): boolean {
  return error instanceof StaleEpoch || (error instanceof Error && error.name === 'StaleEpoch');
}

/** True when this coordinator writes no more of a job: another one owns its partition, or this one is stopping. */
export function isHandedOver(error: unknown): boolean {
  return isStaleEpoch(error) || (Refusal.is(error) && error.code === 'UNREACHABLE');
}
