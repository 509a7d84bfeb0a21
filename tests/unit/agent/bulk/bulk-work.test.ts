import { readFile, writeFile } from 'node:fs/promises';
import path from 'node:path';
import { buffer } from 'node:stream/consumers';

import { expect, it } from 'vitest';

import { BulkWork } from '#agent/bulk/bulk-work.ts';
import { throttled, throttledDiskWork } from '#agent/bulk/paced.ts';
import { inputRule, outputRule, resultRule, UPDATE_RULE } from '#agent/bulk/speed-rules.ts';
import { BundleCache } from '#agent/bundle/bundle-cache.ts';
import { listedOf, receive } from '#agent/bundle/fetch-listed.ts';
import { objectBytes } from '#agent/bundle/fetch-object.ts';
import { PeerDownloads } from '#agent/bundle/peer-downloads.ts';
import { modelBarOf } from '#contract/agent/model-bars.ts';
import { type Disturbance, UNKNOWN_VITALS, type Vitals } from '#contract/agent/vitals.ts';
import { createLog } from '#runtime/observe/log.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';
import { fileSetOf } from '#tests/support/file-sets.ts';
import { serveListed } from '#tests/support/listed-objects.ts';
import { seededBytes } from '#tests/support/seeded-bytes.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';
import { waitUntil } from '#tests/support/wait-until.ts';
import { cachedObject } from '#agent/bundle/object-cache.ts';

const AWAY: Vitals = { ...UNKNOWN_VITALS, power: 'mains', owner: 'away' };
const PRESENT: Vitals = { ...AWAY, owner: 'present' };
const PAUSED: Vitals = { ...PRESENT, paused: { until: null } };
const DAY_MS = 86_400_000;
const DATA = Buffer.from(seededBytes(100_000, 1));
const { signal } = new AbortController();

function desk(vitals: Vitals) {
  const host = virtualHost(1);
  const bulk = new BulkWork(host, true);
  bulk.update(vitals);
  const inputs = (...through: Disturbance[]) => ({
    pace: bulk.pace('inputs', inputRule({ through })),
    after: (ms: number, run: () => void) => host.scheduler.after(ms, run),
  });
  return { host, bulk, inputs };
}

it.each<[string, Partial<Vitals>, Disturbance[], string]>([
  ['away', {}, [], 'full full full -'],
  ['present', PRESENT, [], 'waiting slow slow -'],
  ['permitted', PRESENT, ['owner'], 'full full full -'],
  ['forbidden', { ...PRESENT, limits: [{ ownerAny: 'forbid' }] }, ['owner'], 'waiting slow slow ownerAny'],
  ['on battery', { power: 'battery', limits: [{ modelsInUse: 'forbid' }] }, [], 'waiting full full models'],
  ['unwatched', { owner: 'unwatched', power: 'battery', limits: [{ ownerAny: 'forbid' }] }, ['battery'], 'full full full -'],
  ['paused', PAUSED, ['owner'], 'waiting slow waiting -'],
  ['outside its hours', { ...PAUSED, outsideHours: true }, ['owner'], 'waiting slow slow -'],
  ['metered', { metered: true }, [], 'waiting slow slow metered'],
  ['metered, allowed', { metered: true, limits: [{ cores: 1 }, { metered: 'allow' }] }, [], 'full full full -'],
  ['metered, disputed', { metered: true, limits: [{ metered: 'forbid' }, { metered: 'allow' }] }, [], 'waiting slow slow metered'],
  ['metered, beside its coordinator', { metered: true, worksOnBattery: true }, [], 'full full full -'],
])('has the rules for inputs, checkpoints, results and models: %s', (_name, more, through, expected) => {
  const vitals = { ...AWAY, ...more };
  const speeds = [inputRule, outputRule, resultRule].map((rule) => rule({ through })(vitals, true));
  expect([...speeds, modelBarOf(vitals) ?? '-'].join(' ')).toBe(expected);
});

it('slows down neither a last checkpoint, nor a server outside its hours', () => {
  expect([outputRule({ through: [] }, () => true)(PAUSED, true), resultRule()({ ...PAUSED, outsideHours: true }, false)]).toEqual([
    'full',
    'full',
  ]);
});

it.each<[string, Vitals, number, number]>([
  ['the strictest limit', { ...AWAY, limits: [{ bandwidthMbit: 8 }, { bandwidthMbit: 0.8 }] }, 0, 100_000],
  ['a share of the measured link', PRESENT, 0, 200_000],
  ['the least rate when the measurement is old', PRESENT, DAY_MS, 32_000],
])('all uploads together keep to %s', async (_name, vitals, ageMs, rate) => {
  const { host, bulk } = desk(vitals);
  bulk.recordUpload(20e6, 1_000);
  await host.advance(ageMs);
  let sent = 0;
  const uploads = Array.from({ length: 4 }, async () => {
    for await (const { length } of throttled({ pace: bulk.pace('', resultRule()), signal }, 'upload', [DATA, DATA])) sent += length;
  });
  await host.advance(1_950);
  expect(sent).toBe(2 * rate);
  bulk.update(AWAY);
  await host.advance(1_000);
  await Promise.all(uploads);
  expect(sent).toBe(8 * DATA.length);
});

