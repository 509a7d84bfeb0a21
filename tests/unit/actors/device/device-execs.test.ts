import { expect, it } from 'vitest';

import { deviceExecs } from '#actors/device/device-execs.ts';

it.each(['win32', 'darwin'])('sends nothing to a %s agent, and says why', (os) => {
  const seen: unknown[] = [];
  const note = (value: unknown): number => seen.push(value);
  const parts = { args: { hello: { capabilities: { os } } }, downlink: { send: note } };
  deviceExecs(parts as never).ask({ fence: { epoch: 1, seq: 1 } }, { timeoutMs: 1, resolve: note, reject: note });
  expect(seen).toEqual([{ refusal: 'not-linux' }]);
});
