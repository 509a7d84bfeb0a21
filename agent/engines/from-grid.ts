import { createHash } from 'node:crypto';
import { createWriteStream } from 'node:fs';
import { mkdir, rm } from 'node:fs/promises';
import path from 'node:path';
import { pipeline } from 'node:stream/promises';

import { extract } from 'tar';
import { z } from 'zod';

import { readMembership } from '#agent/session/enrol.ts';
import { EngineReply, engineRequestBytes } from '#contract/agent/engine-request.ts';
import { loadOrCreateKey } from '#runtime/identity/keys.ts';
import { mapBounded } from '#runtime/map-bounded.ts';
import { pinnedFetch, pinOrigins } from '#runtime/net/pinned.ts';
import { type LockedPackage, lockedPackages } from '#runtime/release/locked-packages.ts';

const MAX_PARALLEL_DOWNLOADS = 4;
const Problem = z.object({ message: z.string() });

/**
 * Does what `npm ci` would do in `folder`, with the coordinator in place of the registry. The lockfile came with the signed agent package,
 * and each tarball is checked against it before it is unpacked.
 */
export async function installFromGrid(folder: string, stateFolder: string, signal: AbortSignal): Promise<void> {
  const membership = await readMembership(stateFolder);
  if (membership === null) throw new Error('this machine has not joined a grid');
  const packages = await lockedPackages(path.join(folder, 'package-lock.json'), { os: process.platform, cpu: process.arch });
  if (packages.length === 0) return;
  const request = { device: membership.device, packages: [...new Set(packages.map(({ sha512 }) => sha512))] };
  const signature = loadOrCreateKey(path.join(stateFolder, 'keys'), 'device').sign(engineRequestBytes(request));
  const body = JSON.stringify({ ...request, signature: Buffer.from(signature).toString('hex') });
  const urls = [membership.url, ...(membership.more ?? [])];
  pinOrigins(urls, membership.pin);

  const url = await prepare(urls, body, signal);
  // All downloads end before the caller removes the folder.
  const failures: unknown[] = [];
  await mapBounded([...packages.entries()], MAX_PARALLEL_DOWNLOADS, async ([index, locked]) => {
    if (failures.length > 0) return;
    const file = path.join(folder, `${index}.tgz`);
    try {
      await download(url, locked, file, signal);
      await mkdir(path.join(folder, locked.folder), { recursive: true });
      await extract({ file, cwd: path.join(folder, locked.folder), strip: 1, preserveOwner: false });
      await rm(file);
    } catch (error) {
      failures.push(error);
    }
  });
  if (failures.length > 0) throw failures[0];
}

/** Returns the first coordinator that has all the packages. */
async function prepare([url = '', ...others]: readonly string[], body: string, signal: AbortSignal): Promise<string> {
  try {
    // The coordinator holds each request for a while, so this loop does not spin.
    for (;;) {
      const response = await request(url, '/join/packages', {
        method: 'POST',
        headers: { 'content-type': 'application/json' },
        body,
        signal,
      });
      if (EngineReply.parse(await response.json()).ready) return url;
    }
  } catch (error) {
    if (others.length === 0) throw error;
    return prepare(others, body, signal);
  }
}

async function download(url: string, { name, version, sha512 }: LockedPackage, file: string, signal: AbortSignal): Promise<void> {
  const response = await request(url, `/join/packages/${sha512}`, { signal });
  const hash = createHash('sha512');
  async function* hashed(): AsyncGenerator<Uint8Array> {
    for await (const chunk of response.body ?? []) {
      hash.update(chunk);
      yield chunk;
    }
  }
  await pipeline(hashed(), createWriteStream(file));
  if (hash.digest('hex') !== sha512) throw new Error(`the coordinator's copy of ${name}@${version} does not match the lockfile`);
}

async function request(url: string, route: string, init: RequestInit): Promise<Response> {
  const response = await pinnedFetch(new URL(route, url), init).catch((cause: unknown) => {
    throw new Error(`no grid answers at ${url}`, { cause });
  });
  if (response.ok) return response;
  throw new Error(Problem.safeParse(await response.json().catch(() => null)).data?.message ?? `${url} answered ${response.status}`);
}
