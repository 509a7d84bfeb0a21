import type { Role } from './access.ts';
import { personName } from './person.ts';

/**
 * Work belongs to the person who made it. These functions decide what a key may do with a job, schedule, batch, secret or deployment of
 * its own tenant. `owner` is the name of the key that made it. The caller has checked the tenant and the role.
 */

export interface Caller {
  readonly tenant: string;
  readonly name: string;
  readonly role: Role;
  /** The caller's tenant has `--share-work on`. */
  readonly sharesWork?: true | undefined;
}

/** For what stays private in a tenant that shares its work, such as a session's home folder. */
export function isOwnerOrAdmin(by: Caller, owner: string): boolean {
  return by.role === 'admin' || personName(owner) === personName(by.name);
}

export function mayChange(by: Caller, owner: string): boolean {
  return isOwnerOrAdmin(by, owner) || (by.role === 'submitter' && by.sharesWork === true);
}

/** Whether the caller may read commands, files, logs and results. */
export function mayRead(by: Caller, owner: string): boolean {
  return by.role === 'viewer' || mayChange(by, owner);
}
