import { expect, it } from 'vitest';

import { connect } from '#sdk/index.ts';
import { accessibilityViolations, sidewaysOverflow } from '#tests/support/browser.ts';
import { startWebhook } from '#tests/support/notice-receivers.ts';

import { checkView } from './check-view.ts';
import { button, field } from './form-steps.ts';
import { describeRealGridUi } from './real-grid-ui.ts';

describeRealGridUi('notices', (ui) => {
  it('names the targets of a tenant and a job, and shows their deliveries and the secret', { timeout: 120_000 }, async () => {
    const grid = await connect({ url: ui.grid.url, key: ui.grid.adminKey });
    const { host } = await startWebhook((response, path) => response.writeHead(path === '/up' ? 200 : 503).end());
    const page = await ui.open('/settings?tab=tenants');
    const click = (name: string): Promise<void> => page.getByRole('button', { name, exact: true }).click();
    await click('Edit default');
    await page.getByLabel('Allowed hosts').fill(host);
    await page.getByLabel('Notify').fill(`http://${host}/down`);
    await page.getByLabel('Report only failures').uncheck();
    await click('Save');
    await page.getByRole('cell', { name: host }).waitFor();
    expect(await grid.tenants.list()).toMatchObject([{ notify: [{ to: host, on: 'end' }] }]);

    await page.goto(`${ui.grid.url}/jobs/new`);
    await page.getByRole('textbox', { name: 'Command', exact: true }).fill('true');
    await page.getByText('webhooks, mail').click();
    await page.getByLabel('Notify').fill(`http://${host}/up`);
    await click('Submit job');
    await page.waitForURL(/\/jobs\/[\da-f-]{36}/);
    await (await grid.jobs.get('true')).cancel();
    await page.getByRole('row', { name: /cancelled.*delivered/ }).waitFor();
    await page.getByRole('row', { name: /pending.*status 503/ }).waitFor();
    expect(await accessibilityViolations(page)).toEqual([]);

    const first = page.url();
    await click('Run again');
    await click('Submit job');
    await page.waitForURL(({ href, pathname }) => /^\/jobs\/[\da-f-]{36}/.test(pathname) && !first.includes(new URL(href).pathname));
    await (await grid.jobs.get(new URL(page.url()).pathname.slice('/jobs/'.length))).cancel();
    await page.getByRole('row', { name: /cancelled.*delivered/ }).waitFor();

    await page.goto(`${ui.grid.url}/settings?tab=notices`);
    await click('Show the signing secret');
    const shown = page.getByText(await grid.notices.secret());
    await shown.waitFor();
    await click('Replace the signing secret');
    await click('Replace the secret');
    await shown.waitFor({ state: 'detached' });
    await page.getByText(await grid.notices.secret()).waitFor();
    expect(await accessibilityViolations(page)).toEqual([]);
    await page.setViewportSize({ width: 390, height: 800 });
    expect(await sidewaysOverflow(page)).toBe(0);
  });

  it('keeps the target and the pool that another admin adds while a tenant’s form is open', async () => {
    const { client } = ui.grid;
    const { host } = await startWebhook((response) => response.end());
    for (const name of ['lab', 'office']) await client.createPool({ name });
    const notify = ['/kept', '/old'].map((path) => ({ to: `http://${host}${path}`, on: 'failure' as const }));
    const [kept] = (await client.setTenant('sales', { allowHosts: [host], pools: ['lab'], notify })).notify ?? [];
    const page = await ui.open('/settings?tab=tenants');
    await button(page, 'Edit sales').click();
    await page.getByLabel('Keep sending notices').last().uncheck();
    await page.reload();
    await button(page, 'Edit sales').click();
    const boxes = page.getByLabel('Keep sending notices');
    await expect.poll(() => Promise.all([boxes.first().isChecked(), boxes.last().isChecked()])).toEqual([true, false]);
    await field(page, 'Notify').fill(`http://${host}/mine`);
    await field(page, 'Pools').fill('');
    await checkView(page, 'tenant-targets');
    const change = { notify: { add: [`http://${host}/theirs`], remove: [] }, pools: { add: ['office'], remove: [] } };
    const theirs = (await client.setTenant('sales', change)).notify?.at(-1);
    await button(page, 'Save').click();
    await page.getByRole('dialog').waitFor({ state: 'hidden' });
    const saved = (await client.tenants()).find(({ name }) => name === 'sales');
    expect(saved).toMatchObject({ pools: ['office'], notify: [kept, theirs, { to: host, on: 'failure' }] });
  });

  it('cancels a pipeline without failing or starting its later steps', async () => {
    const grid = await connect({ url: ui.grid.url, key: ui.grid.adminKey });
    const step = { run: ['true'], workdir: false, resources: { cores: 512 } } as const;
    const first = await grid.run({ ...step, name: 'stage-1' });
    const second = await grid.run({ ...step, name: 'stage-2', needs: [first.id] });
    await grid.run({ ...step, name: 'stage-3', needs: [second.id], when: 'failed' });
    const page = await ui.open('/jobs?find=stage-');
    await page.getByLabel('Select all shown jobs').check();
    await page.getByRole('button', { name: 'Cancel 3 jobs' }).click();
    await page.getByRole('button', { name: 'Cancel the jobs' }).click();
    await page.getByRole('dialog').waitFor({ state: 'hidden' });
    const steps = (await grid.jobs.list()).filter(({ name }) => name.startsWith('stage-'));
    expect(steps.map(({ state }) => state)).toEqual(['cancelled', 'cancelled', 'cancelled']);
    const ends = steps.map(({ finishedAt }) => finishedAt ?? 0);
    expect(ends).toEqual(ends.toSorted((a, b) => a - b));
  });
});
