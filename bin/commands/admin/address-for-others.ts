import { isLoopbackUrl, urlForOthers } from '#bin/terminal/url-for-others.ts';
import type { GridPins } from '#contract/agent/join-line.ts';
import { connectionOf } from '#sdk/client/credentials.ts';

import { clientOf, type GridOptions } from '../settings.ts';

/**
 * The grid's URL and TLS certificate pin, for the commands that log another user in or join another machine. `reachable` is null if only
 * this machine can reach the grid.
 */
export async function addressForOthers(
  options: GridOptions,
  url: string,
  grid: Partial<GridPins>,
): Promise<{ reachable: string | null; pin: string | null }> {
  const { publicUrl, pin = null } = grid;
  if (publicUrl === undefined || !isLoopbackUrl(url)) return { reachable: await urlForOthers(url), pin: await pinForOthers(options, grid) };
  if (pin === null || !publicUrl.startsWith('https:')) return { reachable: publicUrl, pin: null };
  // A proxy may serve that URL with a certificate from an authority.
  const trusted = await fetch(publicUrl, { method: 'HEAD', redirect: 'manual', signal: AbortSignal.timeout(2_000) }).catch(() => null);
  return { reachable: publicUrl, pin: trusted === null || publicUrl === url ? pin : null };
}

/** The pin of the server at this command's URL, which may be a proxy with a certificate of its own. */
async function pinForOthers(options: GridOptions, { pin: own = null, issuedPin }: Partial<GridPins>): Promise<string | null> {
  const { url, key, pin } = connectionOf(options);
  if (!url.startsWith('https:')) return null;
  const pins = pin?.split(';') ?? [];
  if (issuedPin !== undefined && pins.includes(issuedPin)) return null;
  if (own === null || pins.includes(own)) return pin ?? null;
  return (await answers({ url, ...(key !== undefined && { key }), pin: own })) ? own : (pin ?? null);
}

function answers(options: GridOptions): Promise<boolean> {
  return clientOf(options)
    .whoami()
    .then(
      () => true,
      () => false,
    );
}
