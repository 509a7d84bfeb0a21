import { sql } from 'kysely';
import { expect, it } from 'vitest';

import { SecretVault } from '#actors/services/secrets/secret-vault.ts';
import { migrate } from '#runtime/database/orm.ts';
import { encrypt } from '#runtime/identity/encryption.ts';
import { createPostgresStore } from '#store/postgres/postgres-store.ts';

import { opened, usePostgres } from './store-exports.ts';

usePostgres();

/** The last migration of data format 8. */
const RELEASED = '2027-01-04-warned-outputs';

it('keeps stored secrets shared and readable, and gives stored batches and files to the person of their key', async () => {
  const orm = await opened('empty');
  await orm.migrator.up({ to: RELEASED });
  const db = orm.em.fork().getKysely<unknown>();
  const key = new Uint8Array(32).fill(7);
  const ciphertext = encrypt(key, 'hunter2', JSON.stringify(['acme', 'TOKEN'])).toString('base64');
  for (const statement of [
    sql`insert into tenants (name, created_at) values ('acme', 1)`,
    sql`insert into api_keys (id, hash, tenant, name, role, created_at) values ('k', 'h', 'acme', 'ann (web UI)', 'submitter', 1)`,
    sql`insert into secrets (tenant, name, ciphertext, updated_at, updated_by) values ('acme', 'TOKEN', ${ciphertext}, 1, 'ann (web UI)')`,
    sql`insert into batches (id, tenant, api_key, open, body, created_at) values ('b', 'acme', 'k', false, '{}', 1)`,
    sql`insert into api_files (id, tenant, api_key, purpose, filename, sha256, size, created_at)
        values ('new', 'acme', 'k', 'batch', 'f', 'a', 1, 2), ('old', 'acme', null, 'batch', 'f', 'a', 1, 1)`,
  ])
    await statement.execute(db);
  await migrate(orm);
  const store = createPostgresStore(orm);
  const vault = new SecretVault(store, { list: () => [key], create: async () => key });
  expect(await vault.list('acme')).toMatchObject([{ owner: 'ann', shared: true }]);
  expect(await vault.read({ tenant: 'acme', name: 'bob' }, ['TOKEN'])).toEqual([['TOKEN', 'hunter2']]);
  expect((await store.listFiles('acme')).map(({ owner }) => owner)).toEqual(['ann', undefined]);
  expect(await store.findBatch('b')).toMatchObject({ owner: 'ann' });

  const object = { sha256: 'a'.repeat(64), size: 1 };
  await store.grantObjects(['acme/ann', 'acme'], [object], 1);
  await store.handOver({ tenant: 'acme', from: 'ann', to: 'bob', keyId: 'k' });
  const owned = async (owner: string) => (await store.ownedObjects(owner, [object.sha256])).size;
  expect([await owned('acme/ann'), await owned('acme/bob'), await owned('acme')]).toEqual([0, 1, 1]);
});
