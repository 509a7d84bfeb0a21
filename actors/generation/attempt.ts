import type { DeviceRef } from '#actors/device/device.protocol.ts';
import type { ModelPoolRef } from '#actors/model-pool/model-pool.protocol.ts';

import { Said } from './said.ts';

/** One device at work on a generation. */
export interface Attempt {
  readonly id: string;
  readonly began: number;
  readonly device: string;
  readonly ref: DeviceRef;
  readonly unwatch: () => void;
  /** Who gave it, and gets it back. */
  readonly pool: ModelPoolRef;
  /** It is to be left as soon as another replica is found: any, or one on a machine that wants no quiet. */
  leaving: false | 'for any' | 'for quiet';
  /** Where in the answer it began, and what it said. */
  readonly tokensFrom: number;
  readonly textFrom: number;
  readonly said: Said;
  /** Of a task: so many it has computed. */
  values: number;
  /** The number of reports received from it. */
  reports: number;
}

export function newAttempt(how: Omit<Attempt, 'leaving' | 'said' | 'values' | 'reports'>): Attempt {
  return { ...how, leaving: false, said: new Said(), values: 0, reports: 0 };
}
