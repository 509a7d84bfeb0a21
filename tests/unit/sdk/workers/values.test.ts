import { expect, it } from 'vitest';

import { rebuildThrown } from '#sdk/workers/read-reply.ts';
import { describeThrown } from '#sdk/workers/values.ts';

it.each([
  [8, 'root'],
  [9, 'further causes are left out'],
])('ends a chain of %i errors with "%s"', (length, end) => {
  let thrown = rebuildThrown(describeThrown(Array.from({ length }).reduce((cause) => new Error('failed', { cause }), 'root')));
  while (thrown instanceof Error) thrown = thrown.cause;
  expect(thrown).toBe(end);
});
