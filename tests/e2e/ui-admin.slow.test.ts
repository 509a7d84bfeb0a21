import { readFile } from 'node:fs/promises';
import path from 'node:path';

import { parse } from 'csv-parse/sync';
import type { Page } from 'playwright-core';
import { expect, it } from 'vitest';

import { runningUrl } from '#runtime/database/embedded/running-url.ts';
import { connectSql } from '#runtime/database/sql-client.ts';
import { createGridClient } from '#sdk/client/grid-client.ts';
import { wordCount } from '#tests/integration/gateway/visitors.ts';
import { accessibilityViolations } from '#tests/support/browser.ts';

import { describeRealGridUi, pageLoaded } from './real-grid-ui.ts';

const click = (page: Page, name: string): Promise<void> => page.getByRole('button', { name, exact: true }).click();
const row = (page: Page, name: RegExp) => page.getByRole('row', { name });

async function exportCsv(page: Page): Promise<Record<string, string>[]> {
  const [download] = await Promise.all([page.waitForEvent('download'), click(page, 'Export CSV')]);
  return parse<Record<string, string>>(await readFile(await download.path()), { columns: true, bom: true });
}

describeRealGridUi('the shell and the administration pages', (ui) => {
  it('creates a key that works, limits it and revokes it', async () => {
    const page = await ui.open('/settings');
    await click(page, 'Create a key');
    const dialog = page.getByRole('dialog', { name: 'Create a key' });
    await dialog.getByLabel('Name').fill('chat-app');
    await dialog.getByLabel('Role').selectOption('inference');
    await dialog.getByLabel('Tenant').fill('Physics!');
    await dialog.getByLabel('Expires after').fill('30');
    await dialog.getByLabel('Models').fill('qwen*, tiny');
    await click(page, 'Create the key');

    await dialog.getByRole('alert').getByText('lower-case letters').waitFor();
    expect(await dialog.getByLabel('Name').inputValue()).toBe('chat-app');
    expect(await page.locator('input:focus').getAttribute('name')).toBe('tenant');
    await dialog.getByLabel('Tenant').fill('physics');
    await click(page, 'Create the key');
    const key = await dialog.getByRole('group', { name: 'The new key' }).locator('code').innerText();
    expect(await accessibilityViolations(page)).toEqual([]);
    const client = createGridClient({ url: ui.grid.url, key });
    const identity = (await client.get('/api/whoami')) as { keyId: string };
    expect(identity).toMatchObject({ name: 'chat-app', role: 'inference', tenant: 'physics', models: ['qwen*', 'tiny'] });
    const keys = (await ui.grid.client.get('/api/keys')) as { id: string; createdAt: number; expiresAt: number }[];
    expect(keys.filter(({ id }) => id === identity.keyId).map((made) => made.expiresAt - made.createdAt)).toEqual([30 * 86_400_000]);
    await click(page, 'Done');
    await dialog.waitFor({ state: 'detached' });
    expect(await page.content()).not.toContain(key);

    await click(page, 'Limits of chat-app');
    await page.getByLabel('Requests per minute').fill('60');
    await click(page, 'Save');
    await page.getByRole('dialog').waitFor({ state: 'hidden' });
    expect(await ui.grid.client.get(`/api/keys/${identity.keyId}/limits`)).toEqual({
      requestsPerMinute: 60,
      tokensPerMinute: null,
      monthlyTokens: null,
    });

    await click(page, 'Revoke chat-app');
    await click(page, 'Revoke the key');
    await row(page, /chat-app/).waitFor({ state: 'detached' });
    await expect(client.whoami()).rejects.toMatchObject({ code: 'UNAUTHENTICATED' });
  });

  it('creates a token with which a machine joins, and revokes it', async () => {
    const page = await ui.open('/settings?tab=tokens&create');
    await page.getByLabel('Name').fill('lab');
    await page.getByLabel('Machines', { exact: true }).fill('3');
    await click(page, 'Create the token');
    const token = await page.getByRole('group', { name: 'The new token' }).locator('code').innerText();
    await click(page, 'Done');
    await ui.grid.startAgent('grace', { more: ['--token', token] });
    await row(page, /^lab \w+ 2 /).waitFor();
    await click(page, 'Revoke lab');
    await click(page, 'Revoke the token');
    await row(page, /^lab /).waitFor({ state: 'detached' });
  });

  it('sets a tenant’s quotas, and does not overwrite a tenant by creating it again', async () => {
    const page = await ui.open('/settings?tab=tenants&create');
    await page.getByLabel('Name').fill('default');
    await page.getByLabel('Max GPUs').fill('4');
    await click(page, 'Create the tenant');
    await page.getByText('The tenant default exists already.').waitFor();
    await page.getByLabel('Name').fill('chemistry');
    await click(page, 'Create the tenant');
    await click(page, 'Edit chemistry');
    await page.getByLabel('Weight').fill('2.5');
    await click(page, 'Save');
    await row(page, /chemistry any none 2.5 no limit 4/).waitFor();
    expect(await ui.grid.client.get('/api/tenants')).toContainEqual({ name: 'default', weight: 1, maxRunning: null, maxGpus: null });
  });

  it('shows an actor’s crash and restart without a reload', async () => {
    const page = await ui.open('/actors');
    await row(page, /^retention deletes expired/).waitFor();
    expect(await page.getByRole('region', { name: 'Supervision tree' }).locator('td.purpose', { hasText: '–' }).count()).toBe(0);
    await page.getByRole('link', { name: 'tenant', exact: true }).click();
    await row(page, /^\/tenants \w+ .* 0 –$/).waitFor();

    // A missing table is an unexpected error, which crashes the actor that reads it.
    const sql = await connectSql((await runningUrl(path.join(ui.grid.folder, 'data'))) ?? '', 30_000);
    await sql.query('alter table enrolment_tokens rename to hidden_tokens');
    const failure = await ui.grid.client.get('/api/tokens').catch((error: unknown) => error);
    await sql.query('alter table hidden_tokens rename to enrolment_tokens');
    await sql.close();
    expect(failure).toBeInstanceOf(Error);

    await page
      .getByRole('region', { name: 'Recent crashes' })
      .getByRole('row', { name: /\/tenants .* listTokens restart .*enrolment_tokens/ })
      .waitFor();
    await row(page, /^tenant API keys .* 1 (idle|busy) .* 1 .*enrolment_tokens/).waitFor();
    expect(await accessibilityViolations(page)).toEqual([]);
    await page.getByRole('link', { name: '/tenants' }).last().click();
    await page.getByRole('dialog', { name: '/tenants' }).getByRole('listitem').getByText('authenticate').first().waitFor();
    expect(await accessibilityViolations(page)).toEqual([]);
  });

  it('keeps markup and formulas as text in pages and in CSV files', async () => {
    const names = ['=HYPERLINK("#x","a,b")', '<img src=x class=injected>'];
    for (const name of names) {
      const { key } = await ui.createKey({ name, tenant: 'odd' });
      await createGridClient({ url: ui.grid.url, key })
        .post('/api/keys', {})
        .catch(() => {});
    }
    const escaped = [names[1], `'${names[0]}`];
    const page = await ui.open('/settings?find=odd');
    for (const name of names) await page.getByRole('rowheader', { name }).waitFor();
    expect((await exportCsv(page)).map(({ name }) => name)).toEqual(escaped);

    await page.goto(`${ui.grid.url}/events?tenant=odd&failed`);
    for (const name of names) await page.getByRole('link', { name }).waitFor();
    expect(await page.locator('.injected').count()).toBe(0);
    expect((await exportCsv(page)).map(({ actor, status }) => [actor, status])).toEqual(escaped.map((name) => [name, '403']));
  });

  it('filters and pages the events, and exports more than one page', async () => {
    for (let weight = 1; weight <= 105; weight++) await ui.grid.client.put('/api/tenants/paged', { weight });
    const page = await ui.open('/events');
    await page.getByLabel('Find a person, job or device').fill('changed tenant');
    await page.getByRole('link', { name: 'paged' }).first().click();
    await page.waitForURL('**/events?find=changed+tenant&target=paged');
    await page.getByRole('link', { name: 'Older events' }).click();
    await expect.poll(() => page.locator('tbody tr').count()).toBe(5);
    expect(await exportCsv(page)).toHaveLength(105);
    await page.getByLabel('Failed only').check();
    await page.getByText('No event matches.').waitFor();
  });

  it.each([
    [
      'admin',
      true,
      ['API keys', 'Enrolment tokens', 'Tenants', 'Storage', 'Pools', 'Pool limits', 'Resources', 'Secrets', 'Notices', 'Account'],
    ],
    ['submitter', false, ['Storage', 'Resources', 'Secrets', 'Notices', 'Account']],
    ['viewer', false, ['Storage', 'Resources', 'Notices', 'Account']],
  ])('shows the role %s only what it may use', async (role, isAdmin, tabs) => {
    const page = await ui.open('/settings?tab=keys&create', { key: (await ui.createKey({ name: role, role, tenant: role })).key });
    await pageLoaded(page);
    expect(await page.getByRole('dialog').count()).toBe(Number(isAdmin));
    await page.keyboard.press('Escape');
    expect(await page.getByRole('tablist', { name: 'Settings' }).getByRole('tab').allInnerTexts()).toEqual(tabs);
    await click(page, `Signed in as ${role}`);
    expect(await page.getByRole('region', { name: 'Diagnostics' }).getByRole('link').allInnerTexts()).toEqual([
      'Environments',
      'Erasures',
      'Trust',
      ...(isAdmin ? ['Actors'] : []),
    ]);
    await click(page, 'Search');
    await page.getByRole('option', { name: 'Audit log' }).waitFor();
    expect(await page.getByRole('option', { name: 'Create an API key' }).count()).toBe(Number(isAdmin));

    await page.goto(`${ui.grid.url}/actors`);
    await page.getByText(isAdmin ? 'Supervision tree' : `The role ${role} may not use this page.`).waitFor();
    await page.goto(`${ui.grid.url}/events`);
    await pageLoaded(page);
    expect(new Set((await exportCsv(page)).map(({ tenant }) => tenant)).size > 1).toBe(isAdmin);
  });

  it('reaches jobs, devices, actions and rows with the keyboard', async () => {
    const { device } = await ui.grid.startAgent('hopper');
    const job = await ui.grid.client.submit(await wordCount(ui.grid.client, ['a'], 1));
    const page = await ui.open('/events');
    await pageLoaded(page);
    async function pick(search: string, label: string, ...keys: string[]): Promise<void> {
      await page.keyboard.press('Control+k');
      await page.keyboard.type(search);
      await page.getByRole('option', { name: label }).waitFor();
      for (const key of [...keys, 'Enter']) await page.keyboard.press(key);
    }
    await pick('hopp', 'hopper');
    await page.waitForURL(`**/devices/${device}`);
    await pick(job.id.slice(0, 8), 'words');
    await page.waitForURL(`**/jobs/${job.id}`);
    await pick('create a', 'Create a tenant', 'ArrowDown');
    await page.getByRole('dialog', { name: 'Create a token' }).waitFor();
    await page.keyboard.press('Escape');
    await page.waitForURL('**/settings?tab=tokens');
    await page.getByRole('tab', { selected: true }).press('ArrowRight');
    await page.waitForURL('**/settings?tab=tenants');

    await Promise.all(['g', 'a'].map((key) => page.keyboard.press(key)));
    await page.getByText('Supervision tree').waitFor();
    const kinds = page.getByRole('region', { name: 'Supervision tree' }).getByRole('link');
    await kinds.first().focus();
    for (const key of ['j', 'j', 'k', 'Enter']) await page.keyboard.press(key);
    await page.waitForURL(`**/actors?kind=${await kinds.nth(1).innerText()}`);
  });

  it('follows the system’s theme, and has a menu on a phone', async () => {
    const page = await ui.open('/settings?tab=account', { width: 390 });
    await page.getByLabel('Theme', { exact: true }).selectOption('Follow the system');
    for (const colorScheme of ['dark', 'light'] as const) {
      await page.emulateMedia({ colorScheme });
      await page.locator(`html[data-theme=${colorScheme}]`).waitFor();
    }
    await click(page, 'Menu');
    expect(await accessibilityViolations(page)).toEqual([]);
    await page.getByRole('link', { name: 'Audit log' }).click();
    await page.getByRole('heading', { name: 'Audit log' }).waitFor();
    expect(await page.getByRole('navigation', { name: 'Pages' }).count()).toBe(0);
  });

  it('reports a lost connection, keeps what was typed, and recovers without a reload', async () => {
    const page = await ui.open('/settings?tab=keys&create');
    await page.getByLabel('Name').fill('after-the-outage');
    await ui.grid.coordinator.stop();
    await page.getByText('The connection to the grid is lost.').waitFor();
    await click(page, 'Create the key');
    await page.getByRole('alert').getByText('Check that the coordinator is running').waitFor();

    await ui.grid.restartCoordinator();
    await page.getByText('The connection to the grid is lost.').waitFor({ state: 'detached' });
    await click(page, 'Create the key');
    await click(page, 'Done');
    await row(page, /after-the-outage/).waitFor();
  });
});
