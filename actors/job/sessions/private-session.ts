import { personName } from '#contract/api/person.ts';
import { GridError } from '#runtime/errors.ts';

import type { Submitter } from '../jobs.protocol.ts';

/** The home folder of a session with `continue` holds its owner's tokens, so its shell, logs and retries are for the owner and admins. */

type Caller = Pick<Submitter, 'name' | 'role'>;

export function isOwnerOrAdmin({ submittedBy }: { readonly submittedBy: string }, by: Caller): boolean {
  return by.role === 'admin' || personName(submittedBy) === personName(by.name);
}

/** @throws GridError FORBIDDEN */
export function requireSessionOwner(job: { readonly submittedBy: string }, by: Caller, action: string): void {
  if (isOwnerOrAdmin(job, by)) return;
  throw new GridError('FORBIDDEN', `this session keeps the home folder of ${job.submittedBy}, so only its owner and admins may ${action}`, {
    fix: 'ask its owner, or start a session of your own',
  });
}