it('a download waits for ten working days without a request or a timeout, and continues behind its last byte', async () => {
  const [{ host, bulk, inputs }, file] = [desk(AWAY), await serveListed(DATA)];
  file.server.holdAfter = 1_000;
  const bytes = objectBytes(file.body, file.transfer(inputs()));
  await bytes.next();
  for (let day = 1; day <= 10; day++) {
    const next = bytes.next();
    bulk.update(PRESENT);
    await host.advance(DAY_MS);
    expect([file.server.requests.length, bulk.describe()]).toEqual([day, [{ what: 'inputs', activity: 'download', speed: 'waiting' }]]);
    if (day === 10) file.server.holdAfter = undefined;
    bulk.update(AWAY);
    await next;
    expect(file.server.requests.at(-1)?.range).toBe(`bytes=${day}000-`);
  }
  await buffer(bytes);
  expect([bulk.describe(), host.pendingTimers]).toEqual([[], 0]);
});

it('a waiting download leaves its peers, and asks for one again afterwards', async () => {
  const [{ host, bulk, inputs }, file] = [desk(AWAY), await serveListed(DATA)];
  const peers = new PeerDownloads({
    scheduler: host.scheduler,
    readPeer: () => expect.unreachable(),
    mayServe: true,
    log: createLog('test', 'silent'),
  });
  const states: string[] = [];
  peers.connect(({ state, object }) => {
    states.push(state);
    peers.chosen(object, undefined);
  });
  file.server.holdAfter = 1_000;
  const transfer = file.transfer({ ...inputs(), peers });
  const received = receive({ body: file.body, listed: await listedOf(file.body, transfer) }, transfer, buffer);
  await waitUntil('it downloads', () => file.server.requests.length > 0);
  bulk.update(PRESENT);
  await waitUntil('it has left', () => states.includes('dropped'));
  await host.advance(DAY_MS);
  file.server.holdAfter = undefined;
  bulk.update(AWAY);
  expect([(await received).equals(DATA), states]).toEqual([true, ['fetching', 'dropped', 'fetching', 'dropped']]);
});

it('a waiting download holds up neither permitted work nor a stopped attempt that shares it', async () => {
  const [{ bulk, inputs }, file] = [desk(PRESENT), await serveListed(fileSetOf({ data: 'text' }))];
  const cache = new BundleCache({ folder: await temporaryFolder('bulk'), maxBytes: 1e6, now: () => 1 });
  const read = (more: object) =>
    cache.with([file.body], file.transfer(more), ([tree]) => readFile(path.join(tree?.folder ?? '', 'data'), 'utf8'));
  const waiting = read(inputs());
  await waitUntil('it waits', () => bulk.describe().length > 0);
  await expect(read({ ...inputs(), signal: AbortSignal.abort(new Error('stopped')) })).rejects.toThrow('stopped');
  expect(file.server.requests).toEqual([]);
  expect([await read(inputs('owner')), await waiting]).toEqual(['text', 'text']);
});

it('hashing waits for the user, and ends with its attempt', async () => {
  const [{ host, bulk, inputs }, stop] = [desk(PRESENT), new AbortController()];
  const hashed = buffer(throttledDiskWork({ ...inputs(), signal: stop.signal }, [DATA], []));
  await host.advance(DAY_MS);
  stop.abort(new Error('stopped'));
  await expect(hashed).rejects.toThrow('stopped');
  expect(bulk.describe()).toEqual([]);
});

it('a metered link slows down neither a server nor hashing', async () => {
  const metered: Vitals = { ...AWAY, metered: true };
  expect(resultRule()(metered, false)).toBe('full');
  const { bulk } = desk(metered);
  expect(await bulk.take(bulk.pace('', resultRule()), 'disk', 1e9, signal)).toBe(1e9);
});

it('a pause stops the download of an update on a desktop, but not on a server', () => {
  expect([UPDATE_RULE(PRESENT, true), UPDATE_RULE(PAUSED, true), UPDATE_RULE(PAUSED, false)]).toEqual(['slow', 'waiting', 'full']);
});

it('the check of a cached module waits for the user, unless permitted work needs it too', async () => {
  const [{ bulk, inputs }, file] = [desk(PRESENT), await serveListed(DATA)];
  const folder = await temporaryFolder('bulk');
  const cached = path.join(folder, file.body.sha256);
  await writeFile(cached, DATA);
  const find = (more: object) => cachedObject(file.body, { folder, now: () => 1 }, file.transfer(more)).then((found) => found.file);
  const waiting = find(inputs());
  await waitUntil('it waits', () => bulk.describe().length > 0);
  expect(bulk.describe()).toEqual([{ what: 'inputs', activity: 'disk', speed: 'waiting' }]);
  expect([await find(inputs('owner')), await waiting, file.server.requests]).toEqual([cached, cached, []]);
});
