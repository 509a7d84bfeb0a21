import path from 'node:path';

import { z } from 'zod';

import { readMembership } from '#agent/state/enrol.ts';
import { EngineReply, engineRequestBytes } from '#contract/agent/engine-request.ts';
import { loadOrCreateKey } from '#runtime/identity/keys.ts';
import { pinnedFetch, pinOrigins } from '#runtime/net/pinned.ts';

const Problem = z.object({ message: z.string() });

/** Asks the grid to cache the packages with these digests, and returns the address of a coordinator that has them. */
export async function cacheOnGrid(digests: readonly string[], stateFolder: string, signal: AbortSignal): Promise<string> {
  const membership = await readMembership(stateFolder);
  if (membership === null) throw new Error('this machine has not joined a grid');
  const request = { device: membership.device, packages: [...new Set(digests)] };
  const signature = loadOrCreateKey(path.join(stateFolder, 'keys'), 'device').sign(engineRequestBytes(request));
  const body = JSON.stringify({ ...request, signature: Buffer.from(signature).toString('hex') });
  const urls = [membership.url, ...(membership.more ?? [])];
  pinOrigins(urls, membership.pin);
  return prepare(urls, body, signal);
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

async function request(url: string, route: string, init: RequestInit): Promise<Response> {
  const response = await pinnedFetch(new URL(route, url), init).catch((cause: unknown) => {
    throw new Error(`no grid answers at ${url}`, { cause });
  });
  if (response.ok) return response;
  throw new Error(Problem.safeParse(await response.json().catch(() => null)).data?.message ?? `${url} answered ${response.status}`);
}
