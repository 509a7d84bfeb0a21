import { createHash } from 'node:crypto';
import path from 'node:path';

import { expect, it } from 'vitest';

import { loginLines } from '#contract/agent/join-line.ts';
import { runningUrl } from '#runtime/database/embedded/running-url.ts';
import { connectSql } from '#runtime/database/sql-client.ts';
import { createGridClient } from '#sdk/client/grid-client.ts';
import { startTestGrid } from '#tests/faults/grid-under-test.ts';
import { writeCompanyCertificate } from '#tests/support/company-certificate.ts';
import { EMAIL, OKTA, startHostedProvider } from '#tests/support/hosted-providers.ts';
import { runCorpgrid } from '#tests/support/run-corpgrid.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

it('a provider with a certificate of the system’s authority approves a key for the holder of the secret and the code, until it expires', async () => {
  const folder = await temporaryFolder('sso');
  const certificate = await writeCompanyCertificate(folder);
  const provider = await startHostedProvider(OKTA, certificate);
  // This variable replaces the system's authorities.
  const grid = await startTestGrid({
    environment: { ...provider.environment, CORPGRID_OIDC_KEY_HOURS: '8', SSL_CERT_FILE: certificate.caFile },
  });
  const { signIn } = createGridClient({ url: grid.url, key: undefined });
  const secret = 'ab'.repeat(32);
  const request = createHash('sha256').update(secret).digest('hex');
  async function approve() {
    const { url, verifier } = await signIn.startOidc();
    return signIn.approveCli(provider.approve(url), verifier, request);
  }
  await expect(signIn.finishCli(secret, 'A')).rejects.toMatchObject({ code: 'NOT_FOUND' });
  const first = await approve();
  expect(first).toEqual({ name: EMAIL, role: 'submitter', tenant: 'physics', code: expect.stringMatching(/^\w{4}-\w{4}-\w{4}$/) });

  // The sender of a link has the secret but not the code, and has three tries.
  for (const guess of ['A', 'B', 'C']) await expect(signIn.finishCli(secret, guess)).rejects.toMatchObject({ code: 'UNAUTHENTICATED' });
  await expect(signIn.finishCli(secret, first.code)).rejects.toMatchObject({ code: 'NOT_FOUND' });

  const { code } = await approve();
  expect(code).not.toBe(first.code);
  // Another approval of the link does not replace this one, and the link does not give the key.
  await approve();
  await expect(signIn.finishCli(request, code)).rejects.toMatchObject({ code: 'NOT_FOUND' });
  for (const text of [secret, code, `cli-try:${request}:0`])
    await expect(signIn.redeemCode(text)).rejects.toMatchObject({ code: 'UNAUTHENTICATED' });
  const { key } = await signIn.finishCli(secret, code.toLowerCase().replace('-', ' '));
  await expect(signIn.finishCli(secret, code)).rejects.toMatchObject({ code: 'UNAUTHENTICATED' });
  const made = (await grid.client.keys()).find(({ cli }) => cli);
  expect(made).toMatchObject({ name: EMAIL, expiresAt: (made?.createdAt ?? 0) + 8 * 3_600_000 });

  const sql = await connectSql((await runningUrl(path.join(grid.folder, 'data'))) ?? '', 30_000);
  await sql.query('update api_keys set expires_at = 1 where cli');
  await sql.close();
  expect(await runCorpgrid(['whoami'], { CORPGRID_URL: grid.url, CORPGRID_KEY: key, CORPGRID_COMMAND: 'cg' })).toMatchObject({
    code: 2,
    stderr: expect.stringMatching(/the login expired at .*\n  fix: sign in again with `cg login --sso`/),
  });

  // A renewal keeps the limits of an expired key, and those of a valid key that is not the latest.
  async function renew(): Promise<string> {
    const renewed = await signIn.finishCli(secret, (await approve()).code);
    return (await createGridClient({ url: grid.url, key: renewed.key }).whoami()).keyId;
  }
  const limits = { requestsPerMinute: 5, tokensPerMinute: null, monthlyTokens: 1_000 };
  await grid.client.setKeyLimits(made?.id ?? '', limits);
  const [second, third] = [await renew(), await renew()];
  expect(await grid.client.keyLimits(third)).toEqual(limits);
  await grid.client.setKeyLimits(second, { ...limits, requestsPerMinute: 2 });
  expect(await grid.client.keyLimits(await renew())).toEqual({ ...limits, requestsPerMinute: 2 });

  // Running jobs could still call models through the expired key.
  expect((await grid.corpgrid('keys', 'revoke', EMAIL, '--all')).stdout).toContain(`revoked ${made?.id}\n`);
  expect((await grid.client.keys()).filter(({ name, revokedAt }) => name === EMAIL && revokedAt === null)).toEqual([]);
});

