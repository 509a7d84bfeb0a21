import { expect, it } from 'vitest';

import { accessibilityViolations } from '#tests/support/browser.ts';
import { userFolder } from '#tests/support/user-folder.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { describeRealGridUi } from './real-grid-ui.ts';

describeRealGridUi('limits on jobs', (ui) => {
  /** The CLI with a new key. */
  async function person(name: string, tenant: string) {
    const { key } = await ui.createKey({ name, tenant });
    const { corpgrid } = await userFolder({ url: ui.grid.url, adminKey: key });
    const run = (job: string, ...flags: string[]) =>
      corpgrid('run', '--no-workdir', '--no-wait', '--name', job, ...flags, '--', 'sleep', '600');
    return { corpgrid, run };
  }

  it('counts a licence across tenants, and shows its holder only to that tenant and to admins', { timeout: 180_000 }, async () => {
    const { client } = ui.grid;
    await ui.grid.startAgent('desk', { slots: 2 });
    const ann = await person('ann', 'physics');
    const bob = await person('bob', 'sales');
    expect((await ann.run('early', '--uses', 'matlab')).stderr).toContain('there is no counted resource matlab');
    const page = await ui.open('/settings?tab=resources&create');
    await page.getByRole('dialog').getByLabel('Name').fill('matlab');
    await page.getByRole('dialog').getByLabel('Count').fill('1');
    await page.getByRole('button', { name: 'Save' }).click();
    await page.getByRole('row', { name: /matlab 0 of 1/ }).waitFor();
    expect((await ann.run('large', '--uses', 'matlab=2')).stderr).toContain('a shard needs 2 of matlab, and the grid has 1');

    await ann.run('solve', '--uses', 'matlab');
    await page.getByRole('row', { name: /1 of 1 solve of ann in physics/ }).waitFor();
    expect(await accessibilityViolations(page)).toEqual([]);
    await bob.run('forecast', '--uses', 'matlab');
    expect((await bob.corpgrid('jobs', 'forecast', '--why')).stdout).toContain('the counted resource matlab: 1 of 1 in use');
    expect(JSON.parse((await bob.corpgrid('resources', '--json')).stdout)).toEqual([{ name: 'matlab', count: 1, used: 1, holders: [] }]);
    await expect(client.deleteResource('matlab')).rejects.toMatchObject({ code: 'CONFLICT' });

    await ann.corpgrid('cancel', 'solve');
    await waitUntil('Bob has the licence', async () => (await client.resources())[0]?.holders[0]?.name === 'forecast');
    await bob.corpgrid('cancel', 'forecast');
    await page.getByRole('button', { name: 'Delete matlab' }).click();
    await page.getByRole('button', { name: 'Delete the resource' }).click();
    await page.getByText('There is no counted resource.').waitFor();
  });

  it('limits the open jobs and later keys of a person', { timeout: 180_000 }, async () => {
    await (await person('eve', 'default')).run('open', '--priority', '50', '--cpus', '999');
    const page = await ui.open('/settings?tab=keys');
    await page.getByRole('button', { name: 'Limits of eve' }).click();
    await page.getByLabel('Highest priority').fill('-5');
    await page.getByLabel('Cores at once').fill('1');
    await page.getByRole('button', { name: 'Save' }).click();
    await page.getByRole('row', { name: /eve.*priority -5, cores 1/ }).waitFor();

    const eve = await person('eve', 'default');
    expect(JSON.parse((await eve.corpgrid('jobs', 'open', '--json')).stdout)).toMatchObject({ priority: -5 });
    expect((await eve.corpgrid('jobs', 'open', '--priority', '0')).stderr).toContain('eve is limited to priority -5');
    expect((await eve.run('wide', '--priority', '9', '--cpus', '2')).stdout).toContain('it got priority -5 instead of 9');
    expect((await eve.corpgrid('jobs', 'wide', '--why')).stdout).toContain('none can start until an admin raises the limit of 1');
    const admin = await userFolder(ui.grid);
    expect((await admin.corpgrid('keys', 'limit', 'eve', '--max-priority', 'none')).stdout).toContain('default: cores 1');
    expect(await eve.corpgrid('jobs', 'open', '--priority', '0')).toMatchObject({ code: 0 });
    for (const job of ['open', 'wide']) await eve.corpgrid('cancel', job);
  });
});
