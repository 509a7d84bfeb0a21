import { randomUUID } from 'node:crypto';
import { writeFile } from 'node:fs/promises';
import path from 'node:path';

import type { Browser } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';

import { ensureUiBuilt } from '#bin/launcher/build-ui.ts';
import { followJob } from '#sdk/client/follow-job.ts';
import { packJobs } from '#sdk/client/pack-job.ts';
import { submitPacked } from '#sdk/client/submit-job.ts';
import { accessibilityViolations, findBrowser, lanUrlOf, startBrowser, visit } from '#tests/support/browser.ts';
import { startGrid, type Grid } from '#tests/support/grid.ts';
import { isOwnGrade } from '#tests/support/sandbox-grade.ts';

import { addFiles, downloadResults, unfold } from './job-steps.ts';

/** The web UI of a real grid in a real browser: a user signs in, watches the picture appear, and checks a shard's votes. */

/** A picture of 16 tiles, quick enough for a test. */
const PICTURE = `
version: 1
name: lighthouse
module: ${path.resolve(import.meta.dirname, '../../examples/render/render.wasm')}
args: [--width, 256, --height, 256, --tile, 64, --samples, 4, --shard, '{shard}']
shards: { count: 16 }
merge: { args: [merge, --width, 256, --height, 256, --tile, 64] }
view: { kind: tiles, width: 256, height: 256, tile: 64 }
`;

/** How many colours the largest picture on the page has; an unpainted canvas has one. */
const PAINTED = `(() => {
  let most = 0;
  for (const canvas of document.querySelectorAll('canvas')) {
    const context = canvas.getContext('2d');
    if (context === null || canvas.width === 0) continue;
    const { data } = context.getImageData(0, 0, canvas.width, canvas.height);
    const colours = new Set();
    for (let i = 0; i < data.length; i += 4 * 37) colours.add((data[i] << 16) | (data[i + 1] << 8) | data[i + 2]);
    most = Math.max(most, colours.size);
  }
  return most;
})()`;

const TITLE = findBrowser() === null ? 'the live job page (skipped: no Chromium on this machine)' : 'the live job page';

describe.skipIf(findBrowser() === null)(TITLE, () => {
  let grid: Grid;
  let browser: Browser;

  beforeAll(async () => {
    await ensureUiBuilt();
    grid = await startGrid({ ui: true });
    for (const name of ['ada', 'blaise', 'grace']) await grid.startAgent(name, { own: isOwnGrade });
    browser = await startBrowser();
  });
  afterAll(async () => {
    await browser?.close();
    await grid?.end();
  });

  it('shows the job while it runs, draws its picture, and verifies the votes of a sealed shard', async () => {
    const file = path.join(grid.folder, 'picture.yaml');
    await writeFile(file, PICTURE);
    const { page, context, complaints } = await visit(browser, { url: `${grid.url}/jobs#key=${grid.adminKey}` });
    // An empty grid says what to do next.
    await page.getByText('corpgrid run --no-workdir -- echo hello').waitFor();
    expect(await page.evaluate('"__svelte_meta" in document.querySelector("main")'), 'a development build').toBe(false);
    // The key must not stay in the URL, where it would be copied with the link.
    expect(page.url()).not.toContain(grid.adminKey);

    const [job] = await submitPacked(grid.client, await packJobs(file, randomUUID));
    if (job === undefined) throw new Error('the file has no job');
    await page.getByRole('link', { name: 'lighthouse' }).click();
    await page.waitForURL(`**/jobs/${job.id}`);
    await followJob(grid.client, job.id);

    // Pushed by the grid, without a reload.
    await page.getByText('17 of 17').first().waitFor();
    await page.getByLabel('Go to shard').fill('7');
    await page.keyboard.press('Enter');
    await page.getByRole('tab', { name: 'Verification' }).click();
    await page.getByText('Two Ed25519 signatures verified in this browser.').waitFor();
    await expect.poll(() => page.evaluate<number>(PAINTED), { timeout: 120_000 }).toBeGreaterThan(20);
    expect(await accessibilityViolations(page)).toEqual([]);
    expect(complaints).toEqual([]);

    await page.goto(`${grid.url}/devices`);
    for (const name of ['ada', 'blaise', 'grace']) await page.getByRole('row', { name: new RegExp(name) }).waitFor();
    await context.close();
  });

  it('submits a command with files over plain HTTP on a LAN name, and downloads results that verify', async () => {
    const { page, context, complaints } = await visit(browser, { url: `${lanUrlOf(grid.url)}/jobs/new`, key: grid.adminKey });
    expect(await page.evaluate('[isSecureContext, typeof crypto.subtle]')).toEqual([false, 'undefined']);
    await addFiles(page, { 'a.txt': 'alpha\n', "it's b.txt": 'beta\n' });
    await page.getByLabel('Run', { exact: true }).selectOption({ label: 'Once per file' });
    await page.getByLabel('Command', { exact: true }).last().fill('tr a-z A-Z < {file} > {stem}.up');
    await page.getByLabel('Output files').fill('*.up');
    await unfold(page, 'Limits');
    await page.getByLabel('Memory per shard').fill('64M');
    await page
      .getByText("run --name tr --each '*.txt' --workdir . --output '*.up' --memory 64M -- sh -c 'tr a-z A-Z < {file} > {stem}.up'")
      .waitFor();
    await page.getByRole('button', { name: 'Submit job' }).click();

    await page.getByRole('button', { name: "it's b.txt", exact: true }).waitFor();
    const { folder, files } = await downloadResults(page);
    expect(files).toMatchObject({ 'a.up': 'ALPHA\n', "it's b.up": 'BETA\n' });
    expect(await grid.corpgrid('verify', folder, '--grid-key', grid.gridKey)).toMatchObject({ code: 0 });
    expect(complaints).toEqual([]);
    await context.close();
  });
});
