import { randomUUID } from 'node:crypto';

import type { Page } from 'playwright-core';
import { beforeAll, expect, it, vi } from 'vitest';

import { createGridClient } from '#sdk/client/grid-client.ts';
import { deployNotes } from '#tests/support/notes-deployment.ts';

import { describeRealGridUi, pageLoaded } from './real-grid-ui.ts';

const MARKER = 'marker-of-ann';

describeRealGridUi('the work of a colleague', (ui) => {
  const keys = { bob: '', vera: '' };
  const jobs = { done: randomUUID(), waiting: randomUUID() };

  beforeAll(async () => {
    const { device } = await ui.grid.startAgent('server');
    await ui.grid.client.put(`/api/devices/${device}`, { trusted: true });
    keys.bob = (await ui.createKey({ name: 'bob' })).key;
    keys.vera = (await ui.createKey({ name: 'vera', role: 'viewer' })).key;
    const ann = createGridClient({ url: ui.grid.url, key: (await ui.createKey({ name: 'ann' })).key });
    await ann.setSecret('TOKEN', 'of ann');
    const spec = { version: 1, name: 'report', run: `echo ${MARKER}`, shards: { count: 3 }, secrets: ['TOKEN'] };
    await ann.post('/api/jobs', { id: jobs.done, spec });
    await ann.post('/api/jobs', { id: jobs.waiting, spec: { ...spec, constraints: { sites: ['nowhere'] } } });
    await ann.put('/api/schedules/nightly', { cron: '0 0 29 2 *', jobs: [{ id: randomUUID(), spec }] });
    await deployNotes(ui.grid, 'first');
    await vi.waitUntil(async () => (await ann.job(jobs.done)).state === 'done', { timeout: 60_000 });
  });

  /** Opens each page, and returns the requests that failed. */
  async function browse(key: string, texts: Record<string, string>, check: (page: Page) => Promise<void>): Promise<string[]> {
    const page = await ui.open('/favicon.svg', { key });
    const failed: string[] = [];
    page.on('response', (response) => void (response.status() >= 400 && failed.push(response.url())));
    for (const [path, text] of Object.entries(texts)) {
      await page.goto(ui.grid.url + path);
      await page.locator('main').getByText(text).first().waitFor();
      await pageLoaded(page);
      await check(page);
    }
    return failed;
  }

  it('shows whose it is, with no failing request and no button that would be refused', async () => {
    const texts = {
      '/jobs': 'report',
      [`/jobs/${jobs.done}?shard=1`]: 'This job belongs to ann',
      [`/jobs/${jobs.waiting}`]: 'This job belongs to ann',
      '/schedules': 'nightly',
      '/schedules/nightly': 'private to ann',
      '/deployments/notes': 'This deployment belongs to first admin',
      '/settings?tab=secrets': 'TOKEN',
    };
    const failed = await browse(keys.bob, texts, async (page) => {
      expect(await page.content()).not.toContain(MARKER);
      expect(await page.getByRole('button', { name: /^(Cancel|Delete|Download|Edit|Pause|Replace|Retry|Run) ?/ }).count()).toBe(0);
    });
    expect(failed).toEqual([]);
  });

  it('shows a viewer a job with secrets without its results', async () => {
    const failed = await browse(keys.vera, { [`/jobs/${jobs.done}?tab=output`]: MARKER }, async (page) => {
      expect(await page.getByRole('button', { name: 'Download results' }).count()).toBe(0);
    });
    expect(failed).toEqual([]);
  });

  it('shares a secret, and the work of a tenant', async () => {
    const page = await ui.open('/settings?tab=secrets', { key: keys.bob });
    await page.getByRole('button', { name: 'Create a secret' }).click();
    await page.getByLabel('Name').fill('TOKEN');
    await page.getByLabel('Value').fill('of bob');
    await page.getByLabel('Shared').check();
    await page.getByRole('button', { name: 'Save the secret' }).click();
    await page.getByRole('row', { name: /TOKEN default bob yes/ }).waitFor();
    const admin = await ui.open('/settings?tab=tenants');
    await admin.getByRole('button', { name: /^Edit/ }).click();
    await admin.getByLabel('Submitters may read and change each other’s work').check();
    await admin.getByRole('button', { name: 'Save' }).click();
    await expect.poll(() => ui.grid.client.tenants()).toMatchObject([{ shareWork: true }]);
    await page.goto(`${ui.grid.url}/jobs/${jobs.waiting}`);
    await page.getByRole('button', { name: 'Cancel' }).waitFor();
  });
});
