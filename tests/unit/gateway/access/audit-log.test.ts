import { expect, it } from 'vitest';

import { TENANT_SETTINGS } from '#contract/api/tenant-policy.ts';
import { POOL_SETTINGS } from '#contract/pools/pool-settings.ts';
import { mapSettings } from '#contract/setting.ts';
import { type AnsweredRequest, auditEntry } from '#gateway/access/audit-entry.ts';
import { AuditLog, MAX_FAILURES_PER_MINUTE, MAX_PENDING } from '#gateway/access/audit-log.ts';
import { changesState, denial, takesKey } from '#gateway/access/permissions.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';
import type { NewAuditEvent } from '#store/access-log.ts';

const BY = { keyId: 'k', tenant: 't', name: 'ann', role: 'submitter' } as const;
const ANSWERED: AnsweredRequest = { action: 'POST /api/jobs', requestId: 'r', address: '::1', by: BY, body: {}, status: 201, response: {} };

function start() {
  const host = virtualHost(1);
  const state = { isDown: false, stored: [] as NewAuditEvent[], warnings: [] as string[] };
  const recordAuditEvents = async (events: readonly NewAuditEvent[]): Promise<void> => {
    if (state.isDown) throw new Error('the database is down');
    state.stored.push(...events);
  };
  return { host, state, log: new AuditLog({ recordAuditEvents }, host, { warn: (_fields, text) => void state.warnings.push(text) }) };
}

it('a new route is checked, audited and denied to the restricted roles', () => {
  for (const action of ['POST /v1/new', 'socket new']) {
    expect([takesKey(action), changesState(action), denial(BY, action)]).toEqual([true, true, undefined]);
    for (const role of ['inference', 'viewer'] as const) expect(denial({ ...BY, role }, action)).toMatchObject({ code: 'FORBIDDEN' });
  }
});

it('records listed settings only, and no key or token that was given as an id or name', () => {
  const [key, token] = [`cg_${'i'.repeat(16)}_${'s'.repeat(32)}`, `cgt_${'s'.repeat(32)}`];
  const body = { name: token, role: 'viewer', source: 'https://user:password@hub.example', spec: { env: { A: 'b' } }, owner: { a: 1 } };
  const entry = auditEntry({ ...ANSWERED, parameter: key, body, response: { id: 'new', key } });
  expect([entry.target, entry.details]).toEqual([`cg_${'i'.repeat(16)}_…`, { name: 'cgt_…', role: 'viewer', created: 'new' }]);
  expect(auditEntry({ ...ANSWERED, body, status: 400 }).details).toEqual({});
});

it('records every setting of a tenant or pool, and how many runs a schedule keeps', () => {
  const body = { ...mapSettings({ ...TENANT_SETTINGS, ...POOL_SETTINGS }, () => 1), keep: 7 };
  expect(auditEntry({ ...ANSWERED, body }).details).toEqual(body);
});

it('keeps entries in order through an outage, and logs those beyond its limit', async () => {
  const { host, state, log } = start();
  state.isDown = true;
  for (let n = 0; n <= MAX_PENDING; n++) log.record({ ...ANSWERED, requestId: String(n) });
  await log.flush();
  await host.advance(5_000);
  expect(state.warnings).toEqual(['an audit event could not be stored', expect.stringContaining('cannot be written')]);
  state.isDown = false;
  await host.advance(1_000);
  await expect.poll(() => state.stored.length).toBe(MAX_PENDING);
  expect(state.stored.every(({ requestId }, n) => requestId === String(n))).toBe(true);
});

it('limits the failures of a key per minute, and skips those of unauthenticated clients', async () => {
  const { host, state, log } = start();
  log.record({ ...ANSWERED, by: undefined, status: 401 });
  for (let n = 0; n < 100; n++) log.record({ ...ANSWERED, status: 403 });
  log.record(ANSWERED);
  await host.advance(60_000);
  log.record({ ...ANSWERED, status: 403 });
  await log.close();
  expect(state.stored.map(({ status }) => status)).toEqual([...Array.from({ length: MAX_FAILURES_PER_MINUTE }, () => 403), 201, 403]);
});

it.each<[string, object, object]>([
  ['PUT /api/devices/:id', { builder: true, pools: { add: ['a'], remove: ['b'] } }, { builder: true, pools: ['+a', '−b'] }],
  ['PUT /api/models/:name/settings', { sampling: { temperature: 0.2 }, system: 'Be brief' }, { temperature: 0.2, system: 'changed' }],
  ['PUT /api/deployments/:name/limits', { entities: 7 }, { entities: 7 }],
])('records the changed fields of %s', (action, body, details) => {
  expect(auditEntry({ action, body, requestId: 'r', address: undefined, by: BY, status: 200, response: {} }).details).toEqual(details);
});
