import path from 'node:path';

import type { Browser, Page } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';

import { ensureUiBuilt } from '#bin/launcher/build-ui.ts';
import { choosePort } from '#runtime/database/embedded/free-port.ts';
import { realHost } from '#runtime/host.ts';
import { accessibilityViolations, findBrowser, sidewaysOverflow, startBrowser } from '#tests/support/browser.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { type Keycloak, KEYCLOAK_CLIENT, PASSWORD, startKeycloak } from '#tests/support/keycloak.ts';
import { createMachine, type Running } from '#tests/support/test-machine.ts';

const CORPGRID = '~/.local/bin/corpgrid';

describe.skipIf(findBrowser() === null)('sign-in through a real Keycloak', () => {
  let keycloak: Keycloak;
  let grid: Grid;
  let browser: Browser;
  const machine = createMachine();

  beforeAll(async () => {
    await ensureUiBuilt();
    const port = await choosePort(realHost(), null);
    const redirectUrl = `https://127.0.0.1:${port}/sign-in`;
    keycloak = await startKeycloak(redirectUrl, { ann: ['physics'], bob: ['sales'], root: ['ops'] });
    const environment = {
      CORPGRID_TLS: 'auto',
      CORPGRID_OIDC_ISSUER: keycloak.issuer,
      CORPGRID_OIDC_CLIENT_ID: KEYCLOAK_CLIENT.id,
      CORPGRID_OIDC_CLIENT_SECRET: KEYCLOAK_CLIENT.secret,
      CORPGRID_OIDC_REDIRECT_URL: redirectUrl,
      CORPGRID_OIDC_ROLES: 'ops=admin,physics=submitter:physics',
    };
    grid = await startGrid({ ui: true, port, environment });
    browser = await startBrowser();
  });
  afterAll(async () => {
    await Promise.all([browser?.close(), machine.end(), keycloak?.end()]);
    await grid?.end();
  });

  /** Opens a page in a new profile. */
  async function open(url: string): Promise<Page> {
    const permissions = ['clipboard-read', 'clipboard-write'];
    const context = await browser.newContext({ ignoreHTTPSErrors: true, viewport: { width: 1_200, height: 860 }, permissions });
    context.setDefaultTimeout(120_000);
    const page = await context.newPage();
    const errors: string[] = [];
    page.on('pageerror', (error) => errors.push(error.message));
    onTestFinished(async () => {
      await context.close();
      expect(errors).toEqual([]);
    });
    await page.goto(new URL(url, grid.url).href);
    return page;
  }
  const proceed = (page: Page): Promise<void> => page.getByRole('button', { name: 'Continue with 127.0.0.1' }).click();
  async function signInAs(user: string, page: Page): Promise<void> {
    await proceed(page);
    await page.locator('#username').fill(user);
    await page.locator('#password').fill(PASSWORD);
    await page.locator('#kc-login').click();
  }
  async function check(page: Page, name: string): Promise<void> {
    const folder = process.env['CORPGRID_SCREENSHOTS'];
    if (folder !== undefined) await page.screenshot({ path: path.join(folder, `${name}.png`) });
    expect([await accessibilityViolations(page), await sidewaysOverflow(page)], name).toEqual([[], 0]);
  }
  async function copiedLine(page: Page): Promise<string> {
    await page.getByRole('button', { name: /^Copy the command/ }).click();
    return page.evaluate<string>('navigator.clipboard.readText()');
  }
  /** The machine has no display, like a session over SSH. */
  async function linkOf(login: Running): Promise<string> {
    await expect.poll(() => login.output(), { timeout: 300_000 }).toMatch(/Code from the browser|corpgrid: /);
    const [link = ''] = /https:\S+#request=\w+/.exec(login.output()) ?? [];
    expect(link, login.output()).not.toBe('');
    return link;
  }
  const codeOn = (page: Page): Promise<string> => page.getByText(/^\w{4}-\w{4}-\w{4}$/).innerText();

  it('signs a user in to the web UI, whose Account page gives a line that installs the CLI and signs it in', async () => {
    const page = await open('/settings?tab=account');
    await signInAs('ann', page);
    await page.getByText('signs you in through the identity provider').waitFor();
    await check(page, 'account');
    const line = await copiedLine(page);
    expect(line).toMatch(/ --code cgd_\w+ --sso$/);
    const login = machine.start(line, true);
    await page.goto(await linkOf(login));
    await page.getByText('You then get a code').waitFor();
    await check(page, 'cli-confirm');
    // Keycloak remembers the user.
    await proceed(page);
    await page.getByText('You are signed in as ann@example.com').waitFor();
    await check(page, 'cli-done');
    login.type(await codeOn(page));
    expect(await login.ended).toMatchObject({ code: 0, output: expect.stringContaining(`renew it with \`${CORPGRID} login --sso\``) });

    const identity = JSON.parse((await machine.run(`${CORPGRID} whoami --json`)).output) as { keyId: string };
    expect(identity).toMatchObject({
      name: 'ann@example.com',
      role: 'submitter',
      tenant: 'physics',
      cli: true,
      expiresAt: expect.any(Number),
    });
    expect((await grid.corpgrid('keys', 'list')).stdout).toMatch(new RegExp(`${identity.keyId} +ann@example.com .* cli\\n`));
    expect(await grid.client.events({ action: '/cli' })).toMatchObject([
      { action: 'POST /api/sign-in/cli', actor: 'ann@example.com', target: identity.keyId, tenant: 'physics', status: 201 },
      { action: 'POST /api/sign-in/oidc/cli', actor: 'ann@example.com', details: { subject: 'ann' }, status: 200 },
    ]);
    expect((await machine.run(`${CORPGRID} logout`)).output).toContain('no longer valid');
    expect((await grid.client.keys()).find(({ id }) => id === identity.keyId)?.revokedAt).toEqual(expect.any(Number));
  });

  it('refuses a user without a role, and keeps waiting for one who has a role', async () => {
    const login = machine.start(`${CORPGRID} login ${grid.url} --pin ${grid.pin} --sso`, true);
    const link = await linkOf(login);
    const page = await open(link);
    await signInAs('bob', page);
    await page.getByText('the claim “groups” has sales').waitFor();
    await page.setViewportSize({ width: 390, height: 860 });
    await check(page, 'cli-refused');
    await (await open(link.slice(0, -5))).getByText('This link is incomplete').waitFor();
    const approved = await open(link);
    await signInAs('ann', approved);
    const code = await codeOn(approved);
    login.type('AAAA-AAAA-AAAA');
    login.type(code);
    expect(await login.ended).toMatchObject({ code: 0, output: expect.stringMatching(/not the code.*as ann@example.com/s) });
  });

  it('lets an admin revoke a leaver’s keys, which the leaver cannot renew, and create a key with its line', async () => {
    const page = await open('/settings?tab=keys');
    await signInAs('root', page);
    const row = page.getByRole('row').filter({ hasText: 'CLI sign-in' });
    await row.waitFor();
    await check(page, 'keys');
    await row.getByRole('button', { name: 'Revoke ann@example.com' }).click();
    await page.getByRole('button', { name: 'Revoke the key' }).click();
    await row.waitFor({ state: 'detached' });
    expect(await machine.run(`${CORPGRID} jobs`)).toMatchObject({ code: 2, output: expect.stringContaining('revoked') });
    expect((await grid.corpgrid('keys', 'revoke', 'ann@example.com', '--all')).stdout).toMatch(/^revoked \w+\n$/);

    await keycloak.disable('ann');
    const login = machine.start(`${CORPGRID} login --sso`, true);
    const leaver = await open(await linkOf(login));
    await signInAs('ann', leaver);
    await leaver.getByText('Account is disabled').waitFor();
    await login.stop();

    await page.getByRole('button', { name: 'Create a key' }).click();
    await page.getByLabel('Name', { exact: true }).fill('guest');
    await page.getByRole('button', { name: 'Create the key' }).click();
    await page.getByText('Send this line').waitFor();
    await check(page, 'new-key');
    expect(await machine.run(await copiedLine(page))).toMatchObject({ code: 0, output: expect.stringContaining('as guest') });
  });
});
