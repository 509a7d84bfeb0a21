import type { Principal } from '#actors/tenant/tenant.protocol.ts';
import { mayChange } from '#contract/api/owner-check.ts';
import { JOB_MODEL_ROUTES } from '#contract/inference/job-model-routes.ts';
import { NO_KEY, SUBMITTERS } from '#contract/routes/route.ts';
import { GridError } from '#runtime/errors.ts';
import type { FileRow } from '#store/rows.ts';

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

/** Whether a key may use a file or batch. An `inference` key sees only those that it has made itself. */
export function mayUse(by: Principal, { tenant, apiKey, owner = by.name }: Pick<FileRow, 'tenant' | 'apiKey' | 'owner'>): boolean {
  return tenant === by.tenant && mayChange(by, owner) && (by.role !== 'inference' || apiKey === by.keyId);
}
