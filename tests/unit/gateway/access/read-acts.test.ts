import { expect, it } from 'vitest';

import { actText } from '#contract/api/audit-acts.ts';
import { phraseOf } from '#gateway/access/audit-phrases.ts';
import { changesState } from '#gateway/access/permissions.ts';
import { type ActsQuery, MAX_SEARCHED, readActs } from '#gateway/access/read-acts.ts';
import { describedRoutes } from '#gateway/openapi/document.ts';
import type { NewAuditEvent } from '#store/access-log.ts';
import { JOB, jobId, Scene } from '#tests/contract/store-scene.ts';
import { memoryStoreWithCluster } from '#tests/support/take-partitions.ts';

const BY_ANN = {
  at: 1,
  tenant: 'acme',
  keyId: 'a',
  actor: 'ann',
  role: 'admin',
  target: null,
  status: 200,
  address: null,
  details: {},
} as const;

async function logOf(events: readonly (Partial<NewAuditEvent> & { action: string })[]) {
  const scene = await Scene.open(async () => ({ ...memoryStoreWithCluster(), close: async () => {} }));
  const { store } = scene;
  await scene.queuedJob();
  await scene.enrolled('d1');
  await store.changeDevices(['d1'], { name: 'desk' });
  await store.createApiKey({ id: 'k', tenant: 'acme', name: 'chat', role: 'inference', createdAt: 0, revokedAt: null }, 'hash');
  await store.recordAuditEvents(events.map((event, n) => ({ ...BY_ANN, requestId: `${n}`, ...event })));
  const read = (query: Partial<ActsQuery> = {}, reader?: string) =>
    readActs(store, { limit: 100, steps: false, tenant: reader, ...query }, reader);
  const lines = async (...args: Parameters<typeof read>) =>
    (await read(...args)).acts.map((act) => `${act.who} ${actText(act)}${act.details && ` [${act.details}]`}`).reverse();
  return { read, lines };
}

it('every audited route has words', () => {
  const audited = describedRoutes().filter(({ route }) => changesState(route));
  expect(audited.length).toBeGreaterThan(40);
  expect(
    audited.flatMap(({ route }) => (phraseOf(route)?.past ? [] : route)),
    'routes whose `audit` has no valid phrase',
  ).toEqual([]);
});

it('says who did what to which named thing, once for each act', async () => {
  const { lines } = await logOf([
    { action: 'POST /api/objects', target: 'ab'.repeat(32) },
    { action: 'POST /api/jobs', target: JOB },
    { action: 'POST /api/tokens', target: 't1', details: { name: 'office', ttlSeconds: 7_200, trusted: false } },
    { action: 'POST /api/enrol', actor: null, target: 'd1', details: { name: 'pc-7' } },
    { action: 'POST /api/tokens/:id/revoke', target: 't1' },
    { action: 'POST /api/pools/:name/add', target: 'lab', details: { devices: ['d1'] } },
    { action: 'PUT /api/keys/:id/limits', target: 'k', details: { requestsPerMinute: 60, monthlyTokens: null } },
    { action: 'POST /api/tokens', status: 403 },
    { action: 'POST /api/objects', status: 413 },
    { action: 'retention deleted job', actor: null, target: jobId(2) },
    { action: 'POST /api/later', target: 'x' },
  ]);
  expect(await lines()).toEqual([
    'ann submitted the job primes',
    'ann created the enrolment token office [valid for: 2 h; trusted: no]',
    'A machine joined the grid as the device pc-7',
    'ann revoked the enrolment token office',
    'ann added devices to the pool lab [devices: desk]',
    'ann set the limits of the key chat [requests per minute: 60; monthly tokens: none]',
    'ann tried to create an enrolment token [not allowed (403)]',
    'ann tried to start the upload of a file [too large (413)]',
    'The grid deleted the job c0ffee00 at the end of its retention period',
    'ann used POST /api/later on x',
  ]);
  expect((await lines({ steps: true }))[0]).toBe('ann started the upload of the file abababab');
  expect(await lines({ find: 'DESK ann' })).toHaveLength(1);
  expect(await lines({ kind: 'devices' })).toHaveLength(2);
});

it('does not name another tenant’s job or key that a refused request was aimed at', async () => {
  const refused = { tenant: 'other', actor: 'bo', status: 404 };
  const { lines } = await logOf([
    { ...refused, action: 'POST /api/jobs/:id/cancel', target: JOB },
    { ...refused, action: 'POST /api/keys/:id/revoke', target: 'k' },
  ]);
  expect((await lines({}, 'other')).join()).not.toMatch(/primes|chat/);
  expect((await lines()).join()).toMatch(/primes.*chat/);
});

it('pages through all acts once, also past more steps than one request searches', async () => {
  const act = (target: string) => ({ action: 'PUT /api/tenants/:name', target });
  const uploads = Array.from({ length: MAX_SEARCHED + 1 }, () => ({ action: 'POST /api/objects' }));
  const { read } = await logOf([act('a'), act('b'), act('c'), ...uploads, act('d')]);
  const pages: string[] = [];
  for (let before: number | null | undefined; before !== null;) {
    const page = await read({ limit: 2, before });
    pages.push(page.acts.map(({ name }) => name).join(''));
    before = page.before;
  }
  expect(pages).toEqual(['d', 'cb', 'a']);
});
