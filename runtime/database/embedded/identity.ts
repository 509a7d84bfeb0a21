import { realpath } from 'node:fs/promises';
import { GridError } from '#runtime/errors.ts';
import { REQUIRE_SCRAM } from '../require-scram.ts';
import { connectSql, type SqlClient } from '../sql-client.ts';
import type { Cluster } from './cluster.ts';
import { DATABASE, ROLE } from './cluster-folder.ts';

/** What is needed to recognise a cluster's server. */
export type KnownCluster = Pick<Cluster, 'folder' | 'data' | 'password' | 'state'>;

const CONNECT_MS = 5_000;

export function serverUrl(cluster: KnownCluster, port: number): string {
  return `postgres://${ROLE}:${cluster.password}@127.0.0.1:${port}/${DATABASE}?${REQUIRE_SCRAM}`;
}

/**
 * Connects to the port and verifies that the server is this cluster's: it accepts the password, has the cluster's token as its name, and
 * uses the cluster's folder.
 * @throws GridError DATABASE if another server responds; the driver's error if none does
 */
export async function connectToOwn(cluster: KnownCluster, port: number): Promise<SqlClient> {
  let client: SqlClient;
  try {
    client = await connectSql(serverUrl(cluster, port), CONNECT_MS);
  } catch (error) {
    throw isPasswordRefusal(error) ? passwordRefused(cluster, port, error) : error;
  }
  try {
    const [found] = await client.query<{ token: string; folder: string }>(
      "select current_setting('cluster_name') as token, current_setting('data_directory') as folder",
    );
    const same = found?.token === cluster.state.token && (await resolved(found.folder)) === (await resolved(cluster.data));
    if (!same) throw otherServerError(cluster, port);
    return client;
  } catch (error) {
    await client.close();
    throw error;
  }
}

async function resolved(folder: string): Promise<string> {
  return realpath(folder).catch(() => folder);
}

function isPasswordRefusal(error: unknown): boolean {
  return error instanceof Error && 'code' in error && (error.code === '28P01' || error.code === '28000');
}

function passwordRefused(cluster: KnownCluster, port: number, cause: unknown): GridError {
  return new GridError('DATABASE', `The PostgreSQL on 127.0.0.1:${port} does not accept the password in ${cluster.folder.secret}.`, {
    path: cluster.folder.secret,
    fix: 'Put the right file back, or delete it: the next start then sets a new password.',
    cause,
  });
}

function otherServerError(cluster: KnownCluster, port: number): GridError {
  return new GridError('DATABASE', `The PostgreSQL on 127.0.0.1:${port} does not serve ${cluster.data}.`, {
    path: cluster.data,
    fix: 'Stop the other server, or use another data folder.',
  });
}
