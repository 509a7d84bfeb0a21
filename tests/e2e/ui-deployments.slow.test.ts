import { beforeAll, expect, it } from 'vitest';

import type { Deployment } from '#sdk/index.ts';
import { accessibilityViolations, sidewaysOverflow } from '#tests/support/browser.ts';
import { deployNotes } from '#tests/support/notes-deployment.ts';

import { describeRealGridUi, pageLoaded } from './real-grid-ui.ts';

const ID = 'a/<img src=x class=injected>.txt?';

describeRealGridUi('deployments', (ui) => {
  let notes: Deployment;
  beforeAll(async () => {
    await ui.grid.startAgent('ada', { slots: 2 });
    notes = await deployNotes(ui.grid, ID);
    await Promise.all(Array.from({ length: 105 }, (_, n) => notes.call('note', `n${100 + n}`, 'write', 'milk')));
  });

  it.each([1440, 390])(
    'lead to an entity’s state, timers, machine, crashes and log, and offer a viewer no button: %i px',
    async (width) => {
      const page = await ui.open('/deployments', { width, key: (await ui.createKey({ name: 'vera', role: 'viewer' })).key });
      for (const name of ['notes', ID]) {
        await page.getByRole('link', { name, exact: true }).click();
        await page.getByRole('heading', { name, exact: true }).waitFor();
        await pageLoaded(page);
        expect([await accessibilityViolations(page), await sidewaysOverflow(page)]).toEqual([[], 0]);
        expect(await page.locator('main').getByRole('button').allInnerTexts()).toEqual([]);
      }
      await page.reload();
      await pageLoaded(page);
      const textOf = (name: string): Promise<string> => page.getByRole('region', { name }).innerText();
      expect(await textOf('State')).toContain(JSON.stringify(ID));
      expect(await textOf('Timers')).toContain('review');
      expect(await textOf('Last crash')).toContain(`there is no folder ${ID}`);
      expect(await textOf('Log')).toContain(`writing ${ID}`);
      expect(await textOf('Log')).not.toContain('milk');
      expect([await page.getByRole('link', { name: 'ada' }).count(), await page.locator('.injected').count()]).toEqual([1, 0]);
    },
  );

  it('shows each new state of an entity through its watch', async () => {
    const page = await ui.open('/deployments/notes');
    await page.getByRole('link', { name: 'n100', exact: true }).click();
    await page.getByText(', live').waitFor();
    // Without this route, the page's polls cannot bring the state.
    await page.route('**/api/deployments/notes/entities/note/n100', () => {});
    await notes.call('note', 'n100', 'write', 'honey');
    await page.getByRole('region', { name: 'State' }).getByText('honey').waitFor();
  });

  it('pages through entities, and finds them by the beginning of their ids', async () => {
    const page = await ui.open('/deployments/notes');
    const ids = () => page.getByRole('tabpanel').getByRole('rowheader').allInnerTexts();
    await page.getByRole('link', { name: 'Next page' }).click();
    await expect.poll(ids).toEqual(['n199', 'n200', 'n201', 'n202', 'n203', 'n204']);
    await page.getByLabel('Id begins with').pressSequentially('n150');
    await expect.poll(ids).toEqual(['n150']);
  });

  it('need attention while messages are set aside, and let an admin change the limits', async () => {
    const page = await ui.open('/');
    await page
      .getByRole('region', { name: 'Needs attention' })
      .getByRole('link', { name: 'Deployment notes has set aside 1 message' })
      .click();
    await page.getByRole('button', { name: 'Limits' }).click();
    await page.getByLabel('Stored entities').fill('');
    await page.getByLabel('State, in GiB').fill('0.5');
    await page.getByRole('button', { name: 'Save the limits' }).click();
    await page.getByText('of 512 MiB').waitFor();
    expect((await notes.status()).limits).toEqual({ entities: null, bytes: 2 ** 29 });
  });

  it('forces and retries messages, rolls back, and deletes', async () => {
    const page = await ui.open('/deployments/notes?tab=versions');
    await page.getByRole('button', { name: /^Force message/ }).click();
    const forced = page.waitForRequest(/\/retry\/\d+\?.*force=true/);
    await page.getByRole('button', { name: 'Force the retry' }).click();
    await forced;
    await expect.poll(async () => (await notes.entity('note', ID)).state).toContain('"isArchived":true');
    await page.getByRole('button', { name: 'Roll back to version 1' }).click();
    await page.getByRole('dialog').getByRole('button', { name: 'Roll back' }).click();
    await page.getByRole('row', { name: /^3 current .* rollback to version 1/ }).waitFor();
    await Promise.all(
      ['x', 'y'].map((id) => notes.call('note', id, 'archive', { folder: id }).then(() => notes.call('note', id, 'write', id))),
    );
    await notes.rollback(2);
    await page.getByRole('button', { name: 'Retry all 2' }).click();
    await expect.poll(async () => (await notes.entity('note', 'y')).state).toContain('"isArchived":true');
    await page.getByRole('button', { name: 'Delete', exact: true }).click();
    await page.getByRole('button', { name: 'Delete the deployment' }).click();
    await page.getByText('No deployments yet').waitFor();
  });
});
