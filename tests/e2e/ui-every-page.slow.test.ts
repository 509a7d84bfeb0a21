import type { Page } from 'playwright-core';
import { beforeAll, expect, it } from 'vitest';

import { followJob } from '#sdk/client/follow-job.ts';
import { wordCount } from '#tests/integration/gateway/visitors.ts';
import { accessibilityViolations, sidewaysOverflow } from '#tests/support/browser.ts';
import { deployNotes } from '#tests/support/notes-deployment.ts';

import { PAGES } from '../../ui/src/app/pages.ts';
import { describeRealGridUi, pageLoaded } from './real-grid-ui.ts';

const MARKUP = '<img src=x class=injected>';

describeRealGridUi('every entry of the route table', (ui) => {
  /** The values of path parameters. With any other parameter, the page is checked for a thing that does not exist. */
  const params: Record<string, string> = {};
  const fill = (path: string): string => path.replaceAll(/:(\w+)/g, (_, name: string) => params[name] ?? 'unknown');

  beforeAll(async () => {
    await ui.grid.startAgent('ada');
    const submission = await wordCount(ui.grid.client, ['a b', 'c'], 1);
    const job = await ui.grid.client.submit({ ...submission, spec: { ...submission.spec, name: MARKUP } });
    await followJob(ui.grid.client, job.id);
    await ui.createKey({ name: MARKUP });
    await ui.grid.client.post('/api/tokens', { name: MARKUP, owner: MARKUP });
    await deployNotes(ui.grid, MARKUP);
    Object.assign(params, { job: job.id, device: ui.grid.agents[0]?.device, deployment: 'notes', kind: 'note' });
    params['entity'] = encodeURIComponent(MARKUP);
  });

  /** Opens each address, and each of its tabs, and calls `check` with a name for the view. */
  async function walk(page: Page, addresses: readonly string[], check: (view: string) => Promise<void>): Promise<void> {
    for (const address of new Set(addresses)) {
      await page.goto(ui.grid.url + address);
      await pageLoaded(page);
      await check(address);
      if (address.includes('?')) continue;
      for (const tab of (await page.getByRole('tab').all()).slice(1)) {
        await tab.click();
        await pageLoaded(page);
        await check(`${address}, ${await tab.innerText()}`);
      }
    }
  }

  it('leaves each page while its requests are under way, without a warning or a change of the next address', async () => {
    const page = await ui.open('/nowhere');
    let held = Promise.withResolvers<void>();
    await page.route('**/api/**', (route) => held.promise.then(() => route.continue()).catch(() => {}));
    const go = (address: string) =>
      page.evaluate(`history.pushState(null, '', '${address}'); dispatchEvent(new PopStateEvent('popstate'))`);
    async function leave(): Promise<void> {
      await go('/nowhere?create');
      await page.getByRole('heading', { name: 'No such page' }).waitFor();
      held.resolve();
      await page.evaluate(`fetch('/api/health').then(() => new Promise(requestAnimationFrame))`);
      expect(page.url()).toBe(`${ui.grid.url}/nowhere?create`);
    }
    for (const address of PAGES.flatMap(({ path, commands = [] }) => [fill(path), ...commands.map(({ href }) => href)])) {
      held = Promise.withResolvers();
      await go(address);
      await page.locator('main:not(:has-text("No such page"), :has-text("The page is loading"))').waitFor();
      await leave();
    }
    await go('/settings?tab=tenants&create');
    await page.getByLabel('Name', { exact: true }).fill('late');
    held = Promise.withResolvers();
    const saved = page.waitForResponse('**/api/tenants/late');
    await page.getByRole('button', { name: 'Create the tenant' }).click();
    await leave();
    await (await saved).finished();
    await leave();
  });

  it.each([
    ['dark', 1440],
    ['light', 1440],
    ['dark', 390],
    ['light', 390],
  ] as const)('passes axe, fits the window and shows names as text: %s, %i px', async (theme, width) => {
    const page = await ui.open('/', { theme, width });
    async function check(view: string): Promise<void> {
      expect.soft(await accessibilityViolations(page), view).toEqual([]);
      expect.soft(await sidewaysOverflow(page), view).toBe(0);
      expect.soft(await page.locator('.injected').count(), view).toBe(0);
    }
    await walk(
      page,
      PAGES.flatMap(({ path, commands = [] }) => [fill(path), ...commands.map(({ href }) => href)]),
      check,
    );

    await page.goto(`${ui.grid.url}/nowhere`);
    await pageLoaded(page);
    for (const key of ['Control+k', '?']) {
      await page.keyboard.press(key);
      await page.getByRole('dialog').waitFor();
      await check(key);
      await page.keyboard.press('Escape');
    }
  });

  it('takes a shortcut in the frame in which a dialog closes, and gives each shortcut its own keys', async () => {
    const page = await ui.open('/nowhere');
    await pageLoaded(page);
    await page.keyboard.press('Control+k');
    await page.getByRole('dialog').waitFor();
    await page.evaluate(`document.querySelector('dialog[open]').close();
      document.activeElement.dispatchEvent(new KeyboardEvent('keydown', { key: '?', bubbles: true }))`);
    const keys = await page.getByRole('dialog', { name: 'Keyboard' }).locator('dd').allTextContents();
    expect(keys).toContain('gj');
    expect(keys).toEqual([...new Set(keys)]);
  });

  it.each(['viewer', 'submitter', 'inference', 'auditor'])(
    'sends no request that the role %s may not send, and offers it no forbidden button',
    async (role) => {
      const page = await ui.open('/', { key: (await ui.createKey({ name: role, role })).key });
      const forbidden: string[] = [];
      page.on('response', (response) => void (response.status() === 403 && forbidden.push(response.url())));
      const adminButtons = /^(Drain|Revoke|Create a(?! secret| login line)|Add (a )?machine|Pull|Load$|Unload)/;
      const submitterButtons = /^(Submit|New job|Pause|Resume|Run again|Retry|Delete|Ask|Send|Create a secret)/;
      await walk(
        page,
        PAGES.map(({ path }) => fill(path)),
        async (view) => {
          for (const name of role === 'viewer'
            ? [adminButtons, submitterButtons]
            : role === 'submitter'
              ? [adminButtons]
              : [adminButtons, /^Create a(?! login line)/])
            expect.soft(await page.locator('main').getByRole('button', { name }).allInnerTexts(), view).toEqual([]);
        },
      );
      // A submitter may open entities, but this one is the admin's.
      expect([...new Set(forbidden)]).toEqual(role === 'submitter' ? [expect.stringContaining('/entities/note/')] : []);
    },
  );
});
