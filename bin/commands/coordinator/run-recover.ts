import { randomBytes } from 'node:crypto';
import { hostname, userInfo } from 'node:os';
import path from 'node:path';

import { makeApiKey, RECOVERED } from '#actors/tenant/key.ts';
import { CLI } from '#bin/terminal/cli-name.ts';
import { note, onOneLine, print, printJson } from '#bin/terminal/print.ts';
import { keyState } from '#contract/api/key-state.ts';
import { localKeyEvent } from '#coordinator/operator.ts';
import { migrate, openOrm } from '#runtime/database/orm.ts';
import { GridError } from '#runtime/errors.ts';
import { realHost } from '#runtime/host.ts';
import { sha256 } from '#runtime/identity/digest.ts';
import { createLog } from '#runtime/observe/log.ts';
import { backUpBeforeUpgrade } from '#store/dump/upgrade-backup.ts';
import { entities } from '#store/entities.ts';
import { migrations } from '#store/migrations.ts';
import { createPostgresStore } from '#store/postgres/postgres-store.ts';

import { findDatabase } from './find-database.ts';

/** PostgreSQL's error code for an undefined table. */
const NO_TABLE = '42P01';

export interface RecoverOptions {
  readonly data: string;
  readonly json?: boolean;
}

/** Creates an admin key directly in the database. The key's name records the user and the host that created it. */
export async function runRecover(options: RecoverOptions): Promise<void> {
  const log = createLog('recover', 'warn');
  const dataFolder = path.resolve(options.data);
  const database = await findDatabase(dataFolder, log);
  try {
    const orm = await openOrm({ url: database.url, entities, migrations, log });
    try {
      // A database of an earlier release is migrated, as the next start would do. One without a grid is left alone.
      await orm.em.getConnection().execute('select 1 from api_keys limit 1');
      await migrate(orm, { log, host: realHost(), backUp: (tx, schema) => backUpBeforeUpgrade(tx, schema, { dataFolder }) });
      const store = createPostgresStore(orm);
      const others = (await store.listApiKeys()).filter((key) => key.role === 'admin' && keyState(key, Date.now()) === 'valid');
      const { id, key, hash } = makeApiKey(randomBytes, sha256);
      const name = `${RECOVERED}${userInfo().username} on ${hostname()}`;
      const row = { id, tenant: 'default', name, role: 'admin', createdAt: Date.now(), revokedAt: null } as const;
      await store.createApiKey(row, hash);
      await store.recordAuditEvents([localKeyEvent('corpgrid keys recover', row)]);
      if (options.json === true) return printJson({ id, name, key, others: others.map((other) => ({ id: other.id, name: other.name })) });
      print(key);
      const lines = [
        `created the admin key ${id}, "${name}"; it is shown only once, and the coordinator logs its first use`,
        ...others.map((other) => `still valid: ${other.id}, "${other.name}"; if it is lost: ${CLI} keys revoke ${other.id}`),
      ];
      for (const line of lines) note(onOneLine(line));
    } finally {
      await orm.close(true);
    }
  } catch (error) {
    const code = error instanceof Error && 'code' in error ? error.code : undefined;
    if (code !== NO_TABLE) throw error;
    const fix = 'set DATABASE_URL to the coordinator’s value';
    throw new GridError('NOT_FOUND', 'there is no grid in this database', { path: 'DATABASE_URL', fix, cause: error });
  } finally {
    await database.close();
  }
}
