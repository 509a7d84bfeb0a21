import { expect, it } from 'vitest';
import type { Page } from 'playwright-core';

import type { ShardState } from '#contract/jobs/job-states.ts';
import { accessibilityViolations, sidewaysOverflow } from '#tests/support/browser.ts';

import { beginStory, describePages } from './pages-under-test.ts';
import { models, picture, running, sealed } from './ui-scenes.ts';

/** The pages report an outage of the database or the network, and continue when it ends. */
describePages('the pages during an outage', (pages) => {
  const { serve, go } = pages;
  const main = (page: Page) => page.locator('main');

  it('keep the user signed in while the database is down', async () => {
    await serve({ jobs: [running()] });
    const restoreDatabase = pages.grid.loseDatabase();
    const page = await go('/jobs', { width: 390 });
    await page.getByText('the database is unavailable').waitFor();
    expect(await sidewaysOverflow(page)).toBe(0);
    restoreDatabase();
    await page.getByRole('link', { name: 'render-atlas' }).waitFor();
    expect(await page.evaluate('localStorage.getItem("corpgrid.key")')).toBe(pages.grid.key);
  });

  it('show a job once the database is back', async () => {
    const job = running();
    await serve({ jobs: [job] });
    const page = await go('/jobs');
    const link = page.getByRole('link', { name: 'render-atlas' });
    await link.waitFor();
    const restoreDatabase = pages.grid.loseDatabase();
    await link.click();
    await main(page).getByText('The job could not be read.').waitFor();
    expect(await accessibilityViolations(page)).toEqual([]);
    restoreDatabase();
    await main(page).getByText('400 of 640 done').waitFor();
    await page.getByText('The job could not be read.').waitFor({ state: 'detached' });
  });

  it('load a shard that was selected during an outage', async () => {
    const job = sealed();
    await serve({ jobs: [job] });
    const page = await go(`/jobs/${job.summary.id}?tab=verification`);
    await page.getByText('Two Ed25519 signatures verified in this browser.').waitFor();
    const restoreDatabase = pages.grid.loseDatabase();
    await page.getByLabel('Go to shard').fill('7');
    await page.keyboard.press('Enter');
    await page.getByText('This shard could not be read.').waitFor();
    restoreDatabase();
    await page.getByRole('heading', { name: 'Shard 7', exact: true }).waitFor();
    await page.getByText('Two Ed25519 signatures verified in this browser.').waitFor();
  });

  it('verify signatures after a worker failed to start', async () => {
    const job = sealed();
    await serve({ jobs: [job] });
    const page = await go('/jobs');
    await page.route('**/verify.worker*', (route) => route.abort(), { times: 1 });
    await page.getByRole('link', { name: job.summary.name }).click();
    await page.getByRole('tab', { name: 'Verification' }).click();
    await page.getByText('This browser could not check the receipt.').waitFor();
    await page.getByLabel('Go to shard').fill('7');
    await page.keyboard.press('Enter');
    await page.getByText('Two Ed25519 signatures verified in this browser.').waitFor();
  });

  it('follow a job live, resync after a gap, and survive a lost connection', async () => {
    const job = running();
    await serve({ jobs: [job] });
    const page = await go(`/jobs/${job.summary.id}`);
    await main(page).getByText('400 of 640 done').waitFor();
    pages.grid.move(job.summary.id, [[400, 'provisional']]);
    await main(page).getByText('401 of 640 done').waitFor();
    pages.grid.move(job.summary.id, [[401, 'provisional']], 'unheard');
    pages.grid.move(job.summary.id, [[402, 'provisional']]);
    await main(page).getByText('403 of 640 done').waitFor();
    expect(pages.grid.asked.filter((what) => what === 'watch')).toHaveLength(2);

    pages.grid.cut();
    await page.getByText('The connection to the grid is lost.').waitFor();
    await main(page).getByText('403 of 640 done').waitFor();
    pages.grid.move(job.summary.id, [[403, 'provisional']]);
    pages.grid.restore();
    await main(page).getByText('404 of 640 done').waitFor();
    await page.getByText('The connection to the grid is lost.').waitFor({ state: 'detached' });
  });

  it('clear an unreachable error after reconnecting', async () => {
    const job = running('ann');
    await serve({ jobs: [job], models });
    const [ofJob, ofModel] = [await go(`/jobs/${job.summary.id}`), await go('/playground')];
    await ofJob.getByRole('button', { name: 'Pause' }).waitFor();
    await ofModel.getByLabel('Message', { exact: true }).fill('Tell me a story');
    pages.grid.cut();
    for (const page of [ofJob, ofModel]) await page.getByText('The connection to the grid is lost.').waitFor();
    await ofJob.getByRole('button', { name: 'Pause' }).click();
    await ofModel.getByRole('button', { name: 'Send' }).click();
    for (const page of [ofJob, ofModel]) await page.getByText('The grid did not answer.').waitFor();
    pages.grid.restore();
    for (const page of [ofJob, ofModel]) await page.getByText('The grid did not answer.').waitFor({ state: 'detached' });
    expect(await ofModel.getByLabel('Message', { exact: true }).inputValue()).toBe('Tell me a story');
  });

  it('keep a streaming reply when one request for the models fails', async () => {
    await serve({ models });
    const page = await go('/playground');
    const resume = pages.grid.hush();
    await beginStory(page);
    const restoreDatabase = pages.grid.loseDatabase();
    await page.getByText('The list of models could not be read.').waitFor();
    expect(await accessibilityViolations(page)).toEqual([]);
    restoreDatabase();
    await page.getByText('The list of models could not be read.').waitFor({ state: 'detached' });
    resume();
    await page.getByText('Once upon a time.', { exact: true }).waitFor();
  });

  it('retry the tiles of a picture, and clear the error', async () => {
    const job = picture();
    await serve({ jobs: [job] });
    const page = await go(`/jobs/${job.summary.id}`);
    await page.getByText('2 of 6 tiles painted').waitFor();
    const restoreDatabase = pages.grid.loseDatabase();
    pages.grid.move(
      job.summary.id,
      [2, 3, 4, 5].map((index): [number, ShardState] => [index, 'provisional']),
    );
    await page.getByText('A part of the picture could not be fetched.').waitFor();
    expect(await accessibilityViolations(page)).toEqual([]);
    restoreDatabase();
    await page.getByText('6 of 6 tiles painted').waitFor();
    await page.getByText('A part of the picture could not be fetched.').waitFor({ state: 'detached' });
  });
});
