import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';

import { expect, it, onTestFinished } from 'vitest';

import { makeDue } from '#tests/support/make-due.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { checkView } from './check-view.ts';
import { addFiles, unfold } from './job-steps.ts';
import { describeRealGridUi } from './real-grid-ui.ts';

describeRealGridUi('unattended work', (ui) => {
  it('a submitter schedules a run and gets an alert, and another when the key is revoked', async () => {
    const alerts: string[] = [];
    const receiver = createServer((request, response) => {
      text(request)
        .then((body) => alerts.push(body))
        .then(
          () => response.end(),
          () => response.destroy(),
        );
    });
    await once(receiver.listen(0, '127.0.0.1'), 'listening');
    onTestFinished(() => receiver.close().closeAllConnections());
    const host = `127.0.0.1:${(receiver.address() as AddressInfo).port}`;
    await ui.grid.startAgent('desk-01');
    const { id, key } = await ui.createKey({ name: 'ana', role: 'submitter', tenant: 'finance' });
    await ui.grid.client.setTenant('finance', { allowHosts: [host] });

    const page = await ui.open('/schedules', { key });
    await page.getByRole('button', { name: 'New schedule' }).click();
    await page.getByLabel('Name of the schedule').fill('nightly');
    await page.getByLabel('Cron expression').fill('0 2 29 2 *');
    await page.getByLabel('Time zone').fill('Europe/Berlin');
    await page.getByLabel('Runs to keep').fill('7');
    await addFiles(page, { 'totals.sh': 'echo "no rows" >&2; exit 3' });
    await page.getByRole('textbox', { name: 'Command' }).fill('sh totals.sh');
    await page.getByLabel('Name', { exact: true }).fill('totals');
    await unfold(page, 'Notices');
    await page.getByLabel('Notify').fill(`http://${host}/very-secret`);
    await checkView(page, 'schedule-form');
    await page.getByRole('button', { name: 'Save the schedule' }).click();
    await page.getByText('-02-29 02:00').waitFor();

    await makeDue(ui.grid, 'nightly');
    await waitUntil('the alert has arrived', () => alerts.length > 0);
    await page.getByRole('link', { name: /^failed/ }).waitFor();
    expect(await page.getByRole('main').innerText()).toContain(host);
    expect(await page.content()).not.toContain('very-secret');
    await page.getByRole('link', { name: /^failed/ }).click();
    await page.getByRole('link', { name: 'nightly' }).waitFor();
    expect(alerts).toEqual([expect.stringContaining(new URL(page.url()).pathname)]);
    await page.getByRole('link', { name: 'nightly' }).click();
    await page.getByRole('button', { name: 'Pause' }).click();
    await page.getByText(/It is paused.*Runs kept: 7/).waitFor();
    await page.getByRole('button', { name: 'Run now' }).click();
    await page
      .getByRole('row', { name: /failed/ })
      .nth(1)
      .waitFor();
    await waitUntil('the alert of that run has arrived', () => alerts.length > 1);
    await page.getByRole('button', { name: 'Resume' }).click();
    await page.getByText('Next run:').waitFor();
    await checkView(page, 'schedule');

    await page.goto(`${ui.grid.url}/overview`);
    await page.getByRole('link', { name: 'Job totals of the schedule nightly failed' }).first().waitFor();
    expect(alerts[0]).toMatch(/of the schedule .nightly/);
    await page.close();

    await ui.grid.client.post(`/api/keys/${id}/revoke`);
    await waitUntil('the last alert has arrived', () => alerts.length > 2);
    expect(alerts[2]).toContain('its key ana was revoked');
    const admin = await ui.open('/schedules');
    await admin.getByRole('row', { name: /nightly.*stopped.*failed/ }).waitFor();
    await checkView(admin, 'schedules');
    await admin.getByRole('button', { name: 'Delete nightly' }).click();
    await admin.getByRole('button', { name: 'Delete the schedule' }).click();
    await admin.getByText('No schedules yet').waitFor();
  });

  it('the palette finds a schedule, which the web UI and the CLI edit', async () => {
    const jobs = [{ id: randomUUID(), spec: { version: 1, name: 'totals', run: 'sh totals.sh', shards: { count: 1 } } }];
    await ui.grid.client.put('/api/schedules/leap', { cron: '0 2 29 2 *', timeZone: 'Europe/Berlin', keep: 7, jobs });
    const page = await ui.open('/jobs');
    await page.getByRole('heading', { name: 'Jobs', exact: true }).waitFor();
    await page.keyboard.press('Control+k');
    await page.getByRole('dialog').getByRole('combobox').fill('leap');
    await page.getByRole('option', { name: /^leap/ }).click();
    await page.getByRole('button', { name: 'Edit' }).click();
    await page.getByLabel('Cron expression').fill('at night');
    await page.getByRole('button', { name: 'Save the schedule' }).click();
    await page.getByRole('dialog').getByRole('alert').waitFor();
    await page.getByLabel('Cron expression').fill('30 4 29 2 *');
    await page.getByLabel('Runs to keep').fill('');
    await checkView(page, 'schedule-edit');
    await page.getByRole('button', { name: 'Save the schedule' }).click();
    await page.getByText(/-02-29 04:30.*Runs kept: all/).waitFor();
    await page.getByRole('cell', { name: /sh totals.sh/ }).waitFor();
    const changed = await ui.grid.corpgrid('schedules', 'set', 'leap', '--keep', '3', '--json');
    expect(JSON.parse(changed.stdout)).toMatchObject({ cron: '30 4 29 2 *', timeZone: 'Europe/Berlin', keep: 3 });
  });
});
