import type { Page } from 'playwright-core';
import { expect, it } from 'vitest';

import { accessibilityViolations } from '#tests/support/browser.ts';

import { checkView } from './check-view.ts';
import { describeRealGridUi } from './real-grid-ui.ts';

const click = (page: Page, name: string): Promise<void> => page.getByRole('button', { name, exact: true }).click();

describeRealGridUi('device pools', (ui) => {
  it('creates a pool, binds a tenant, edits a device, and deletes the pool', { timeout: 120_000 }, async () => {
    const { client } = ui.grid;
    const { device } = await ui.grid.startAgent('desk');
    const page = await ui.open('/settings?tab=pools&create');
    const dialog = page.getByRole('dialog');
    await dialog.getByRole('textbox', { name: 'Name' }).fill('finance');
    await dialog.getByLabel('Admitted tenants').fill('default, audit');
    await click(page, 'Create the pool');
    await dialog.getByText('no tenant audit').waitFor();
    await client.put('/api/tenants/audit', {});
    await click(page, 'Create the pool');
    await page.getByRole('row', { name: /finance audit, default/ }).waitFor();

    await page.getByRole('tab', { name: 'Tenants' }).click();
    await click(page, 'Edit default');
    await dialog.getByLabel('Pools').fill('finance');
    await click(page, 'Save');
    await page.getByRole('row', { name: /default finance/ }).waitFor();

    await page.goto(`${ui.grid.url}/devices/${device}`);
    await click(page, 'Edit');
    await dialog.getByLabel('Name').fill('ledger');
    await dialog.getByLabel('Pools').fill('fnance');
    await dialog.getByLabel('Trust this device').check();
    await click(page, 'Save');
    await dialog.getByRole('alert').getByText('no pool fnance').waitFor();
    await dialog.getByLabel('Pools').fill('finance');
    await click(page, 'Save');
    await page.getByRole('heading', { name: 'ledger', exact: true }).waitFor();
    expect(await client.device(device)).toMatchObject({ name: 'ledger', pools: ['finance'], trusted: true });

    await page.goto(`${ui.grid.url}/devices?find=finance`);
    await page.getByRole('row', { name: /ledger.* finance yes/ }).waitFor();
    await page.goto(`${ui.grid.url}/settings?tab=pools`);
    await page.getByRole('row', { name: /1 of 1/ }).waitFor();
    await click(page, 'Edit finance');
    await dialog.getByLabel('Let its devices serve data').check();
    await click(page, 'Save');
    await page.getByRole('cell', { name: 'on', exact: true }).waitFor();
    expect(await client.pools()).toMatchObject([{ name: 'finance', peers: true }]);
    expect(await accessibilityViolations(page)).toEqual([]);
    await click(page, 'Delete finance');
    await click(page, 'Delete the pool');
    await page.getByText('There is no pool.').waitFor();
    expect((await client.tenants()).find(({ name }) => name === 'default')?.pools).toEqual(['finance']);

    await page.goto(`${ui.grid.url}/settings?tab=pools&create`);
    await dialog.getByRole('textbox', { name: 'Name' }).fill('finance');
    await dialog.getByRole('checkbox', { name: 'Restore' }).check();
    await click(page, 'Create the pool');
    await page.getByRole('row', { name: /finance.*1 of 1/ }).waitFor();
  });

  it('sets a tenant’s storage quota, shows its largest job, and discards its uploads', { timeout: 120_000 }, async () => {
    const { client } = ui.grid;
    await client.post('/api/objects', { sha256: 'a'.repeat(64), size: 2 ** 30 });
    await ui.grid.corpgrid('run', '--no-workdir', '--no-wait', '--', 'true');
    const page = await ui.open('/settings?tab=tenants');
    await click(page, 'Edit default');
    await page.getByLabel('Storage quota in GiB').fill('0.5');
    await click(page, 'Save');
    await page.getByRole('row', { name: /default.*512 MiB/ }).waitFor();
    await page.getByRole('tab', { name: 'Storage' }).click();
    await page.getByRole('row', { name: /default.\(full\) 1 GiB 512 MiB/ }).waitFor();
    await page.getByRole('row', { name: /^true first admin default not yet/ }).waitFor();
    expect(await accessibilityViolations(page)).toEqual([]);
    await click(page, 'Discard the uploads of default');
    await click(page, 'Discard');
    await page.getByRole('rowheader', { name: 'default', exact: true }).waitFor();
    expect(await client.tenantStorage('default')).toMatchObject([{ quotaBytes: 2 ** 29, kinds: { uploads: 0 } }]);
  });

  it('deletes old jobs after a preview, in the web UI and the CLI, and sets a retention period', { timeout: 120_000 }, async () => {
    const { client } = ui.grid;
    const corpgrid = (...args: string[]) => ui.grid.corpgrid(...args);
    async function endedJob(): Promise<string> {
      const id = crypto.randomUUID();
      await client.post('/api/jobs', {
        id,
        spec: { version: 1, name: 'old', run: ['true'], shards: { count: 1 }, constraints: { os: ['win32'] } },
      });
      await client.control(id, 'cancel');
      await expect.poll(async () => (await client.previewOldJobs({ olderThanSeconds: 2 })).jobs, { timeout: 30_000 }).toBe(1);
      return id;
    }
    await endedJob();
    const page = await ui.open('/settings?tab=storage');
    await click(page, 'Preview');
    await page.getByText('No job that can be deleted is that old.').waitFor();
    await page.getByLabel('Ended more than').fill('0.00002');
    await page.getByLabel('Whose jobs').selectOption('All jobs of default');
    await click(page, 'Preview');
    await page.getByRole('dialog', { name: 'Delete 1 job?' }).getByText('All jobs of default that ended before').waitFor();
    await page.getByRole('dialog').getByText('old by first admin in default').waitFor();
    await checkView(page, 'old-jobs');
    await click(page, 'Delete');
    await page.getByRole('status').getByText('Deleted 1 job.').waitFor();
    expect(await accessibilityViolations(page)).toEqual([]);

    const id = await endedJob();
    const old = ['delete', '--older-than', '1s'];
    expect(await corpgrid(...old)).toMatchObject({ code: 2, stderr: expect.stringContaining('add --yes') });
    expect((await corpgrid(...old, '--dry-run')).stdout).toContain('would delete 1 job of yours');
    expect(JSON.parse((await corpgrid(...old, '--yes', '--json')).stdout)).toMatchObject({ dryRun: false, jobs: 1 });
    await expect(client.get(`/api/jobs/${id}`)).rejects.toMatchObject({ code: 'NOT_FOUND' });

    await page.getByRole('tab', { name: 'Tenants' }).click();
    await click(page, 'Edit default');
    await page.getByLabel('Retention in days').fill('90');
    await click(page, 'Save');
    await page.getByRole('row', { name: /default.*90 d/ }).waitFor();
  });

  it('sets and removes the limits of a pool, and refuses bad hours with an example', { timeout: 120_000 }, async () => {
    const { client } = ui.grid;
    await client.createPool({ name: 'office', tenants: ['*'] });
    await client.changePool('office', { limits: { diskMiB: 1024 } });
    const limits = async (): Promise<unknown> => (await client.pools()).find(({ name }) => name === 'office')?.limits;
    const page = await ui.open('/settings');
    const dialog = page.getByRole('dialog');
    await page.getByRole('tab', { name: 'Pool limits' }).click();
    await click(page, 'Edit the limits of office');
    await dialog.getByLabel('Memory in GiB').fill('1.5');
    await dialog.getByLabel('Memory of suspended shards').fill('0');
    await dialog.getByLabel('Disk in GiB').fill('');
    await dialog.getByLabel('Hours').fill('evenings');
    await click(page, 'Save');
    await dialog.getByText('write hours like').first().waitFor();
    expect(await limits()).toEqual({ diskMiB: 1024 });
    await dialog.getByLabel('Hours').fill('Sat-Sun');
    await dialog.getByLabel('Bandwidth').fill('2.5');
    await dialog.getByLabel('Work on metered networks').selectOption('Allow');
    await dialog.getByLabel('Forbid models').check();
    await dialog.getByLabel('Keep devices awake').check();
    await click(page, 'Save');
    await page.getByRole('row', { name: /office 1.5 GiB of memory/ }).waitFor();
    expect(await limits()).toEqual({
      memoryMiB: 1536,
      suspendedMemoryMiB: 0,
      hours: 'Sat-Sun',
      stayAwake: 'on',
      bandwidthMbit: 2.5,
      metered: 'allow',
      modelsInUse: 'forbid',
    });
    expect(await accessibilityViolations(page)).toEqual([]);
  });
});
