import { randomUUID } from 'node:crypto';
import { readFile } from 'node:fs/promises';

import type { Page } from 'playwright-core';
import { beforeAll, expect, it } from 'vitest';

import { JobSpec } from '#contract/jobs/job-spec.ts';
import { followJob } from '#sdk/client/follow-job.ts';
import { createGridClient } from '#sdk/client/grid-client.ts';
import { wordCount } from '#tests/integration/gateway/visitors.ts';
import { accessibilityViolations, sidewaysOverflow } from '#tests/support/browser.ts';

import { describeRealGridUi, pageLoaded } from './real-grid-ui.ts';

const NAME = '=1+1<img src=x class=injected>';
const link = (page: Page, name: string) => page.getByRole('main').getByRole('link', { name, exact: true });

async function exportCsv(page: Page): Promise<string[]> {
  const [download] = await Promise.all([page.waitForEvent('download'), page.getByRole('button', { name: 'Export CSV' }).click()]);
  return (await readFile(await download.path(), 'utf8')).trim().split('\r\n');
}

describeRealGridUi('usage and the audit log', (ui) => {
  let device = '';
  const keyOf = async (role: string, tenant: string): Promise<string> => (await ui.createKey({ name: role, role, tenant })).key;

  beforeAll(async () => {
    const { client, url } = ui.grid;
    ({ device } = await ui.grid.startAgent('desk'));
    const submitter = createGridClient({ url, key: (await ui.createKey({ name: NAME, tenant: 'physics' })).key });
    const { spec } = await wordCount(submitter, ['a b', 'c'], 1);
    await followJob(submitter, (await submitter.submit({ id: randomUUID(), spec: { ...spec, name: NAME } })).id);
    const nap = await client.submit({
      id: randomUUID(),
      spec: JobSpec.parse({ version: 1, name: 'nap', run: 'sleep 0.5', shards: { count: 1 } }),
    });
    await followJob(client, nap.id);
    await ui.grid.corpgrid('delete', nap.id);
    await submitter.post(`/api/devices/${device}/drain`, {}).catch(() => {});
  });

  it('an admin sets a price, sees what last week was worth, and exports it without formulas', async () => {
    const page = await ui.open('/usage');
    await link(page, '7 days').click();
    await page.getByRole('img', { name: /^Core-hours per day/ }).waitFor();
    await page.getByRole('button', { name: 'Set prices' }).click();
    await page.getByLabel('Currency').fill('eu');
    await page.getByLabel('Per core-hour').fill('36000.5');
    await page.getByRole('button', { name: 'Save' }).click();
    await page.getByRole('alert').getByText('three capital letters').waitFor();
    await page.getByLabel('Currency').fill('eur');
    await page.getByRole('button', { name: 'Save' }).click();
    await page.getByRole('row', { name: /^default .* 1 €\d+\.\d\d$/ }).waitFor();

    await link(page, 'physics').click();
    await link(page, NAME).waitFor();
    expect(await exportCsv(page)).toEqual([
      expect.stringMatching(/^first_day,last_day,key,tenant,shards,core_hours,.*,worth,currency$/),
      expect.stringMatching(/^[\d-]{10},[\d-]{10},'=1\+1<img src=x class=injected>,physics,2,.*,EUR$/),
    ]);
    await page.getByLabel('Last day').fill('2020-01-31');
    await page.getByLabel('First day').fill('2020-01-01');
    await page.getByRole('heading', { name: /^No usage, 1.*31 Jan 2020$/ }).waitFor();
  });

  it.each([
    ['viewer', 'physics', 0],
    ['submitter', 'physics', 0],
    ['auditor', 'finance', 1],
  ])('the role %s of %s sees the usage and history that it may, and no price form', async (role, tenant, others) => {
    const page = await ui.open('/usage?prices', { key: await keyOf(role, tenant) });
    await link(page, 'physics').waitFor();
    expect(await link(page, 'default').count()).toBe(others);
    expect(
      await page
        .getByText(/prices$/)
        .filter({ visible: true })
        .and(page.locator('button, h2'))
        .count(),
    ).toBe(0);
    await link(page, 'Device').click();
    await link(page, 'desk').click();
    const history = page.getByRole('region', { name: 'What ran here' });
    await history.getByRole('rowheader', { name: NAME }).waitFor();
    expect(await history.getByText('deleted job').count()).toBe(others);
  });

  it('the page of a device shows what ran there, also after a job was deleted', async () => {
    const page = await ui.open(`/devices/${device}`);
    const history = page.getByRole('region', { name: 'What ran here' });
    await history.getByText('deleted job').waitFor();
    await history.getByRole('link', { name: NAME }).click();
    await page.waitForURL('**/jobs/*');
  });

  it('the audit log has one row in words for each act, and finds them by name', async () => {
    const page = await ui.open('/events', { key: await keyOf('auditor', 'finance') });
    const acts = async () =>
      (await page.locator('tbody td:nth-child(2)').allInnerTexts()).map((text) => text.replaceAll(/\s+/g, ' ').trim());
    await link(page, NAME).first().click();
    await expect.poll(acts).toEqual([`${NAME} tried to drain the device desk not allowed (403)`, `${NAME} submitted the job ${NAME}`]);
    await page.getByLabel('Every request').check();
    await page.getByText('uploaded a batch of files').first().waitFor();
    await link(page, 'Clear the filters').click();
    await page.getByLabel('Find a person, job or device').fill('desk');
    await page.getByText('joined the grid as the device').waitFor();
    await page.getByLabel('Failed only').check();
    await expect.poll(acts).toHaveLength(1);
    expect((await exportCsv(page))[1]).toMatch(/,POST \/api\/devices\/:id\/drain,.*,'=1\+1.* tried to drain the device desk$/);
  });

  it.each([
    ['dark', 1440],
    ['light', 1440],
    ['dark', 390],
    ['light', 390],
  ] as const)('pass axe, fit the window and show names as text: %s, %i px', async (theme, width) => {
    const page = await ui.open('/usage', { theme, width });
    for (const address of ['/usage?by=key', `/usage?by=day&device=${device}`, '/usage?prices', '/events']) {
      await page.goto(ui.grid.url + address);
      await pageLoaded(page);
      expect.soft(await accessibilityViolations(page), address).toEqual([]);
      expect.soft([await sidewaysOverflow(page), await page.locator('.injected').count()], address).toEqual([0, 0]);
    }
  });
});
