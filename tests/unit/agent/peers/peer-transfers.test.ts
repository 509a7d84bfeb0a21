import { readFile } from 'node:fs/promises';
import path from 'node:path';
import { buffer } from 'node:stream/consumers';

import { expect, it, onTestFinished } from 'vitest';

import { BundleCache } from '#agent/bundle/bundle-cache.ts';
import { PeerDownloads } from '#agent/bundle/peer-downloads.ts';
import { PeerService } from '#agent/peers/peer-service.ts';
import { mayDial, readPeer, startPeerServer } from '#agent/peers/peer-wire.ts';
import { peerPortOf } from '#bin/commands/agent/peer-port.ts';
import { type Holding, type PeerCommand, type PeerSource, type Ticket, ticketBytes } from '#contract/agent/peer-link.ts';
import { UNKNOWN_VITALS, type Vitals } from '#contract/agent/vitals.ts';
import { bytesFile } from '#contract/gguf/gguf-writer.ts';
import { MIB } from '#contract/primitives.ts';
import { realHost } from '#runtime/host.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { generateKeyPair } from '#runtime/identity/keys.ts';
import { type ListedFile, serveListed } from '#tests/support/listed-objects.ts';
import { logRecord } from '#tests/support/log-record.ts';
import { seededBytes } from '#tests/support/seeded-bytes.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

/** Real servers, certificates and caches on loopback. The test is the coordinator. */

const BYTES = Buffer.from(seededBytes(8 * MIB, 2));
const OBJECT = sha256Hex(BYTES);
const USE = { model: 'any' };
const NOW = 1_000_000;
const { scheduler } = realHost();
const grid = generateKeyPair();
let machines = 0;

async function machine() {
  const [key, device] = [generateKeyPair(), `dev-${String((machines += 1)).padStart(10, '0')}`];
  const read = (peer: PeerSource, start: number, end: number, signal = new AbortController().signal) =>
    readPeer({ key, scheduler, gridUrl: 'http://127.0.0.1' }, peer, { start, end, signal });
  const downloads = new PeerDownloads({ scheduler, readPeer: read, mayServe: true, log: logRecord() });
  const listening = { host: '127.0.0.1', port: 0, key, scheduler, device, gridKey: grid.publicKey, now: () => NOW, objects: downloads };
  const server = await startPeerServer(listening);
  onTestFinished(() => server.close());
  const folder = await temporaryFolder('peer');
  const cache = new BundleCache({ folder: path.join(folder, 'bundles'), maxBytes: 100 * MIB, now: () => 1 });
  const reports: Holding[] = [];
  return {
    key,
    device,
    downloads,
    server,
    cache,
    reports,
    read,
    sourceFor(receiver: { key: { publicKey: string } }, change: Partial<Ticket> = {}, signer = grid): PeerSource {
      const claims = { object: OBJECT, source: device, receiver: receiver.key.publicKey, expiresAt: NOW + 60_000, ...change };
      const signature = Buffer.from(signer.sign(ticketBytes(claims))).toString('hex');
      return { key: key.publicKey, addresses: [`127.0.0.1:${server.port}`], ticket: { ...claims, signature } };
    },
    /** Downloads the object from this peer, and from the store once that has failed. */
    async fetch(file: ListedFile, peer?: PeerSource): Promise<boolean> {
      downloads.connect((report) => {
        reports.push(report);
        queueMicrotask(() => downloads.chosen(report.object, reports.some(({ failed }) => failed) ? undefined : peer));
      });
      await cache.download(path.join(folder, 'input'), file.body, file.transfer({ peers: downloads }));
      return (await readFile(path.join(folder, 'input'))).equals(BYTES);
    },
  };
}

it('warns once that an object is too large for the cache, and names the option', async () => {
  const [log, { key, device, cache }, file] = [logRecord(), await machine(), await serveListed(BYTES)];
  const holdings = { seed: () => () => {} };
  const options = { port: undefined, device, gridKey: grid.publicKey, key, host: realHost(), bundles: cache, holdings, log };
  const service = new PeerService({ ...options, transfer: () => file.transfer({}) });
  const order = { type: 'seed', object: OBJECT, list: file.body, use: { job: 'any', grant: 'any' } };
  for (const mib of [100, 101, 101]) service.obey({ ...order, size: mib * MIB } as PeerCommand, () => {});
  expect(log.lines).toEqual([expect.stringMatching(/^warn .*raise --bundles-disk/)]);
});

