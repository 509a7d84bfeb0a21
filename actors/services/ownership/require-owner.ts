import { type Caller, isOwnerOrAdmin, mayChange } from '#contract/api/owner-check.ts';
import { personName } from '#contract/api/person.ts';
import { GridError } from '#runtime/errors.ts';

/**
 * @param what names the work, as in `the schedule nightly`
 * @throws GridError FORBIDDEN unless the caller passes the check
 */
export function requireOwner(by: Caller, owner: string, what: string, check = mayChange): void {
  if (check(by, owner)) return;
  const sharing = check === isOwnerOrAdmin ? '' : `, or ask an admin to run \`corpgrid tenants set ${by.tenant} --share-work on\``;
  throw new GridError('FORBIDDEN', `${what} belongs to ${personName(owner)}`, { fix: `ask its owner${sharing}` });
}
