import { readFileSync } from 'node:fs';

import type { Page } from 'playwright-core';
import { expect, it, onTestFinished } from 'vitest';

import { ensureUiBuilt } from '#bin/launcher/build-ui.ts';
import { accessibilityViolations, startBrowser, visit } from '#tests/support/browser.ts';
import { startGrid } from '#tests/support/grid.ts';
import { startSession } from '#tests/support/running-session.ts';

const NOTEBOOK = readFileSync(new URL('../../../examples/notebook/plot.ipynb', import.meta.url), 'utf8');
const PLOT = '.jp-OutputArea-output img';

async function save(page: Page): Promise<void> {
  const saved = page.waitForResponse((response) => response.request().method() === 'PUT' && response.url().includes('/plot.ipynb'));
  await page.keyboard.press('Control+s');
  await saved;
}

it('a notebook of JupyterLab survives the loss of its machine, and is in the results after Ctrl-C', { timeout: 900_000 }, async () => {
  await ensureUiBuilt();
  const grid = await startGrid({ ui: true });
  onTestFinished(() => grid.end());
  const first = await grid.startAgent('first');
  await grid.corpgrid('devices', 'set', first.device, '--trusted', 'on');
  await grid.client.put(`/api/builders/${first.device}`, {});
  const flags = ['--publish', '0:8888', '--checkpoint', '2s', '--pip', 'jupyterlab==4.7.0,matplotlib==3.11.2'];
  const session = await startSession(grid, ['run', ...flags, '--', 'jupyter', 'lab'], { 'plot.ipynb': NOTEBOOK });
  await expect.poll(async () => (await grid.client.job(session.id)).state, { timeout: 600_000, interval: 1_000 }).not.toBe('queued');
  const address = `${await session.says(/on first is at (\S+)\n/)}/lab/tree/plot.ipynb?token=`;
  const browser = await startBrowser();
  onTestFinished(() => browser.close());

  const ui = await visit(browser, { url: `${grid.url}/jobs/${session.id}`, key: grid.adminKey });
  expect(await ui.page.getByRole('region', { name: 'Connect' }).textContent()).toContain(`exec ${session.id.slice(0, 8)} --publish 8888`);
  expect([await accessibilityViolations(ui.page), ui.complaints]).toEqual([[], []]);
  await ui.context.close();

  const { page } = await visit(browser, { url: address + (await session.says(/token=(\w{48})/)) });
  await page.getByText('| Idle').waitFor();
  await page.locator('.jp-Notebook .cm-content').first().click();
  await page.keyboard.press('Shift+Enter');
  await page.locator(PLOT).waitFor();
  await save(page);
  await session.untilSaved('image/png');
  await page.close();

  await first.kill();
  await grid.startAgent('second');
  await session.says(/1 restart/);
  await session.says(/on second is at/);
  const again = await visit(browser, { url: address + (await session.says(/starts again with its last saved files.*token=(\w{48})/s)) });
  await again.page.locator(PLOT).waitFor();
  await again.page.locator('.jp-Notebook .cm-content').last().fill('on_the_second_machine');
  await save(again.page);
  session.interrupt();
  await session.exits(0);
  expect(session.result('plot.ipynb')).toMatch(/image\/png.*on_the_second_machine/s);
  expect(session.output()).not.toMatch(/^ *warning:/m);
});
