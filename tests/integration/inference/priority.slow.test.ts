import { constants, getPriority } from 'node:os';

import { expect, it } from 'vitest';

import { modelOnTrial } from './model-on-trial.ts';

it.each([
  ['low priority by default', false, constants.priority.PRIORITY_BELOW_NORMAL],
  ['the priority of the agent on a dedicated machine', true, getPriority()],
])('a model runs at %s', async (_title, isDedicated, priority) => {
  const { model } = await modelOnTrial({}, { isDedicated });
  await model.load();
  expect(getPriority(model.pid)).toBe(priority);
});
