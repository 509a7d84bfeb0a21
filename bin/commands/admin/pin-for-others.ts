import type { GridPins } from '#contract/agent/join-line.ts';
import { connectionOf } from '#sdk/client/credentials.ts';

import { clientOf, type GridOptions } from '../settings.ts';

/** The pin for a login line or a join line: that of the server at this command's URL, which may be a proxy with a certificate of its own. */
export async function pinForOthers(options: GridOptions, { pin: own = null, issuedPin }: Partial<GridPins>): Promise<string | null> {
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
