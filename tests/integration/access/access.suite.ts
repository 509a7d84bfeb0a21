import { Socket as ServerSocket } from 'socket.io';
import { describe, expect, it, vi } from 'vitest';

import type { AuditEvent } from '#contract/api/access.ts';
import { describedRoutes } from '#gateway/openapi/document.ts';

import { ACCESS, EVENTS, OPEN_TO, ROUTES, type Row, UNAUDITED } from './matrix.ts';
import { bodyOf, emit, type Outcome, requestOf, send } from './requests.ts';
import { type Role, ROLES, type Scene } from './scene.ts';

/** Events of socket.io itself. */
const BUILT_IN_EVENTS = new Set(['error', 'disconnect', 'disconnecting']);

function expectedOf(name: string, row: Row, role: Role): number | 'success' {
  const { access, status } = row;
  if (role === 'inference' || role === 'viewer' || role === 'auditor' || role === 'autoscaler') {
    if (!['public', 'signedUrl', 'enrolmentToken'].includes(access) && !OPEN_TO[role].test(name)) return 403;
    return expectedOf(name, row, role === 'viewer' ? 'owner' : 'colleague');
  }
  return (ACCESS[access] as Partial<Record<Role, number>>)[role] ?? status ?? 'success';
}

export function accessSuite(sceneOf: () => Scene): void {
  /** Checks the status, and that a caller outside the tenant learns nothing of it beyond what the caller sent. */
  function check(name: string, row: Row, role: Role, sent: unknown, { status, text }: Outcome): void {
    expect.soft(status < 300 ? 'success' : status, `${role}: ${text.slice(0, 300)}`).toBe(expectedOf(name, row, role));
    if (!['anonymous', 'revoked', 'outsider'].includes(role)) return;
    const { id, spec } = sceneOf().job;
    const secrets = ['secret-', 'input_file_id":"', id, spec.module.sha256];
    expect
      .soft(
        secrets.filter((secret) => text.includes(secret) && !JSON.stringify(sent ?? '').includes(secret)),
        `leaked to ${role}`,
      )
      .toEqual([]);
  }

  describe('the access matrix', () => {
    it('has a row for every HTTP route', () => {
      // Fastify adds a HEAD route, with the same handler, for each GET route.
      const { routes } = sceneOf();
      const registered = [...routes].filter((route) => !route.startsWith('HEAD ') || !routes.has(route.replace('HEAD', 'GET')));
      expect(Object.keys(ROUTES).toSorted(), 'the rows of matrix.ts').toEqual(registered.toSorted());
    });

    it('has the same routes as the declarations', () => {
      const described = describedRoutes().map(({ route }) => route);
      expect(described.toSorted(), 'the declared routes').toEqual(Object.keys(ROUTES).toSorted());
    });

    it('has a row for every socket event', async () => {
      const on = vi.spyOn(ServerSocket.prototype, 'on');
      (await sceneOf().connect(sceneOf().keys.admin)).disconnect();
      const registered = on.mock.calls.map(([event]) => String(event)).filter((event) => !BUILT_IN_EVENTS.has(event));
      on.mockRestore();
      expect(Object.keys(EVENTS).toSorted(), 'the rows of matrix.ts').toEqual(registered.toSorted());
    });

    // In reverse, so that the tenant has files, batches and usage by the time that the lists are read.
    it.each(Object.entries(ROUTES).toReversed())('%s allows exactly its roles', async (route, row) => {
      const scene = sceneOf();
      let request = await requestOf(scene, route, row);
      let isSpent = false;
      for (const role of ROLES) {
        if (isSpent) request = await requestOf(scene, route, row);
        const outcome = await send(scene, scene.keys[role], request);
        check(route, row, role, request, outcome);
        isSpent = outcome.status < 300 && request.method !== 'GET';
      }
    });

    it.each(Object.entries(EVENTS))('the socket event %s allows exactly its roles', async (event, row) => {
      const scene = sceneOf();
      for (const role of ROLES) {
        const payload = await bodyOf(scene, row);
        const outcome = await scene.connect(scene.keys[role]).then(
          (socket) => emit(socket, event, JSON.stringify(payload) ?? '').finally(() => socket.disconnect()),
          (error: { data?: { code: string } }) => ({
            status: { UNAUTHENTICATED: 401, FORBIDDEN: 403 }[error.data?.code ?? ''] ?? 500,
            text: JSON.stringify(error),
          }),
        );
        check(event, row, role, payload, outcome);
      }
    });

    it('has left an audit event for every row that changes state, without secrets or prompts', async () => {
      const { admin, keys } = sceneOf();
      const events = (await admin.get('/api/events?limit=1000')) as AuditEvent[];
      const recorded = new Set(events.map(({ action }) => action.replace('socket ', '')).filter((action) => action !== 'corpgrid up'));
      const changing = Object.keys({ ...ROUTES, ...EVENTS }).filter((name) => !UNAUDITED.test(name));
      expect([...recorded].toSorted()).toEqual(changing.toSorted());
      // An event names a job only to the tenant of that job.
      const naming = events.filter(({ details }) => Object.values(details['names'] ?? {}).includes('secret-job'));
      expect(new Set(naming.map(({ tenant }) => tenant))).toEqual(new Set(['secret-tenant']));
      for (const { details } of naming) Object.assign(details, { names: undefined });
      expect(JSON.stringify(events)).not.toMatch(/(?<!\/notices\/)secret(?!-tenant|s\/:name)|whsec_|cg[tsl]_\w|cg_\w+_\w/);
      expect(events.map(({ keyId }) => keyId)).toContain(keys.viewer?.split('_')[1]);
    });
  });
}
