import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { access, constants } from 'node:fs/promises';
import { createServer } from 'node:net';
import path from 'node:path';
import { connect } from 'node:tls';

import { loadOrCreateKey } from '#runtime/identity/keys.ts';
import { listenUrl } from '#runtime/listen-url.ts';
import { hasFewInodes, lacksInodes, measureDisk } from '#runtime/os/disk-space.ts';

import { fail, ok, type Verdict, warn } from './finding.ts';
import { rateDisk } from './thresholds.ts';

/** Checks folders, keys and ports. Nothing is created or changed. */

/** The folder, or its nearest ancestor that exists. */
function nearest(folder: string): string {
  let place = path.resolve(folder);
  while (!existsSync(place) && path.dirname(place) !== place) place = path.dirname(place);
  return place;
}

export async function checkDisk(folder: string): Promise<Verdict> {
  const place = nearest(folder);
  const disk = await measureDisk(place);
  const space = rateDisk(place, disk.free);
  if (space.state === 'fail' || !hasFewInodes(disk)) return space;
  const rate = lacksInodes(disk) ? fail : warn;
  return rate(`only ${disk.inodes?.free} inodes (one for each file) free at ${place}`, 'delete some files, or name another folder');
}

export async function checkFolder(folder: string): Promise<Verdict> {
  const place = nearest(folder);
  try {
    await access(place, constants.W_OK | constants.X_OK);
  } catch {
    return fail(`this user may not write to ${place}`, 'choose another folder, or give this user write access');
  }
  return ok(place === path.resolve(folder) ? `${place} is writable` : `${path.resolve(folder)} is created at the first start`);
}

/** Reads the key as a start would, so a file that other users can read is refused. */
export function checkKey(folder: string, name: string): Verdict {
  const file = path.join(folder, `${name}.key`);
  if (!existsSync(file)) return ok('none yet; created at the first start');
  return ok(`${file} is readable only by this user; public key ${loadOrCreateKey(folder, name).publicKey}`);
}

export async function checkPort(host: string, port: number): Promise<Verdict> {
  const code = await listenOnce(host, port);
  if (code === null) return ok(`${host}:${port} is free`);
  if (code === 'EACCES') return fail(`this user may not listen on port ${port}`, 'choose a port above 1023 with --port');
  if (code !== 'EADDRINUSE') return fail(`${host} is not an address of this machine`, 'give 127.0.0.1 or 0.0.0.0 with --listen');
  if (await isGrid(host, port)) return ok(`a coordinator runs at ${host}:${port}`);
  return fail(`${host}:${port} is taken by another program`, 'choose another port with --port, or stop the program that uses this one');
}

function listenOnce(host: string, port: number): Promise<string | null> {
  return new Promise((resolve) => {
    const server = createServer();
    server.once('error', (error: NodeJS.ErrnoException) => resolve(error.code ?? 'unknown'));
    server.listen({ host, port, exclusive: true }, () => server.close(() => resolve(null)));
  });
}

async function isGrid(host: string, port: number): Promise<boolean> {
  try {
    const response = await fetch(`${listenUrl(host, port)}/healthz`, { signal: AbortSignal.timeout(5_000) });
    return ((await response.json()) as { status?: unknown }).status === 'ok';
  } catch {
    return hasGridCertificate(host, port);
  }
}

/** Recognises a coordinator that was started with `--tls auto` by its certificate's subject. Nothing is sent to it. */
async function hasGridCertificate(host: string, port: number): Promise<boolean> {
  const { hostname } = new URL(listenUrl(host, port));
  const socket = connect({ host: hostname.replace(/^\[|\]$/g, ''), port, rejectUnauthorized: false });
  try {
    await once(socket, 'secureConnect', { signal: AbortSignal.timeout(5_000) });
    return socket.getPeerX509Certificate()?.subject === 'CN=CorpGrid';
  } catch {
    return false;
  } finally {
    socket.destroy();
  }
}
