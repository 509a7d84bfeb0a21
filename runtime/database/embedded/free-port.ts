import net from 'node:net';

import type { Host } from '#runtime/actor/host.ts';
import { GridError } from '#runtime/errors.ts';

/**
 * These ports are below the ephemeral range (32768 and up on Linux, 49152 and up elsewhere). In that range, a client that retries while the
 * server is down can be assigned the server's port, connect to itself, and so keep the server from restarting.
 */
const FIRST_PORT = 15_000;
const LAST_PORT = 31_999;
const TRIES = 50;

/**
 * Returns the preferred port if it is free, or else another free port on 127.0.0.1.
 * @throws GridError DATABASE if none is found
 */
export async function choosePort(host: Host, wanted: number | null): Promise<number> {
  if (wanted !== null && (await isFree(wanted))) return wanted;
  for (let tries = 0; tries < TRIES; tries += 1) {
    const port = FIRST_PORT + Math.floor(host.random() * (LAST_PORT - FIRST_PORT + 1));
    if (await isFree(port)) return port;
  }
  throw new GridError('DATABASE', `No free port for PostgreSQL between ${FIRST_PORT} and ${LAST_PORT} after ${TRIES} tries.`, {
    fix: 'Check whether this process may listen on 127.0.0.1, or set DATABASE_URL.',
  });
}

export function isFree(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const server = net.createServer();
    server.once('error', () => resolve(false));
    server.listen({ port, host: '127.0.0.1', exclusive: true }, () => server.close(() => resolve(true)));
  });
}
