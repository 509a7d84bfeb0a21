import type { JobSummary } from './live.ts';

/** A person is the name of a key within a tenant. All keys with that name belong to the person. */
export interface Person {
  readonly tenant: string;
  readonly name: string;
}

/** A session from a sign-in link has the name of the key that asked for the link, and this suffix. */
export const LINK_SESSION = ' (web UI)';

export function personName(keyName: string): string {
  return keyName.endsWith(LINK_SESSION) ? personName(keyName.slice(0, -LINK_SESSION.length)) : keyName;
}

export function isSamePerson(a: Person, b: Person): boolean {
  return a.tenant === b.tenant && personName(a.name) === personName(b.name);
}

export function ownerOf({ tenant, submittedBy }: Pick<JobSummary, 'tenant' | 'submittedBy'>): Person {
  return { tenant, name: personName(submittedBy) };
}
