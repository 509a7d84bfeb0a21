import { expect, it } from 'vitest';

import { checkpointLimitsOf } from '#contract/gguf/memory-estimate.ts';
import { MIB } from '#contract/primitives.ts';

it.each([
  { what: 'a full cache', layer: { cachedValues: 2_048 }, count: 0, mib: 0 },
  { what: 'a window that covers the context', layer: { cachedValues: 2_048, window: 4_096 }, count: 0, mib: 0 },
  { what: 'a window', layer: { cachedValues: 2_048, window: 1_024 }, count: 4, mib: 17 },
  { what: 'a state of 150 MiB', layer: { stateValues: (150 * MIB) / 4 }, count: 3, mib: 450.75 },
  { what: 'a state of 600 MiB', layer: { stateValues: (600 * MIB) / 4 }, count: 2, mib: 1_200.5 },
])('a sequence with $what keeps $count checkpoints', ({ layer, count, mib }) => {
  const layers = [{ weightBytes: 0, expertBytes: 0, cachedValues: 0, window: 0, stateValues: 0, ...layer }];
  const layout = { layers, inputBytes: 0, outputBytes: 0, width: 1, activationValues: 1, canQuantizeCache: true };
  expect(checkpointLimitsOf({ layout }, { contextSize: 4_096, sequences: 4 })).toEqual({ count, bytes: mib * MIB });
});
