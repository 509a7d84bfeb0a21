import type { Principal } from '#actors/tenant/tenant.protocol.ts';
import { JOB_MODEL_ROUTES } from '#contract/inference/job-model-routes.ts';
import { NO_KEY, SUBMITTERS } from '#contract/routes/route.ts';
import { GridError } from '#runtime/errors.ts';

import { ACTIONS } from './actions.ts';

/**
 * Applies the declared roles of an action, which is a route (`GET /api/jobs/:id`) or a socket.io event (`socket submit`). An undeclared action
 * is open only to admins and submitters, and is audited unless it is a GET. Handlers check the tenant.
 */

export function takesKey(action: string): boolean {
  return ACTIONS.get(action)?.roles !== NO_KEY;
}

export function changesState(action: string): boolean {
  return !action.startsWith('GET ') && ACTIONS.get(action)?.audit !== false;
}

/** Returns the error to answer with, or undefined if the role may perform the action. */
export function denial({ role, job }: Pick<Principal, 'role' | 'job'>, action: string): GridError | undefined {
  if (job !== undefined && !JOB_MODEL_ROUTES.includes(action)) {
    return new GridError('FORBIDDEN', `a job can only list and call models; it may not use ${action}`, { fix: 'use an API key' });
  }
  if (role === 'admin' || (ACTIONS.get(action)?.roles ?? SUBMITTERS).includes(role)) return undefined;
  if (role === 'submitter') return new GridError('FORBIDDEN', 'this needs an admin key', { fix: 'ask an administrator of the grid' });
  const may = {
    inference: 'can only call models',
    viewer: 'can only read its tenant’s jobs, and the state of the grid',
    auditor: 'can only read usage and the audit log',
    autoscaler: 'can only request temporary devices for its pool',
  }[role];
  return new GridError('FORBIDDEN', `a key with the role ${role} ${may}; it may not use ${action}`, {
    fix: 'ask an administrator of the grid for a key with another role',
  });
}

/** Whether a key may use a file or batch. An `inference` key sees only its own; other keys see their tenant's. */
export function mayUse(
  by: Pick<Principal, 'keyId' | 'tenant' | 'role'>,
  owner: { readonly tenant: string; readonly apiKey?: string },
): boolean {
  return owner.tenant === by.tenant && (by.role !== 'inference' || owner.apiKey === by.keyId);
}
