import { describe, expect, it } from 'vitest';

import { oidcSettingsOf } from '#gateway/access/oidc-settings.ts';
import { noRole, type OidcUser } from '#gateway/access/oidc-user.ts';
import { createOidc } from '#gateway/access/oidc.ts';
import { type Behaviour, EMAIL, entra, GOOGLE, OKTA, startHostedProvider } from '#tests/support/hosted-providers.ts';

async function signIn(behaviour: Behaviour, claim: string, variables: Record<string, string> = {}): Promise<OidcUser> {
  const provider = await startHostedProvider(behaviour);
  const settings = oidcSettingsOf({ ...provider.environment, CORPGRID_OIDC_CLAIM: claim, ...variables });
  if (settings === undefined) throw new Error('no settings');
  const [oidc, verifier] = [createOidc(settings, { warn() {} }), 'v'.repeat(43)];
  return oidc.verify(provider.approve(await oidc.authorizationUrl(verifier)), verifier);
}

describe('Google', () => {
  it('accepts the secret, and gives the address and the domain', async () => {
    expect(await signIn(GOOGLE, 'email')).toEqual({ subject: 'ann', name: EMAIL, values: [EMAIL] });
    expect((await signIn(GOOGLE, 'hd')).values).toEqual(['example.com']);
  });

  it('refuses Basic, if the variable demands it', async () => {
    await expect(signIn(GOOGLE, 'email', { CORPGRID_OIDC_AUTH_METHOD: 'client_secret_basic' })).rejects.toThrow('invalid_client');
  });

  it('has no groups, which the refusal says', async () => {
    expect(noRole(await signIn(GOOGLE, 'groups'), 'groups').message).toContain('sent no claim “groups”');
  });
});

describe('Okta', () => {
  it('verifies the address and names the groups in UserInfo, for a client that is registered for Basic', async () => {
    expect((await signIn(OKTA, 'email')).values).toEqual([EMAIL]);
    expect(noRole(await signIn(OKTA, 'groups'), 'groups').message).toContain('has Everyone, physics');
  });

  it('refuses a wrong secret by both methods', async () => {
    await expect(signIn(OKTA, 'email', { CORPGRID_OIDC_CLIENT_SECRET: 'wrong' })).rejects.toMatchObject({
      fix: expect.stringContaining('check the client id and secret'),
    });
  });
});

describe('Entra ID', () => {
  it.each([true, '1', 'true'])('verifies the address with xms_edov: %j', async (flag) => {
    expect((await signIn(entra({ xms_edov: flag }), 'email')).values).toEqual([EMAIL]);
  });

  it.each([{}, { xms_edov: false }, { xms_edov: '0' }])('does not with %j, and the refusal names that claim', async (optional) => {
    const user = await signIn(entra(optional), 'email');
    expect([user.values, noRole(user, 'email').fix]).toEqual([[], expect.stringContaining('xms_edov')]);
  });

  it('leaves out more than 200 groups, and the refusal names app roles, which work', async () => {
    const overage = { _claim_names: { groups: 'src1' }, _claim_sources: { src1: { endpoint: 'https://graph.invalid/getMemberObjects' } } };
    expect(noRole(await signIn(entra(overage), 'groups'), 'groups')).toMatchObject({
      message: expect.stringContaining('more than 200 groups'),
      fix: expect.stringContaining('CORPGRID_OIDC_CLAIM=roles'),
    });
    expect((await signIn(entra({ ...overage, roles: ['physics'] }), 'roles')).values).toEqual(['physics']);
  });
});
