import path from 'node:path';

import type { Browser, Page } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';

import { ensureUiBuilt } from '#bin/launcher/build-ui.ts';
import type { AuditEvent } from '#contract/api/access.ts';
import { choosePort } from '#runtime/database/embedded/free-port.ts';
import { realHost } from '#runtime/host.ts';
import { pinnedFetch } from '#runtime/net/pinned.ts';
import { createGridClient } from '#sdk/client/grid-client.ts';
import { accessibilityViolations, findBrowser, startBrowser } from '#tests/support/browser.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { CLIENT, type OidcProvider, startOidcProvider } from '#tests/support/oidc-provider.ts';

describe.skipIf(findBrowser() === null)('sign-in to a grid with TLS, in Chromium', () => {
  let provider: OidcProvider;
  let grid: Grid;
  let browser: Browser;

  beforeAll(async () => {
    await ensureUiBuilt();
    provider = await startOidcProvider({ ann: ['physics'], bob: ['sales'] });
    const port = await choosePort(realHost(), null);
    const environment = {
      CORPGRID_TLS: 'auto',
      CORPGRID_OIDC_ISSUER: provider.issuer,
      CORPGRID_OIDC_CLIENT_ID: CLIENT.id,
      CORPGRID_OIDC_CLIENT_SECRET: CLIENT.secret,
      CORPGRID_OIDC_REDIRECT_URL: `https://127.0.0.1:${port}/sign-in`,
      CORPGRID_OIDC_ROLES: 'ops=admin,physics=viewer:physics',
    };
    grid = await startGrid({ ui: true, port, environment });
    await expect(grid.client.post('/api/sign-in/oidc/start')).rejects.toMatchObject({ code: 'UNREACHABLE' });
    provider.open(environment.CORPGRID_OIDC_REDIRECT_URL);
    browser = await startBrowser();
  });
  afterAll(async () => {
    await browser?.close();
    await grid?.end();
    provider?.close();
  });

  /** Opens a page in a new profile. The test fails if the page violates the content security policy or throws. */
  async function open(url: string): Promise<Page> {
    const context = await browser.newContext({ ignoreHTTPSErrors: true, viewport: { width: 1_000, height: 700 } });
    context.setDefaultTimeout(60_000);
    const page = await context.newPage();
    const complaints: string[] = [];
    page.on('pageerror', (error) => complaints.push(error.message));
    page.on('console', (message) => void (message.text().includes('Content Security Policy') && complaints.push(message.text())));
    onTestFinished(async () => {
      await context.close();
      expect(complaints).toEqual([]);
    });
    await page.goto(new URL(url, grid.url).href);
    return page;
  }
  async function signInAs(user: string, page: Page): Promise<void> {
    await page.getByRole('button', { name: 'Continue with 127.0.0.1' }).click();
    await page.getByRole('link', { name: user }).click();
  }
  async function sessionOf(page: Page) {
    await page.getByRole('button', { name: /^Signed in as/ }).waitFor();
    return createGridClient({ url: grid.url, key: await page.evaluate<string>('localStorage.getItem("corpgrid.key")') });
  }
  async function capture(page: Page, name: string): Promise<void> {
    const folder = process.env['CORPGRID_SCREENSHOTS'];
    if (folder !== undefined) await page.screenshot({ path: path.join(folder, `${name}.png`) });
  }

  it('gives the role of the user’s group, returns to the requested page, and ends the session at sign-out', async () => {
    const page = await open('/devices?status=idle');
    await page.getByRole('button', { name: 'Continue with' }).waitFor();
    expect(await accessibilityViolations(page)).toEqual([]);
    await capture(page, 'sign-in');
    await signInAs('ann', page);
    const session = await sessionOf(page);
    expect(page.url()).toBe(`${grid.url}/devices?status=idle`);
    expect(await session.whoami()).toMatchObject({ name: 'ann@example.com', role: 'viewer', tenant: 'physics' });
    expect(await session.get('/api/events')).toMatchObject([
      { action: 'POST /api/sign-in/oidc', actor: 'ann@example.com', details: { subject: 'ann' } },
    ]);
    await page.getByRole('button', { name: 'Signed in as ann@example.com' }).click();
    await page.getByRole('button', { name: 'Sign out' }).click();
    await expect.poll(() => session.whoami().catch(({ code }) => code)).toBe('UNAUTHENTICATED');
  });

  it('refuses a user without a role, and records it', async () => {
    const page = await open('/');
    await signInAs('cancel', page);
    await page.getByText('access_denied').waitFor();
    await signInAs('bob', page);
    await page.getByText('bob@example.com has no role in this grid').waitFor();
    await capture(page, 'refused');
    const [event] = (await grid.client.get('/api/events')) as AuditEvent[];
    expect(event).toMatchObject({ actor: 'bob@example.com', status: 403, keyId: null, tenant: null });
  });

  it('redeems the provider’s code once, and only for the browser that started the sign-in', async () => {
    const start = async () => (await grid.client.post('/api/sign-in/oidc/start')) as { url: string; verifier: string };
    const [own, other] = [await start(), await start()];
    const page = await open(own.url);
    const redirect = page.waitForRequest(/\/sign-in\?/);
    await page.getByRole('link', { name: 'ann' }).click();
    const query = new URL((await redirect).url()).search;
    await page.getByText('was not started in this tab').waitFor();
    const finish = ({ verifier }: typeof own) => grid.client.post('/api/sign-in/oidc', { query, verifier });
    await expect(finish(other)).rejects.toThrow('"state"');
    expect(await finish(own)).toMatchObject({ role: 'viewer' });
    await expect(finish(own)).rejects.toThrow('invalid_grant');
  });

  it('a sign-in link works once, and every page works under the content security policy', async () => {
    const link = (await grid.corpgrid('keys', 'link')).stdout.trim();
    const page = await open(link);
    expect(await (await sessionOf(page)).whoami()).toMatchObject({ role: 'admin' });
    expect(page.url()).not.toContain('code');
    for (const at of ['/jobs', '/devices', '/models', '/usage']) {
      const headers = (await page.goto(`${grid.url}${at}`))?.headers();
      expect(headers).toMatchObject({
        'x-frame-options': 'DENY',
        'content-security-policy': expect.stringContaining("default-src 'none'; script-src 'self' 'wasm-unsafe-eval';"),
      });
      await page.getByRole('heading', { level: 1 }).waitFor();
    }
    await (await open(link)).getByText('expired or was already used').waitFor();
    const { headers } = await pinnedFetch(`${grid.url}/healthz`);
    expect([headers.get('content-security-policy'), headers.get('strict-transport-security')]).toEqual([
      "default-src 'none'; frame-ancestors 'none'",
      null,
    ]);
  });

  it('signs an inference key in, and starts it at the playground', async () => {
    const { key } = (await grid.client.post('/api/keys', { name: 'chat', role: 'inference' })) as { key: string };
    await (await open(`/#key=${key}`)).getByRole('heading', { name: 'Playground' }).waitFor();
  });
});
