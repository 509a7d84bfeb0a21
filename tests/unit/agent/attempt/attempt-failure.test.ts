import { expect, it } from 'vitest';

import { DriverFailure, failureOf } from '#agent/attempt/attempt-failure.ts';
import { NoRoomError } from '#agent/bundle/disk-room.ts';
import { OutageError, TransferError } from '#agent/bundle/transfer.ts';

const system = (code: string): Error => Object.assign(new Error(code), { code });

it.each([
  ['program', new DriverFailure({ ok: false, reason: 'exit code 3' })],
  ['machine', new DriverFailure({ ok: false, reason: 'no sandbox', machineFailed: true })],
  ['machine', new TransferError('cannot be written', { cause: system('ENOSPC') })],
  ['machine', new NoRoomError('no room')],
  ['machine', new OutageError('terminated')],
  [undefined, new TransferError(`object ${'0'.repeat(64)}: the store answered 404`)],
  [undefined, system('ENAMETOOLONG')],
])('blames %s for %s', (fault, error) => {
  const { reason, fault: blamed } = failureOf(error);
  expect([reason, blamed]).toEqual([error.message, fault]);
});
