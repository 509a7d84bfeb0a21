import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { writeFile } from 'node:fs/promises';
import { createServer, get } from 'node:https';
import type { AddressInfo } from 'node:net';
import path from 'node:path';

import { expect, it, onTestFinished } from 'vitest';
import { WebSocketServer } from 'ws';

import { tlsOptionOf } from '#bin/commands/coordinator/tls-options.ts';
import { automaticCertificate } from '#coordinator/automatic-certificate.ts';
import { openTls, renewTls } from '#coordinator/tls.ts';
import { isExposed } from '#runtime/listen-url.ts';
import { openWebSocket } from '#runtime/net/open-web-socket.ts';
import { pinnedFetch, pinOrigins } from '#runtime/net/pinned.ts';
import type { Log } from '#runtime/observe/log.ts';
import { createGridClient } from '#sdk/client/grid-client.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const DAY_MS = 86_400_000;
const OTHER_PIN = `sha256//${'A'.repeat(43)}=`;
const quiet: Log = { debug() {}, info() {}, warn() {}, error() {}, child: () => quiet };

async function certificate({ seed = 1, hosts = [] as string[], now = Date.now(), folder = '' } = {}) {
  return automaticCertificate({ seed: new Uint8Array(32).fill(seed), folder: folder || (await temporaryFolder('tls')), hosts, now });
}

async function serve() {
  const { cert, key, pin } = await certificate();
  const received: string[] = [];
  const server = createServer({ cert, key }, (request, response) => {
    received.push(request.url ?? '');
    request.resume().once('end', () => response.end('{"ok":true}'));
  }).listen(0, '127.0.0.1');
  new WebSocketServer({ server }).on('connection', (socket) => {
    received.push('upgrade');
    socket.close();
  });
  await once(server, 'listening');
  onTestFinished(() => server.close().closeAllConnections());
  return { url: `https://127.0.0.1:${(server.address() as AddressInfo).port}`, pin, cert, received };
}

it('derives the pin from the grid key alone, in the same way in every release', async () => {
  const { pin } = await certificate();
  expect(pin).toMatchInlineSnapshot(`"sha256//x3AOuRYPirYirJKatnFPYDRI+x5iOG2Vbq+Yv5cuXQE="`);
  expect((await certificate({ hosts: ['two.example'] })).pin).toBe(pin);
  expect((await certificate({ seed: 2 })).pin).not.toBe(pin);
});

it('reuses the stored certificate until it lacks a name or nears its end', async () => {
  const folder = await temporaryFolder('tls');
  const { cert } = await certificate({ folder });
  expect((await certificate({ folder })).cert).toBe(cert);
  const named = await certificate({ folder, hosts: ['grid.example', '[fd00::2]', '0.0.0.0'] });
  expect(new X509Certificate(named.cert).checkHost('grid.example')).toBe('grid.example');
  expect(new X509Certificate(named.cert).checkIP('fd00::2')).toBe('fd00::2');
  expect((await certificate({ folder, now: Date.now() + 500 * DAY_MS })).cert).not.toBe(named.cert);
});

it.for(['abc', Uint8Array.of(1, 2, 3)])('sends a body with a given length to a pinned grid: %s', async (body) => {
  const { url, pin } = await serve();
  pinOrigins([url], pin);
  const response = await pinnedFetch(`${url}/upload`, { method: 'POST', headers: { 'content-length': '3' }, body });
  expect(await response.json()).toEqual({ ok: true });
});

it('accepts the pinned key for requests, long requests and WebSockets, and the certificate file as an authority', async () => {
  const { url, pin, cert } = await serve();
  const client = createGridClient({ url, key: 'cg_test', pin: `${OTHER_PIN};${pin}` });
  expect(await client.get('/a')).toEqual({ ok: true });
  expect(await client.sweepObjects(true)).toEqual({ ok: true });
  await once(openWebSocket(new URL(url.replace('https', 'wss')), {}), 'open');
  const [response] = await once(get(url, { ca: cert, agent: false }), 'response');
  expect(response.resume().statusCode).toBe(200);
});

