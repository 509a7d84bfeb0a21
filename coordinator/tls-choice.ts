import { existsSync } from 'node:fs';
import path from 'node:path';

import { GridError } from '#runtime/errors.ts';
import { readLastStart } from '#store/dump/last-start.ts';
import { countPlainDevices } from '#store/postgres/devices/plain-devices.ts';

import type { CoordinatorOptions } from './startup.ts';

/** Keeps the default from turning TLS on where that would cut machines off. @throws GridError BAD_CONFIGURATION */
export async function requireTlsChoice(options: CoordinatorOptions, orm: Parameters<typeof countPlainDevices>[0]): Promise<void> {
  if (options.tls === undefined || options.isTlsDefault !== true) return;
  const refusal = (reason: string): GridError =>
    new GridError('BAD_CONFIGURATION', `TLS is the default beyond loopback, but ${reason}`, {
      path: '--tls',
      fix:
        'add `--tls auto`, use https:// in the grid’s URLs, and start each agent once with the new --url and the printed --pin; ' +
        'or add `--tls off` to keep plain HTTP, as behind a TLS proxy. CORPGRID_TLS takes the same values',
    });
  const plainUrl = [options.advertise, options.publicUrl].find((url) => url?.startsWith('http:'));
  if (plainUrl !== undefined) throw refusal(`this coordinator’s address is ${plainUrl}`);
  const count = await countPlainDevices(orm);
  if (count === 0) return;
  // Versions up to 0.3.0 did not record their options, so only their certificate shows that they had TLS.
  if ((await readLastStart(orm)).args === undefined && existsSync(path.join(options.dataFolder, 'tls', 'cert.pem'))) return;
  throw refusal(`${count === 1 ? 'a machine has' : `${count} machines have`} joined this grid without it, and could no longer connect`);
}
