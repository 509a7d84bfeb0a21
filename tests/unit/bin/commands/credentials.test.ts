import { chmodSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { expect, it } from 'vitest';

import { keepFirstKey, storeOperatorKey } from '#bin/commands/coordinator/operator-credentials.ts';
import { completeConnection, credentialsFile, readCredentials, writeCredentials } from '#sdk/client/credentials.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const REMOTE = { urls: ['https://one', 'https://two'], key: 'remote', pin: 'pin', gridKey: 'r' };
const LOCAL = { urls: ['http://127.0.0.1:9'], key: 'local', gridKey: 'l', dataFolder: '/data' };
const NOTHING = { urls: undefined, key: undefined, pin: undefined };

it('is turned off for tests, and otherwise in the user’s configuration folder', () => {
  expect(credentialsFile()).toBeUndefined();
  expect(credentialsFile({ XDG_CONFIG_HOME: '/config' }, 'linux')).toBe('/config/corpgrid/credentials.json');
});

it('sends a stored key only to the URLs that it was stored for', () => {
  expect(completeConnection(NOTHING, [REMOTE, LOCAL])).toEqual({ url: 'https://one,https://two', key: 'remote', pin: 'pin' });
  expect(completeConnection({ ...NOTHING, urls: LOCAL.urls }, [REMOTE, LOCAL]).key).toBe('local');
  expect(completeConnection({ ...NOTHING, urls: ['https://one', 'https://other'] }, [REMOTE]).key).toBeUndefined();
  expect(completeConnection({ ...NOTHING, key: 'given' }, [LOCAL])).toEqual({ url: undefined, key: 'given', pin: undefined });
});

it('writes a private file, and refuses one that is open to others or damaged', async () => {
  const file = path.join(await temporaryFolder('credentials'), 'corpgrid', 'credentials.json');
  expect(readCredentials(file)).toEqual([]);
  writeCredentials(file, [REMOTE]);
  expect([statSync(file).mode & 0o777, readCredentials(file)]).toEqual([0o600, [REMOTE]]);
  writeFileSync(file, '{"grids":');
  expect(() => readCredentials(file)).toThrow('is not a valid credentials file');
  chmodSync(file, 0o640);
  expect(() => readCredentials(file)).toThrow('other users can access');
});

it('a start reuses a valid key, replaces an invalid one, and leaves a login the default', async () => {
  const dataFolder = await temporaryFolder('credentials');
  const file = path.join(dataFolder, 'credentials.json');
  const start = (firstKey: string | null, isValid: boolean, url = 'http://127.0.0.1:1'): Promise<boolean> => {
    const operator = { isValid: async () => isValid, createAdminKey: async () => 'new' };
    return storeOperatorKey(file, { gridKey: 'g', firstKey, tls: undefined, operator } as never, { url, dataFolder });
  };
  expect(await start('first', true)).toBe(true);
  await start(null, true, 'http://127.0.0.1:2');
  expect(readCredentials(file)).toMatchObject([{ urls: ['http://127.0.0.1:2'], key: 'first' }]);
  writeCredentials(file, [REMOTE, ...readCredentials(file)]);
  expect(await start(null, false)).toBe(false);
  expect(readCredentials(file).map(({ key }) => key)).toEqual(['remote', 'new']);
});

it('logins to the same coordinator, and scripts with only a key, follow it when TLS turns on', async () => {
  const dataFolder = await temporaryFolder('credentials');
  const file = path.join(dataFolder, 'credentials.json');
  const other = { urls: ['http://other:7070'], key: 'other', gridKey: 'o' };
  writeCredentials(file, [{ urls: ['http://localhost:7070'], key: 'ann', gridKey: 'g' }, other]);
  const coordinator = { gridKey: 'g', firstKey: 'first', tls: { pin: 'pin' } };
  await storeOperatorKey(file, coordinator as never, { url: 'https://127.0.0.1:7070', dataFolder });
  const [login, untouched, own] = readCredentials(file);
  expect([login, untouched]).toEqual([{ urls: ['https://localhost:7070'], key: 'ann', gridKey: 'g', pin: 'pin' }, other]);
  expect(completeConnection({ ...NOTHING, key: 'given' }, [own])).toEqual({ url: 'https://127.0.0.1:7070', key: 'given', pin: 'pin' });
});

it('keeps a first admin key in a private file, which later starts name', async () => {
  const dataFolder = await temporaryFolder('credentials');
  expect(await keepFirstKey(null, dataFolder)).toBeUndefined();
  const file = await keepFirstKey('first', dataFolder);
  expect([readFileSync(file, 'utf8'), statSync(file).mode & 0o777, await keepFirstKey(null, dataFolder)]).toEqual(['first\n', 0o600, file]);
});