it('a ticket opens one object, for one receiver, at one source and until it expires', async () => {
  const [source, receiver, other] = [await machine(), await machine(), await machine()];
  const canary = Buffer.from('a canary of other work');
  source.downloads.offer({ sha256: OBJECT, size: BYTES.length, use: USE, file: bytesFile(BYTES) });
  source.downloads.offer({ sha256: sha256Hex(canary), size: canary.length, use: USE, file: bytesFile(canary) });
  const valid = source.sourceFor(receiver);
  expect(await buffer(receiver.read(valid, 5, 20))).toEqual(BYTES.subarray(5, 20));

  const refused = {
    'another object': { ...valid, ticket: { ...valid.ticket, object: sha256Hex(canary) } },
    'a longer life': { ...valid, ticket: { ...valid.ticket, expiresAt: NOW + 600_000 } },
    'another receiver': source.sourceFor(other),
    'another source': source.sourceFor(receiver, { source: other.device }),
    'an expired one': source.sourceFor(receiver, { expiresAt: NOW }),
    'another signer': source.sourceFor(receiver, {}, receiver.key),
  };
  for (const [what, peer] of Object.entries(refused)) await expect(buffer(receiver.read(peer, 0, 10)), what).rejects.toThrow('403');
  await expect(buffer(receiver.read(valid, 0, BYTES.length + 1))).rejects.toThrow('hang up');
  await expect(buffer(receiver.read({ ...valid, key: other.key.publicKey }, 0, 10))).rejects.toThrow('another device responds');
});

it('a chain forwards chunks while its first machine is still downloading', async () => {
  const [head, middle, tail] = [await machine(), await machine(), await machine()];
  const [stored, unused] = [await serveListed(BYTES), await serveListed(BYTES)];
  const first = head.downloads.begin({ sha256: OBJECT, size: BYTES.length, use: USE, position: 0, file: bytesFile(BYTES) });
  await first.sources();
  first.add(BYTES.subarray(0, 6 * MIB));
  const fetched = Promise.all([tail.fetch(unused, middle.sourceFor(tail)), middle.fetch(stored, head.sourceFor(middle))]);
  expect(await buffer(head.read(tail.sourceFor(head), 0, 2 * MIB))).toHaveLength(2 * MIB);
  first.add(BYTES.subarray(6 * MIB));
  first.end(true);
  expect(await fetched).toEqual([true, true]);
  expect([...stored.server.requests, ...unused.server.requests]).toEqual([]);
  expect(tail.reports.at(-1)).toMatchObject({ state: 'complete', forwards: true, position: BYTES.length });
});

it('a receiver drops a peer that sends wrong bytes or cannot be reached, and gets only the rest from the store', async () => {
  const [liar, receiver, late] = [await machine(), await machine(), await machine()];
  const file = await serveListed(BYTES);
  liar.downloads.offer({ sha256: OBJECT, size: BYTES.length, use: USE, file: bytesFile(Buffer.from(BYTES).fill(0, 6 * MIB)) });
  expect(await receiver.fetch(file, liar.sourceFor(receiver))).toBe(true);
  expect(receiver.reports.flatMap(({ failed = [] }) => failed)).toEqual([liar.device]);
  expect(file.server.sent).toBeLessThan(4 * MIB);

  liar.server.close();
  expect(await late.fetch(file, liar.sourceFor(late))).toBe(true);
  expect(late.reports.flatMap(({ failed = [] }) => failed)).toEqual([liar.device]);
});

