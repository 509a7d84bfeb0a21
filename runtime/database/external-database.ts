import { isIP } from 'node:net';

import { GridError } from '#runtime/errors.ts';
import { checkDatabaseUrl, redactPasswords, serverName } from './database-url.ts';
import { connectSql, type SqlClient } from './sql-client.ts';

const MIN_VERSION = 150_000;
const CONNECT_MS = 10_000;

/**
 * Connects to an external server, and checks its version and, with `writable`, that it accepts writes.
 * @throws GridError BAD_CONFIGURATION for a malformed URL; DATABASE if the server is unreachable, rejects the user or the database, or is
 * older than PostgreSQL 15. No message contains the password.
 */
export async function connectExternal(text: string, { writable = false } = {}): Promise<SqlClient> {
  const url = checkDatabaseUrl(text);
  let client: SqlClient;
  try {
    client = await connectSql(text, CONNECT_MS);
  } catch (error) {
    throw unreachable(url, error);
  }
  try {
    await refuseOld(client, serverName(url));
    if (writable) await refuseReadOnly(client, serverName(url));
    return client;
  } catch (error) {
    await client.close();
    throw error;
  }
}

/** @throws GridError DATABASE when the server is older than PostgreSQL 15 */
export async function refuseOld(client: Pick<SqlClient, 'query'>, server: string): Promise<void> {
  const rows = await client.query<{ number: string; version: string }>(
    "select current_setting('server_version_num') as number, current_setting('server_version') as version",
  );
  const found = rows[0];
  if (found !== undefined && Number(found.number) >= MIN_VERSION) return;
  throw new GridError(
    'DATABASE',
    `The server at ${server} is PostgreSQL ${found?.version ?? 'of an unknown version'}; CorpGrid needs 15 or newer.`,
    {
      path: 'DATABASE_URL',
      fix: 'Upgrade that server, name another one, or leave DATABASE_URL out to use the PostgreSQL that comes with CorpGrid.',
    },
  );
}

/** @throws GridError DATABASE when the server is a standby, or set to be read-only */
export async function refuseReadOnly(client: Pick<SqlClient, 'query'>, server: string): Promise<void> {
  const [found] = await client.query<{ read_only: string }>("select current_setting('transaction_read_only') as read_only");
  if (found?.read_only !== 'on') return;
  throw new GridError('DATABASE', `PostgreSQL at ${server} is read-only.`, {
    path: 'DATABASE_URL',
    fix: 'Use the primary, through a host name that follows a failover.',
  });
}

const UNKNOWN_AUTHORITY =
  'The server’s certificate is verified even with sslmode=require, and its authority is unknown here. Download the authority’s certificate (for Amazon RDS, global-bundle.pem), and end the URL with ?sslmode=verify-full&sslrootcert=/PATH/TO/FILE.';

const FIXES: Record<string, string> = {
  SELF_SIGNED_CERT_IN_CHAIN: UNKNOWN_AUTHORITY,
  DEPTH_ZERO_SELF_SIGNED_CERT: UNKNOWN_AUTHORITY,
  UNABLE_TO_GET_ISSUER_CERT_LOCALLY: UNKNOWN_AUTHORITY,
  UNABLE_TO_VERIFY_LEAF_SIGNATURE: UNKNOWN_AUTHORITY,
  ERR_TLS_CERT_ALTNAME_INVALID: 'The server’s certificate is for another name: use that host name.',
  ECONNREFUSED: 'Nothing listens there: start the server, or correct host and port.',
  ENOTFOUND: 'The host name is not known: correct it.',
  '28P01': 'The password is wrong: correct it.',
  '28000':
    'The server rejects this user from this host: check the user and pg_hba.conf. If the server demands encryption, add ?sslmode=verify-full.',
  '3D000': 'There is no such database on that server: create it, or correct its name.',
};

/** The driver compares the certificate of a server at an IP address with `localhost`, so only its authority can be verified. */
const AT_ADDRESS =
  'The name in a certificate cannot be verified for an IP address. Use the host name of the certificate, or verify only its authority: download that authority’s certificate, and end the URL with ?uselibpqcompat=true&sslmode=verify-ca&sslrootcert=/PATH/TO/FILE.';

function fixOf(code: string, { hostname }: URL): string {
  const isCertificate = FIXES[code] === UNKNOWN_AUTHORITY || code === 'ERR_TLS_CERT_ALTNAME_INVALID';
  if (isCertificate && isIP(hostname.replaceAll(/[[\]]/g, '')) !== 0) return AT_ADDRESS;
  return FIXES[code] ?? 'Check that the server runs and can be reached from here.';
}

function unreachable(url: URL, cause: unknown): GridError {
  const code = cause instanceof Error && 'code' in cause && typeof cause.code === 'string' ? cause.code : '';
  const why = cause instanceof Error && cause.message !== '' ? redactPasswords(cause.message) : code;
  return new GridError('DATABASE', `No connection to PostgreSQL at ${serverName(url)}: ${why}.`, {
    path: 'DATABASE_URL',
    fix: `${fixOf(code, url)} This concerns DATABASE_URL.`,
  });
}
