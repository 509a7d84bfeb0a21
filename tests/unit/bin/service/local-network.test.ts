import { expect, it, vi } from 'vitest';

import { takeRequests } from '#agent/control/requests.ts';
import { localNetworkHint } from '#agent/link/local-network.ts';
import { confirmConnection } from '#bin/service/confirm-connection.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

it('explains EHOSTUNREACH on macOS only', () => {
  const reason = 'connect EHOSTUNREACH 192.168.1.5:7070';
  const hints = [localNetworkHint(reason, 'darwin'), localNetworkHint(reason, 'linux'), localNetworkHint('ECONNREFUSED', 'darwin')];
  expect(hints).toEqual([expect.stringContaining('Local Network'), '', '']);
});

it.each([
  ['offline', [expect.stringContaining('Local Network')]],
  ['available', []],
])('checks a new service on macOS whose agent is %s', async (state, notes) => {
  const folder = await temporaryFolder('state');
  const confirmed = confirmConnection(folder, { platform: 'darwin', waitMs: 0 });
  const request = await vi.waitUntil(async () => (await takeRequests(folder))[0]);
  await request.reply({ state });
  expect(await confirmed).toEqual(notes);
});
