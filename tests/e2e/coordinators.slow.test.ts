import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';

import { expect, it, onTestFinished } from 'vitest';

import { openDatabase } from '#runtime/database/open-database.ts';
import { createLog } from '#runtime/observe/log.ts';
import { accessibilityViolations, findBrowser, sidewaysOverflow, startBrowser, visit } from '#tests/support/browser.ts';
import { startGrid } from '#tests/support/grid.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

it.runIf(findBrowser() !== null)('the overview shows a coordinator that advertises a wrong address, also on that coordinator', async () => {
  const database = await openDatabase({ dataFolder: await temporaryFolder('coordinators'), log: createLog('test', 'error') });
  onTestFinished(() => database.close());
  const wrong = createServer((socket) => socket.destroy()).listen(0, '127.0.0.1');
  await once(wrong, 'listening');
  onTestFinished(() => void wrong.close());
  const advertised = `http://127.0.0.1:${(wrong.address() as AddressInfo).port}`;
  const grid = await startGrid({ ui: true, environment: { DATABASE_URL: database.url } });
  onTestFinished(() => grid.end());
  const second = await grid.joinCoordinator({ more: ['--advertise', advertised] });
  const browser = await startBrowser();
  onTestFinished(() => browser.close());

  for (const [url, width] of [
    [grid.url, 1_440],
    [second.url, 1_440],
    [grid.url, 390],
  ] as const) {
    const { page } = await visit(browser, { url, key: grid.adminKey, width });
    await page.getByRole('cell', { name: `${advertised} (the connection fails)` }).waitFor();
    expect(await page.getByRole('row', { name: 'standby' }).innerText()).toContain(advertised);
    expect([await accessibilityViolations(page), await sidewaysOverflow(page)]).toEqual([[], 0]);
  }
  const refused = await fetch(`${second.url}/v1/models`, { headers: { authorization: `Bearer ${grid.adminKey}` } });
  expect([refused.status, refused.headers.get('x-corpgrid-standby')]).toEqual([503, '1']);
});
