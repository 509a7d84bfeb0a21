import { createHash } from 'node:crypto';
import path from 'node:path';

import { expect, it } from 'vitest';

import { runningUrl } from '#runtime/database/embedded/running-url.ts';
import { connectSql } from '#runtime/database/sql-client.ts';
import { createGridClient } from '#sdk/client/grid-client.ts';
import { startTestGrid } from '#tests/faults/grid-under-test.ts';
import { writeCompanyCertificate } from '#tests/support/company-certificate.ts';
import { EMAIL, OKTA, startHostedProvider } from '#tests/support/hosted-providers.ts';
import { runCorpgrid } from '#tests/support/run-corpgrid.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

it('a provider with a certificate of the system’s authority approves a key for the holder of the secret, until it expires', async () => {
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
  await expect(signIn.finishCli(secret)).rejects.toMatchObject({ code: 'NOT_FOUND' });
  await approve();
  expect(await approve()).toEqual({ name: EMAIL, role: 'submitter', tenant: 'physics' });

  // The link, which others may see, does not give the key.
  await expect(signIn.finishCli(request)).rejects.toMatchObject({ code: 'NOT_FOUND' });
  for (const code of [secret, `cli:${request}`]) await expect(signIn.redeemCode(code)).rejects.toMatchObject({ code: 'UNAUTHENTICATED' });
  const { key } = await signIn.finishCli(secret);
  await expect(signIn.finishCli(secret)).rejects.toMatchObject({ code: 'NOT_FOUND' });
  const made = (await grid.client.keys()).find(({ cli }) => cli);
  expect(made).toMatchObject({ name: EMAIL, expiresAt: (made?.createdAt ?? 0) + 8 * 3_600_000 });

  const sql = await connectSql((await runningUrl(path.join(grid.folder, 'data'))) ?? '', 30_000);
  await sql.query('update api_keys set expires_at = 1 where cli');
  await sql.close();
  expect(await runCorpgrid(['whoami'], { CORPGRID_URL: grid.url, CORPGRID_KEY: key, CORPGRID_COMMAND: 'cg' })).toMatchObject({
    code: 2,
    stderr: expect.stringMatching(/the login expired at .*\n  fix: sign in again with `cg login --sso`/),
  });
});

it('login --sso says what to do on a grid without a provider', async () => {
  const grid = await startTestGrid({});
  const env = { CORPGRID_CREDENTIALS: path.join(await temporaryFolder('sso'), 'credentials.json') };
  const { code, stderr } = await runCorpgrid(['login', grid.url, '--sso'], env);
  expect([code, stderr]).toEqual([2, expect.stringMatching(/has no identity provider\n.*keys create/)]);
});