it('the keys and tokens that an admin’s login creates end with that login, also through another key or a sign-in link', async () => {
  const certificate = await writeCompanyCertificate(await temporaryFolder('sso'));
  const provider = await startHostedProvider(OKTA, certificate);
  const settings = { CORPGRID_OIDC_ROLES: 'physics=admin', CORPGRID_OIDC_KEY_HOURS: '8', SSL_CERT_FILE: certificate.caFile };
  const grid = await startTestGrid({ environment: { ...provider.environment, ...settings } });
  const clientWith = (key?: string) => createGridClient({ url: grid.url, key });
  const { signIn } = clientWith();
  const secret = 'ab'.repeat(32);
  const { url, verifier } = await signIn.startOidc();
  const { code } = await signIn.approveCli(provider.approve(url), verifier, createHash('sha256').update(secret).digest('hex'));
  const { key } = await signIn.finishCli(secret, code);
  const { keyId, expiresAt = 0 } = await clientWith(key).whoami();
  const withLogin = expect.closeTo(expiresAt, -4) as unknown;
  const create = (by: string, ttlSeconds?: number) =>
    clientWith(by).createKey({ name: 'app', tenant: undefined, role: 'admin', ttlSeconds });
  async function sessionOf(by: string): Promise<string> {
    const link = await clientWith(by).createSignInLink();
    return (await signIn.redeemCode(link.path.split('=')[1] ?? '')).key;
  }

  const env = { CORPGRID_URL: grid.url, CORPGRID_KEY: key };
  const child = await runCorpgrid(['keys', 'create', 'child', '--role', 'admin'], env);
  expect(child.stderr).toMatch(/this key expires at .*\n.*web UI/);
  const made = [await create(key, 90 * 86_400), await create(child.stdout.trim()), await create(await sessionOf(key))];
  for (const each of made) expect(each).toMatchObject({ expiresAt: withLogin, issuedBy: keyId });
  const brief = await create(key, 60);
  expect(brief.expiresAt).toBe(brief.createdAt + 60_000);
  const token = await runCorpgrid(['tokens', 'create', '--json'], env);
  expect([JSON.parse(token.stdout), token.stderr]).toMatchObject([{ expiresAt: withLogin }, expect.stringContaining('this token expires')]);

  // The login's revocation also revokes this key of the same name.
  await clientWith(key).createKey({ name: (await clientWith(key).whoami()).name, tenant: undefined, role: 'viewer' });
  const revoked = await grid.corpgrid('keys', 'revoke', (await clientWith(key).whoami()).name, '--all');
  expect(revoked).toMatchObject({ code: 0, stdout: expect.stringContaining(keyId) as unknown });
  for (const ended of [child.stdout.trim(), ...made.map((each) => each.key)])
    await expect(clientWith(ended).whoami()).rejects.toMatchObject({ code: 'UNAUTHENTICATED' });

  // Other keys that expire create permanent keys.
  const browser = await signIn.startOidc();
  const session = await signIn.finishOidc(provider.approve(browser.url), browser.verifier);
  for (const by of [session.key, await sessionOf(grid.adminKey), (await create(grid.adminKey, 600)).key])
    expect(await create(by)).not.toHaveProperty('expiresAt');
});

it('the line for single sign-on contains no key, but a token that only downloads the CLI', async () => {
  const grid = await startTestGrid({});
  const source = await grid.client.cliSource();
  const lines = loginLines({ ...source, url: grid.url, code: 'cg_browser', sso: true });
  expect(lines.sh).toContain(`--code ${source.downloadToken} --sso`);
  expect(JSON.stringify(lines)).not.toContain('cg_browser');
  const statusOf = async (route: string, token = source.downloadToken): Promise<number> =>
    (await fetch(grid.url + route, { method: 'HEAD', headers: { authorization: `Bearer ${token}` } })).status;
  // A file that does not exist is refused only after the token was accepted.
  expect(await statusOf('/api/cli/files/none')).toBe(404);
  expect(await statusOf('/api/cli/files/none', `${source.downloadToken}0`)).toBe(401);
  for (const route of ['/api/cli', '/api/whoami', '/api/jobs']) expect(await statusOf(route)).toBe(401);
});

it('login --sso says what to do on a grid without a provider', async () => {
  const grid = await startTestGrid({});
  const env = { CORPGRID_CREDENTIALS: path.join(await temporaryFolder('sso'), 'credentials.json') };
  const { code, stderr } = await runCorpgrid(['login', grid.url, '--sso'], env);
  expect([code, stderr]).toEqual([2, expect.stringMatching(/has no identity provider\n.*keys create/)]);
});