it('sends nothing to a server with another key, or to a self-signed one without a pin', async () => {
  const { url, pin, received } = await serve();
  const untrusted = { code: 'UNREACHABLE', path: '--pin', message: expect.stringContaining('is not trusted') };
  await expect(createGridClient({ url, key: 'cg_test' }).get('/')).rejects.toMatchObject(untrusted);
  const client = createGridClient({ url, key: 'cg_test', pin: OTHER_PIN });
  const mismatch = `does not match the pin: the server has ${pin}`;
  await expect(client.get('/')).rejects.toThrow(mismatch);
  await expect(client.sweepObjects(true)).rejects.toThrow(mismatch);
  await expect(once(openWebSocket(new URL(url.replace('https', 'wss')), {}), 'open')).rejects.toThrow(mismatch);
  pinOrigins([url], OTHER_PIN, { orAuthorities: true });
  await expect(client.get('/')).rejects.toThrow(mismatch);
  expect(received).toEqual([]);
});

it('refuses a malformed pin, and a pin for an unencrypted URL', () => {
  expect(() => pinOrigins(['https://grid.example'], 'sha256//short')).toThrow('is not a certificate pin');
  expect(() => pinOrigins(['http://grid.example'], OTHER_PIN)).toThrow('is not encrypted');
});

it('checks given certificate files', async () => {
  const dataFolder = await temporaryFolder('tls');
  const [own, other] = [await certificate(), await certificate({ seed: 2 })];
  const [keyFile, otherKey] = [path.join(dataFolder, 'own.key'), path.join(dataFolder, 'other.key')];
  await Promise.all([writeFile(keyFile, own.key), writeFile(otherKey, other.key)]);
  const open = (certFile: string, key: string) =>
    openTls({ tls: { certFile, keyFile: key }, dataFolder, listen: '127.0.0.1', log: quiet }, new Uint8Array(), Date.now());
  expect(await open(own.certFile, keyFile)).toMatchObject({ pin: own.pin, isSelfSigned: true });
  await expect(open(own.certFile, otherKey)).rejects.toThrow('does not belong to the certificate');
  await expect(open(keyFile, keyFile)).rejects.toThrow('does not contain a PEM certificate');
  await expect(open(own.certFile, `${keyFile}.missing`)).rejects.toMatchObject({ path: '--tls-key' });
});

it('reads the TLS flags before the variables, and refuses incomplete ones', () => {
  expect(tlsOptionOf({}, {})).toBeUndefined();
  expect(tlsOptionOf({}, { CORPGRID_TLS: 'auto' })).toBe('auto');
  expect(tlsOptionOf({ tls: 'off' }, { CORPGRID_TLS_CERT: 'a' })).toBe('off');
  for (const flags of [{ tls: 'yes' }, { tlsCert: 'a' }, { tlsKey: 'a' }, { tls: 'auto', tlsKey: 'a' }])
    expect(() => tlsOptionOf(flags, {})).toThrow(expect.objectContaining({ code: 'BAD_CONFIGURATION' }));
});

it('knows which listen addresses other machines can reach', () => {
  expect(['127.0.0.1', '127.0.0.2', 'localhost', '::1'].filter(isExposed)).toEqual([]);
  expect(['0.0.0.0', '::', '192.0.2.1', 'grid.example', 'fe80::1%eth0'].every(isExposed)).toBe(true);
});

it.each([900, -30])('returns to the trusted certificate after a start with a clock that is off by %i days', async (days) => {
  const folder = await temporaryFolder('tls');
  const { cert } = await certificate({ folder });
  expect((await certificate({ folder, now: Date.now() + days * DAY_MS })).cert).not.toBe(cert);
  expect((await certificate({ folder })).cert).toBe(cert);
});

it('renews an automatic certificate in its last 60 days, and reads renewed files unless the pin would change', async () => {
  const seed = new Uint8Array(32).fill(1);
  const settings = { tls: 'auto', dataFolder: await temporaryFolder('tls'), listen: '127.0.0.1', log: quiet } as const;
  const automatic = (await openTls(settings, seed, Date.now())) ?? expect.fail();
  const files = { certFile: automatic.certFile, keyFile: path.join(settings.dataFolder, 'key.pem') };
  await writeFile(files.keyFile, automatic.key);
  const given = { ...automatic };
  expect(await renewTls(settings, seed, Date.now() + 739 * DAY_MS, automatic)).toBe(false);
  expect(await renewTls(settings, seed, Date.now() + 741 * DAY_MS, automatic)).toBe(true);
  expect(await renewTls({ ...settings, tls: files }, seed, Date.now(), given)).toBe(true);
  const other = await certificate({ seed: 2 });
  await writeFile(files.certFile, other.cert);
  await writeFile(files.keyFile, other.key);
  await expect(renewTls({ ...settings, tls: files }, seed, Date.now(), given)).rejects.toThrow('has another key');
  expect(given).toEqual(automatic);
});
