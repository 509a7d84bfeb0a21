import { GridError } from '#runtime/errors.ts';

/** Reads a user from the claims of an OpenID provider. */

const MAX_NAME_LENGTH = 120;
const MAX_SHOWN_VALUES = 10;

type Claims = Readonly<Record<string, unknown>>;

/** A user whom the provider has authenticated. */
export interface OidcUser {
  readonly subject: string;
  readonly name: string;
  /** The values of the configured claim. */
  readonly values: readonly string[];
  /** Why there are no values: the claim is missing, the e-mail address is unverified, or the token had no room for all groups. */
  readonly lacks?: 'claim' | 'verification' | 'room';
}

/** Undefined if the claims do not say. Entra ID has no `email_verified`; its optional `xms_edov` may be a string. */
function isVerified({ email_verified: standard, xms_edov: entra }: Claims): boolean | undefined {
  if (standard !== undefined) return standard === true;
  return entra === undefined ? undefined : entra === true || entra === '1' || entra === 'true';
}

/**
 * Some providers put everything but the subject into UserInfo. Okta has the address in the ID token, and its verification only in UserInfo.
 */
export function needsUserInfo(token: Claims, claim: string): boolean {
  return !(claim in token && 'email' in token) || (claim === 'email' && isVerified(token) === undefined);
}

/** An e-mail address decides a role only if the provider has verified it, and names the user unless it is marked as unverified. */
export function userOf(token: Claims & { readonly sub: string }, claim: string, userInfo: Claims = {}): OidcUser {
  const claims: Claims = { ...userInfo, ...token };
  const verified = isVerified(token) ?? (userInfo['email'] === claims['email'] ? isVerified(userInfo) : undefined);
  const names = [verified === false ? undefined : claims['email'], claims['preferred_username']];
  const name = names.find((text): text is string => typeof text === 'string' && text !== '') ?? token.sub;
  const user = { subject: token.sub, name: name.slice(0, MAX_NAME_LENGTH) };
  if (claims[claim] === undefined) return { ...user, values: [], lacks: isLeftOut(token, claim) ? 'room' : 'claim' };
  if (claim === 'email' && verified !== true) return { ...user, values: [], lacks: 'verification' };
  return { ...user, values: [claims[claim]].flat().filter((value) => typeof value === 'string') };
}

/** For a user in more than 200 groups, Entra ID sends a reference to Microsoft Graph in place of the claim. */
function isLeftOut({ _claim_names: elsewhere, hasgroups }: Claims, claim: string): boolean {
  return (typeof elsewhere === 'object' && elsewhere !== null && claim in elsewhere) || (claim === 'groups' && hasgroups !== undefined);
}

/** The error for a user whom no rule matches. It says what the provider sent, which an administrator cannot see otherwise. */
export function noRole({ name, values, lacks }: OidcUser, claim: string): GridError {
  const refusal = (cause: string, fix: string): GridError =>
    new GridError('FORBIDDEN', `the user ${name} has no role in this grid: ${cause}`, { fix: `ask an administrator to ${fix}` });
  if (lacks === 'room')
    return refusal(
      `the provider left out the claim “${claim}”, as Entra ID does for users in more than 200 groups`,
      'send only the groups that are assigned to the application, or to use app roles with CORPGRID_OIDC_CLAIM=roles',
    );
  if (lacks === 'verification')
    return refusal(
      'the provider does not mark the e-mail address as verified',
      'verify the address at the provider; Entra ID needs the optional claim xms_edov in the ID token',
    );
  if (lacks === 'claim')
    return refusal(
      `the provider sent no claim “${claim}”`,
      'add you to a group that CORPGRID_OIDC_ROLES names, or to check CORPGRID_OIDC_CLAIM and CORPGRID_OIDC_SCOPES',
    );
  const shown = values.slice(0, MAX_SHOWN_VALUES).map((value) => value.slice(0, MAX_NAME_LENGTH));
  const more = values.length > shown.length ? ` and ${values.length - shown.length} more` : '';
  return refusal(
    `the claim “${claim}” ${values.length === 0 ? 'is empty' : `has ${shown.join(', ')}${more}`}`,
    claim === 'email' ? 'add your address to CORPGRID_OIDC_ROLES' : 'add you to a group that CORPGRID_OIDC_ROLES names',
  );
}
