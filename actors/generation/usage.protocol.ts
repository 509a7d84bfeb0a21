import { ask, protocol, tell } from '#runtime/actor/protocol.ts';
import type { Ref } from '#runtime/actor/ref.ts';

import type { UsedByAnswer } from './usage-entries.ts';

/** Token usage of generations, which is written to the store in batches. */
export const UsageProtocol = protocol('usage', {
  record: tell<UsedByAnswer>(),
  /** Resolves when everything recorded before is in the store. */
  flush: ask(),
});
export type UsageRef = Ref<typeof UsageProtocol>;
