import { existsSync } from 'node:fs';
import path from 'node:path';

import { connectExternal } from '#runtime/database/external-database.ts';
import { findBinaries } from '#runtime/database/embedded/binaries.ts';
import { hasCluster, MAJOR } from '#runtime/database/embedded/cluster-folder.ts';
import { chooseRunAs } from '#runtime/database/embedded/run-as.ts';
import { runningUrl } from '#runtime/database/embedded/running-url.ts';
import type { SqlClient } from '#runtime/database/sql-client.ts';
import { realHost } from '#runtime/host.ts';
import { openS3Objects } from '#runtime/objects/s3-objects.ts';
import { s3SettingsOf } from '#runtime/objects/s3-settings.ts';
import { connectRedis } from '#runtime/presence/redis-connection.ts';
import { checkRedisUrl, redisServerName } from '#runtime/presence/redis-url.ts';

import { ok, warn, type Verdict } from './finding.ts';
import { rateSkew } from './thresholds.ts';

/** Checks the servers of a coordinator with the connections that its start uses, so the errors are the same. */

type Environment = Readonly<Record<string, string | undefined>>;

/** Null if the embedded server is not running. */
async function connect(environment: Environment, dataFolder: string): Promise<SqlClient | null> {
  const url = environment['DATABASE_URL'] ?? (await runningUrl(dataFolder));
  return url === null ? null : connectExternal(url);
}

const EXTERNAL_DATABASE_FIX = 'set DATABASE_URL, REDIS_URL and S3_… to the coordinator’s values, and run this command again';

/** A coordinator has started in this folder without creating an embedded database. */
function usesExternalDatabase(dataFolder: string): boolean {
  return existsSync(path.join(dataFolder, 'keys', 'grid.key')) && !hasCluster(dataFolder);
}

export async function checkDatabase(environment: Environment, dataFolder: string): Promise<Verdict> {
  if (environment['DATABASE_URL'] === undefined) {
    await findBinaries();
    await chooseRunAs();
  }
  const client = await connect(environment, dataFolder);
  if (client === null) {
    const exists = hasCluster(dataFolder);
    if (usesExternalDatabase(dataFolder)) return warn('the grid in this folder uses an external database', EXTERNAL_DATABASE_FIX);
    return ok(`the PostgreSQL ${MAJOR} that comes with CorpGrid; ${exists ? 'not running' : 'created at the first start'}`);
  }
  try {
    const [found] = await client.query<{ version: string }>("select current_setting('server_version') as version");
    const [fsync] = await client.query<{ fsync: string }>("select current_setting('fsync') as fsync");
    const detail = `PostgreSQL ${found?.version ?? 'of an unknown version'} answers`;
    if (fsync?.fsync === 'on') return ok(detail);
    return warn(`${detail}, and fsync is off: a power cut may lose everything`, 'set fsync = on in postgresql.conf');
  } finally {
    await client.close();
  }
}

export async function checkDatabaseClock(environment: Environment, dataFolder: string): Promise<Verdict> {
  const client = await connect(environment, dataFolder);
  if (client === null && usesExternalDatabase(dataFolder)) return warn('not compared: the database is external', EXTERNAL_DATABASE_FIX);
  if (client === null) return ok('the database is not running; it will use the clock of this machine');
  try {
    const before = Date.now();
    const [row] = await client.query<{ ms: string }>('select (extract(epoch from clock_timestamp()) * 1000)::bigint::text as ms');
    const after = Date.now();
    return rateSkew('the database', Number(row?.ms) - (before + after) / 2, (after - before) / 2);
  } finally {
    await client.close();
  }
}

export async function checkRedis(environment: Environment): Promise<Verdict> {
  const url = environment['REDIS_URL'];
  if (url === undefined) return ok('none: presence is kept in memory, so only one coordinator can run');
  const client = await connectRedis(url);
  client.disconnect();
  return ok(`${redisServerName(checkRedisUrl(url))} answers`);
}

export async function checkObjects(environment: Environment, dataFolder: string): Promise<Verdict> {
  const settings = s3SettingsOf(environment);
  if (settings === null) return ok(`files below ${dataFolder}`);
  const objects = await openS3Objects({ settings, clock: realHost().clock });
  try {
    await objects.checkUploads();
    const answers = `bucket ${settings.bucket} at ${settings.endpoint} answers`;
    const fix = 'allow the key s3:ListBucketMultipartUploads and s3:AbortMultipartUpload, so that sweeps can delete abandoned parts';
    return await objects.checkSweeps().then(
      () => ok(answers),
      () => warn(`${answers}, but does not list its unfinished uploads`, fix),
    );
  } finally {
    objects.close();
  }
}
