import path from 'node:path';

import type { TlsOption } from '#coordinator/tls.ts';
import { GridError } from '#runtime/errors.ts';

export interface TlsFlags {
  readonly tls?: string;
  readonly tlsCert?: string;
  readonly tlsKey?: string;
}

/** Undefined: the admin has not chosen. Any TLS flag overrides all TLS variables. @throws GridError BAD_CONFIGURATION */
export function tlsOptionOf(flags: TlsFlags, env: NodeJS.ProcessEnv): TlsOption | 'off' | undefined {
  const { tls, tlsCert, tlsKey } =
    (flags.tls ?? flags.tlsCert ?? flags.tlsKey) === undefined
      ? {
          tls: env['CORPGRID_TLS'] || undefined,
          tlsCert: env['CORPGRID_TLS_CERT'] || undefined,
          tlsKey: env['CORPGRID_TLS_KEY'] || undefined,
        }
      : flags;
  const refusal = (message: string, flag: string): GridError =>
    new GridError('BAD_CONFIGURATION', message, { path: flag, fix: 'give --tls auto, --tls off, or --tls-cert together with --tls-key' });
  if (tls !== undefined) {
    if (tls !== 'auto' && tls !== 'off') throw refusal(`${JSON.stringify(tls)} is not a TLS mode`, '--tls');
    if ((tlsCert ?? tlsKey) !== undefined) throw refusal(`--tls ${tls} takes no certificate files`, '--tls');
    return tls;
  }
  if (tlsCert !== undefined && tlsKey !== undefined) return { certFile: path.resolve(tlsCert), keyFile: path.resolve(tlsKey) };
  if (tlsCert !== undefined) throw refusal('the certificate needs its private key', '--tls-key');
  if (tlsKey !== undefined) throw refusal('the private key needs its certificate', '--tls-cert');
  return undefined;
}
