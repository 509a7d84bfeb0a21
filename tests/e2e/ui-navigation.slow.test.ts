import { expect, it } from 'vitest';

import { accessibilityViolations, sidewaysOverflow } from '#tests/support/browser.ts';
import { inventJob } from '#tests/support/invented-jobs.ts';

import { describePages } from './pages-under-test.ts';
import { devices, running, sealed } from './ui-scenes.ts';

describePages('navigation', (pages) => {
  const { serve, go } = pages;

  it('shows all links from 1040 pixels on, and a menu below', async () => {
    await serve();
    const page = await go('/jobs');
    await page.getByText('No jobs yet').waitFor();
    await page.evaluate('document.fonts.ready');
    for (const width of [1039, 1040, 1100, 1200, 1239, 1240, 1360]) {
      await page.setViewportSize({ width, height: 700 });
      expect(await page.getByRole('navigation').getByRole('link', { name: 'Settings' }).isVisible(), `${width}`).toBe(width >= 1040);
      expect(await sidewaysOverflow(page), `${width}`).toBe(0);
    }
  });

  it('finds a job by its name', async () => {
    await serve({ jobs: [running(), sealed()] });
    const page = await go('/jobs');
    await page.getByRole('link', { name: 'render-atlas' }).waitFor();
    await page.keyboard.press('/');
    await page.keyboard.type('sealed');
    await page.getByRole('link', { name: 'render-atlas' }).waitFor({ state: 'detached' });
    await page.getByRole('link', { name: 'Done 1', exact: true }).waitFor();
    expect(page.url()).toBe(`${pages.grid.url}/jobs?find=sealed`);
    await page.getByRole('link', { name: 'Active 0', exact: true }).click();
    await page.getByText('No job that matches “sealed” is active right now.').waitFor();
    expect(await accessibilityViolations(page)).toEqual([]);
    // The back button restores the search.
    await page.goBack();
    await page.getByRole('link', { name: 'sealed-2' }).click();
    await page.getByText('20 of 20 done').waitFor();
    await page.goBack();
    await page.getByRole('link', { name: 'sealed-2' }).waitFor();
    expect(await page.getByLabel('Find a job').inputValue()).toBe('sealed');
    expect(await page.getByRole('link', { name: 'render-atlas' }).count()).toBe(0);
  });

  it('finds a device by any of its names, and a job from every page', async () => {
    await serve({ jobs: [running()] });
    const page = await go('/usage');
    await page.getByRole('heading', { name: 'Usage' }).waitFor();
    await page.keyboard.press('/');
    await page.locator('input:focus').fill('no such job');
    await page.getByText('No job matches “no such job”.').waitFor();
    await page.getByRole('link', { name: 'Devices', exact: true }).click();
    const field = page.getByLabel('Find a device');
    await field.fill(devices[1]?.summary.fingerprint ?? '');
    await page.getByRole('link', { name: 'machine-00010' }).waitFor({ state: 'detached' });
    await page.getByRole('link', { name: 'zurich-render-12' }).waitFor();
    await field.fill('no such thing');
    await page.getByText('No device matches “no such thing”.').waitFor();
  });

  it('focuses the job filter once the list has loaded', async () => {
    await serve({ jobs: [] });
    const page = await go('/usage');
    await page.getByRole('heading', { name: 'Usage' }).waitFor();
    await page.keyboard.press('/');
    await page.getByRole('heading', { name: 'Jobs', exact: true }).waitFor();
    pages.grid.add(running());
    await page.locator('input:focus').fill('no such job');
    await page.getByText('No job matches “no such job”.').waitFor();
  });

  it('links from a vote and from an attempt to the device', async () => {
    const job = sealed();
    await serve({ jobs: [job] });
    const page = await go(`/jobs/${job.summary.id}?shard=2`);
    const parts = { Verification: page.getByRole('list', { name: 'Votes' }), Timeline: page.getByRole('region', { name: 'Attempts' }) };
    for (const [tab, part] of Object.entries(parts)) {
      await page.getByRole('tab', { name: tab }).click();
      const device = part.getByRole('link').first();
      const name = await device.innerText();
      await device.click();
      await page.getByRole('heading', { name, exact: true }).waitFor();
      await page.goBack();
    }
  });

  it('explains at once why no shard of a job runs', async () => {
    const job = inventJob({ name: 'needs more', shards: 8, devices, shardState: () => 'pending' });
    job.summary = { ...job.summary, waiting: { status: 'waiting', reason: 'slots', text: 'behind the jobs of another tenant' } };
    await serve({ jobs: [job] });
    const page = await go(`/jobs/${job.summary.id}`);
    await page.getByText('No device can take it now').waitFor();
  });

  it('keeps the keyboard focus while a job changes its state', async () => {
    const job = running('ann');
    await serve({ jobs: [job] });
    const page = await go(`/jobs/${job.summary.id}`);
    const focused = () => page.evaluate<string>('document.activeElement.innerText');
    await page.getByRole('button', { name: 'Pause' }).press('Enter');
    await page.getByRole('button', { name: 'Resume' }).waitFor();
    expect(await focused()).toBe('Resume');
    await page.getByRole('button', { name: 'Cancel' }).press('Enter');
    await page.getByRole('button', { name: 'Cancel the job' }).press('Enter');
    await page.getByRole('button', { name: 'Run again' }).waitFor();
    expect(await focused()).toBe('render-atlas');
    await page.getByRole('button', { name: 'Run again' }).press('Enter');
    await page.getByRole('button', { name: 'Pause' }).waitFor();
    expect(await focused()).toBe('render-atlas');
  });
});
