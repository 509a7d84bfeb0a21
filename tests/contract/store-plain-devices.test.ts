import { mkdirSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { sql } from 'kysely';
import { expect, it, onTestFinished } from 'vitest';

import { requireTlsChoice } from '#coordinator/tls-choice.ts';
import { recordStart } from '#store/dump/last-start.ts';
import { countPlainDevices, forgetPlainDevices, notePlainDevice } from '#store/postgres/devices/plain-devices.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

import { openDatabases } from './store-databases.ts';

it('TLS is no default for an earlier release’s grid whose machines may use plain HTTP', async () => {
  const databases = await openDatabases();
  onTestFinished(() => databases.close());
  const { orm, close } = await databases.empty();
  onTestFinished(close);
  await orm.migrator.up({ to: '2027-01-05-login-codes' });
  await sql`
    insert into enrolment_tokens (hash, name, uses_left, created_at, expires_at, principal, trusted) values
      ('own', 'the local agent', 0, 1, 1, 'a', true), ('desks', 'desks', 0, 1, 1, 'b', false);
    insert into devices (id, name, public_key, state, state_at, enrolled_at, enrolled_with, principal, trusted) values
      ('local', 'a', 'a', 'present', 1, 1, 'own', 'a', true),
      ('desk', 'b', 'b', 'present', 1, 1, 'desks', 'b', false),
      ('stolen', 'c', 'c', 'revoked', 1, 1, 'desks', 'b', false)
  `.execute(orm.em.fork().getKysely<unknown>());
  const dataFolder = await temporaryFolder('tls-choice');
  const start = (more = {}): Promise<void> => requireTlsChoice({ tls: 'auto', isTlsDefault: true, dataFolder, ...more } as never, orm);
  const bothWays = { code: 'BAD_CONFIGURATION', fix: expect.stringMatching(/--tls auto.*--tls off/) };

  await orm.migrator.up({ to: '2027-01-05-plain-devices' });
  await expect(start()).rejects.toMatchObject(bothWays);
  await start({ isTlsDefault: false });
  mkdirSync(path.join(dataFolder, 'tls'));
  writeFileSync(path.join(dataFolder, 'tls/cert.pem'), '');
  await start();

  for (const [args, count] of [
    [['--listen=0.0.0.0', '--with-agent'], 1],
    [['--listen=10.0.0.11', '--trust-proxy=127.0.0.1'], 1],
    [['--listen=0.0.0.0', '--tls=auto'], 0],
    [['--listen=0.0.0.0', '--tls-cert=/a', '--tls-key=/b'], 0],
    [['--listen=127.0.0.1'], 0],
    [['--with-agent'], 0],
  ] as const) {
    await orm.migrator.down();
    await recordStart(orm, args);
    await orm.migrator.up({ to: '2027-01-05-plain-devices' });
    expect(await countPlainDevices(orm), args.join(' ')).toBe(count);
  }

  await notePlainDevice(orm, 'desk');
  await expect(start()).rejects.toMatchObject(bothWays);
  await forgetPlainDevices(orm);
  await start();
  await expect(start({ publicUrl: 'http://grid:7070' })).rejects.toMatchObject(bothWays);
});
