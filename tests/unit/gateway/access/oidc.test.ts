import { expect, it } from 'vitest';

import { grantFor, oidcSettingsOf } from '#gateway/access/oidc-settings.ts';
import { userOf } from '#gateway/access/oidc-user.ts';

const ENV = {
  CORPGRID_OIDC_ISSUER: 'https://id.example/realms/staff',
  CORPGRID_OIDC_CLIENT_ID: 'grid',
  CORPGRID_OIDC_REDIRECT_URL: 'https://grid.example/sign-in',
  CORPGRID_OIDC_ROLES: 'cn=ops=admin, physics=submitter:physics',
};

it('gives the role of the first matching rule, and none without one', () => {
  const rules = oidcSettingsOf(ENV)?.rules ?? [];
  expect(grantFor(rules, ['physics', 'cn=ops'])).toEqual({ role: 'admin', tenant: 'default' });
  expect(grantFor(rules, ['physics'])).toEqual({ role: 'submitter', tenant: 'physics' });
  expect(grantFor(rules, ['*', 'Physics'])).toBeUndefined();
  expect(grantFor([{ value: '*', role: 'viewer', tenant: 'a' }], [])).toEqual({ role: 'viewer', tenant: 'a' });
  expect(oidcSettingsOf({ CORPGRID_OIDC_ISSUER: '' })).toBeUndefined();
});

it.each([
  ['CORPGRID_OIDC_ISSUER', ''],
  ['CORPGRID_OIDC_ISSUER', 'http://id.example'],
  ['CORPGRID_OIDC_ISSUER', 'http://127.id.example'],
  ['CORPGRID_OIDC_REDIRECT_URL', 'https://grid.example/'],
  ['CORPGRID_OIDC_ROLES', ''],
  ['CORPGRID_OIDC_ROLES', 'ops=root'],
  ['CORPGRID_OIDC_AUTH_METHOD', 'basic'],
  ['CORPGRID_OIDC_KEY_HOURS', '0'],
  ['CORPGRID_OIDC_KEY_HOURS', '7d'],
])('refuses %s=%s', (variable, value) => {
  expect(() => oidcSettingsOf({ ...ENV, [variable]: value })).toThrow(expect.objectContaining({ path: variable }));
});

it('lets an e-mail address decide a role only if it is verified', () => {
  const claims = { sub: '1', email: 'ann@example.com' };
  expect(userOf({ ...claims, email_verified: true }, 'email')).toEqual({ subject: '1', name: claims.email, values: [claims.email] });
  expect(userOf(claims, 'email').values).toEqual([]);
  expect(userOf(claims, 'email', { email: 'other@example.com', email_verified: true }).values).toEqual([]);
  expect(userOf({ ...claims, email_verified: false, xms_edov: true }, 'email').values).toEqual([]);
  expect(userOf({ ...claims, email_verified: false, groups: ['a', 2] }, 'groups')).toEqual({ subject: '1', name: '1', values: ['a'] });
});