it('a receiver waits for a silent peer only while the coordinator confirms it', async () => {
  const [source, receiver] = [await machine(), await machine()];
  const requests: (() => void)[] = [];
  const downloads = new PeerDownloads({
    // It ends requests on demand, and never reports.
    scheduler: { after: (ms, run) => (ms > 10_000 && requests.push(run), { cancel() {} }) },
    readPeer: receiver.read,
    mayServe: false,
    log: logRecord(),
  });
  const file = await serveListed(BYTES);
  downloads.connect(() => queueMicrotask(() => downloads.chosen(OBJECT, source.sourceFor(receiver))));
  const fetched = receiver.cache.download(
    path.join(await temporaryFolder('peer'), 'input'),
    file.body,
    file.transfer({ peers: downloads }),
  );
  await waitUntil('it asks the peer', () => requests.length === 1);
  downloads.chosen(OBJECT, source.sourceFor(receiver));
  requests[0]?.();
  await waitUntil('it asks again', () => requests.length === 2);
  expect(file.server.sent).toBe(0);
  downloads.connect(null);
  requests[1]?.();
  await fetched;
  expect(file.server.sent).toBe(BYTES.length);
});

it('an object that has left the cache is reported as dropped, and its ticket gets no byte', async () => {
  const [source, receiver] = [await machine(), await machine()];
  await source.fetch(await serveListed(BYTES));
  for (const entry of await source.cache.entries()) await entry.evict();
  await waitUntil('it is reported', () => source.reports.at(-1)?.state === 'dropped');
  await expect(buffer(receiver.read(source.sourceFor(receiver, { expiresAt: NOW + 50 }), 0, 10))).rejects.toThrow('hang up');
});

it('a receiver dials only private addresses, and loopback only in a grid on loopback', () => {
  const addresses = ['10.1.2.3:7071', '[fd00::1]:7071', '127.0.0.1:7071', '169.254.169.254:80', '8.8.8.8:53', '0.0.0.0:1', 'localhost:1'];
  expect(addresses.filter((address) => mayDial(address, 'https://grid.example'))).toEqual(addresses.slice(0, 2));
  expect(addresses.filter((address) => mayDial(address, 'http://localhost:7070'))).toEqual(addresses.slice(0, 3));
});

it('--peers takes a port or an address, and names what is wrong', () => {
  expect(peerPortOf(undefined, undefined)).toBeUndefined();
  expect(peerPortOf('7071', undefined)).toEqual({ host: '0.0.0.0', port: 7071 });
  expect(peerPortOf('[fd00::1]:7071', '10.0.0.7:80')).toEqual({ host: 'fd00::1', port: 7071, advertised: '10.0.0.7:80' });
  for (const bad of ['on', '70000', 'desk:7071', '']) expect(() => peerPortOf(bad, undefined)).toThrow('is not a port');
  expect(() => peerPortOf('7071', 'desk')).toThrow('not an IP address');
  expect(() => peerPortOf(undefined, '10.0.0.7:80')).toThrow('no port for peers');
});

it('listens only while its owner and an admin allow it, and the machine is not needed', async () => {
  const [{ key, device, cache }, file] = [await machine(), await serveListed(BYTES)];
  const idle = { ...UNKNOWN_VITALS, power: 'mains', owner: 'away' } as const;
  const options = {
    device,
    gridKey: grid.publicKey,
    key,
    host: realHost(),
    bundles: cache,
    holdings: { seed: () => () => {} },
    log: logRecord(),
  };
  const services = [undefined, { host: '127.0.0.1', port: 0 }].map(
    (port) => new PeerService({ ...options, port, transfer: () => file.transfer({}) }),
  );
  for (const service of services) onTestFinished(() => service.close());
  async function expectListening(isListening: boolean, serve: boolean, change: Partial<Vitals> = {}, isDraining = false): Promise<void> {
    for (const service of services) {
      service.review({ ...idle, ...change }, isDraining);
      service.obey({ type: 'peering', serve, now: NOW }, () => {});
    }
    await expect.poll(() => services.map(({ downloads }) => downloads.isServing), { interval: 5 }).toEqual([false, isListening]);
  }
  const obstacles = [
    [false],
    [true, { power: 'battery' }],
    [true, { owner: 'present' }],
    [true, { paused: { until: null } }],
    [true, {}, true],
  ] as const;
  for (const [serve, change, isDraining] of obstacles) {
    await expectListening(true, true);
    await expectListening(false, serve, change, isDraining);
  }
});
