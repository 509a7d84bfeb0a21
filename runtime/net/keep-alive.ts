import type { Socket } from 'node:net';

const IDLE_MS = 3_000;

/** Keeps an idle connection in firewalls' tables. Node then probes ten times, a second apart, so a dead one fails after 13 s. */
export const keptAlive = <S extends Socket>(socket: S): S => socket.setKeepAlive(true, IDLE_MS);

const hosts = new Set<string>();

/**
 * Applies `keptAlive` to the connections that `fetch` opens to this host. It does not replace undici's dispatcher, which the user may have
 * set.
 */
export function keepFetchAlive({ host }: URL): void {
  if (hosts.size === 0)
    process.getBuiltinModule('node:diagnostics_channel').subscribe('undici:client:connected', (message) => {
      const { connectParams, socket } = message as { connectParams: { host: string }; socket: Socket };
      if (hosts.has(connectParams.host)) keptAlive(socket);
    });
  hosts.add(host);
}
