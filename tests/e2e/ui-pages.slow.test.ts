import { describe, expect, it } from 'vitest';
import type { Page } from 'playwright-core';

import type { ShardState } from '#contract/jobs/job-states.ts';
import { accessibilityViolations, sidewaysOverflow } from '#tests/support/browser.ts';
import { FAILURE, inventDevice, inventJob, outputOf, START } from '#tests/support/invented-jobs.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { describePages } from './pages-under-test.ts';
import { devices, huge, models, picture, running, sealed, usage } from './ui-scenes.ts';

/** What users see and do on the pages. */
describePages('the pages', (pages) => {
  const { serve, go } = pages;
  const main = (page: Page) => page.locator('main');

  describe.each([
    ['dark', 1440],
    ['light', 1440],
    ['dark', 390],
    ['light', 390],
  ] as const)('%s, %i pixels wide', (theme, width) => {
    it('are accessible, fit the window, and write nothing to the console', async () => {
      const jobs = [running(), sealed(), sealed(1), picture(), huge()];
      await serve({ jobs, models, usage });
      const id = (n: number): string => jobs[n]?.summary.id ?? '';
      const places: [where: string, awaited: string][] = [
        ['/jobs', 'render-atlas'],
        [`/jobs/${id(0)}?shard=37`, 'done with dissent'],
        [`/jobs/${id(1)}?tab=verification`, 'Two Ed25519 signatures verified in this browser.'],
        [`/jobs/${id(2)}?tab=verification`, 'One Ed25519 signature verified in this browser.'],
        [`/jobs/${id(3)}`, '2 of 6 tiles painted'],
        [`/jobs/${id(4)}`, 'each cell is'],
        ['/jobs/6f1f8a52-0000-4000-8000-000000000000', 'This job cannot be shown'],
        ['/devices', 'zurich-render-12'],
        ['/overview', 'Nothing was recorded'],
        ['/devices?view=map&colour=load', 'zurich-render-12'],
        [`/devices/${devices[1]?.summary.id}`, 'Running shards'],
        ['/models', 'ready on 1 device'],
        ['/playground', 'Chat with'],
        ['/usage?by=model', 'my-app'],
        ['/nowhere', 'No such page'],
      ];
      const page = await go('/nowhere', { theme, width });
      for (const [where, awaited] of places) {
        await page.goto(pages.grid.url + where);
        await main(page).getByText(awaited).first().waitFor();
        expect(await accessibilityViolations(page), where).toEqual([]);
        expect(await sidewaysOverflow(page), where).toBe(0);
      }
    });

    it('show help while the grid is empty, and let users sign in', async () => {
      await serve({ devices: [] });
      const signedIn = await go('/nowhere', { theme, width });
      for (const [where, awaited] of [
        ['/jobs', 'corpgrid run --no-workdir -- echo hello'],
        ['/devices', 'corpgrid tokens create'],
        ['/models', 'corpgrid models pull'],
        ['/usage', 'corpgrid run --no-workdir -- echo hello'],
      ] as const) {
        await signedIn.goto(pages.grid.url + where);
        await signedIn.getByText(awaited).waitFor();
        // Without this line, the commands would go to a grid on the user's own machine.
        await signedIn.getByText(`export CORPGRID_URL=${pages.grid.url} CORPGRID_KEY=`).waitFor();
        expect(await accessibilityViolations(signedIn)).toEqual([]);
        expect(await sidewaysOverflow(signedIn)).toBe(0);
      }
      const page = await go('', { theme, width, signedIn: false });
      await page.getByLabel('API key').fill('wrong');
      await page.getByRole('button', { name: 'Sign in' }).click();
      await page.getByText('This key is unknown or was revoked.').waitFor();
      expect(await accessibilityViolations(page)).toEqual([]);
      expect(await sidewaysOverflow(page)).toBe(0);
    });
  });

  it('do not break an option such as `--name` across lines on a phone', async () => {
    await serve();
    const page = await go('/models', { width: 380 });
    await page.getByText('corpgrid models pull').waitFor();
    const lines = await page.evaluate<number>(`(() => {
      const texts = document.createTreeWalker(document.querySelector('main'), NodeFilter.SHOW_TEXT);
      while (texts.nextNode()) {
        const at = texts.currentNode.data.indexOf('--name');
        if (at < 0) continue;
        const range = document.createRange();
        range.setStart(texts.currentNode, at);
        range.setEnd(texts.currentNode, at + '--name'.length);
        return new Set([...range.getClientRects()].map(({ top }) => top)).size;
      }
    })()`);
    expect(lines).toBe(1);
  });

  it('remove the key from the URL, store it, and sign out', async () => {
    await serve({ jobs: [running()] });
    const page = await go(`/jobs#key=${pages.grid.key}`, { signedIn: false });
    await page.getByRole('link', { name: 'render-atlas' }).waitFor();
    expect(page.url()).toBe(`${pages.grid.url}/jobs`);
    await page.reload();
    await page.getByRole('link', { name: 'render-atlas' }).waitFor();
    await page.getByRole('button', { name: 'Signed in as ann' }).click();
    await page.getByText('admin in the tenant default').waitFor();
    expect(await accessibilityViolations(page)).toEqual([]);
    await page.getByRole('button', { name: 'Sign out' }).click();
    await page.getByRole('heading', { name: 'Sign in' }).waitFor();
    expect(await page.evaluate('localStorage.getItem("corpgrid.key")')).toBeNull();
  });

  it('sign in with a link that is opened in the same tab, and remove its key from the URL', async () => {
    await serve({ jobs: [running()] });
    const page = await go('/jobs', { signedIn: false });
    await page.getByRole('heading', { name: 'Sign in' }).waitFor();
    await page.goto(`${pages.grid.url}/jobs#key=${pages.grid.key}`);
    await page.getByRole('link', { name: 'render-atlas' }).waitFor();
    expect(page.url()).toBe(`${pages.grid.url}/jobs`);
  });

  it('list a job as soon as it is submitted, its progress, and that it was deleted', async () => {
    await serve();
    const page = await go('/jobs');
    await page.getByText('No jobs yet').waitFor();
    const job = inventJob({ name: 'fresh', shards: 4, devices });
    pages.grid.add(job);
    await page.getByRole('link', { name: 'fresh' }).waitFor();
    pages.grid.move(job.summary.id, [[0, 'provisional']]);
    await page.getByRole('img', { name: 'Shards: 1 done, 3 waiting' }).waitFor();
    pages.grid.remove(job.summary.id);
    await page.getByText('No jobs yet').waitFor();
  });

  it('say that there are more jobs than the 500 listed, and load them on request', async () => {
    const jobs = Array.from({ length: 620 }, (_, n) =>
      inventJob({
        name: `job-${n}`,
        shards: 1,
        devices,
        submittedAt: START + n,
        ...(n === 0 ? {} : { state: 'done' as const, shardState: () => 'sealed' as const }),
      }),
    );
    await serve({ jobs });
    const page = await go('/jobs?state=open', { width: 390 });
    await page.getByText('None of the newest 500 jobs is active right now.').waitFor();
    await page.getByRole('link', { name: 'All 500+' }).waitFor();
    expect(await accessibilityViolations(page)).toEqual([]);
    await page.getByRole('button', { name: 'Show older jobs' }).click();
    await page.getByRole('link', { name: 'job-0', exact: true }).waitFor();
    await page.getByRole('link', { name: 'All 620', exact: true }).waitFor();
    expect(await page.getByText('Show older jobs').count()).toBe(0);
  });

  it('explain on request why shards wait, with the devices counted by reason', async () => {
    const job = running();
    await serve({ jobs: [job] });
    const page = await go(`/jobs/${job.summary.id}`);
    await page.getByText(/Why do \d+ shards wait\?/).click();
    await main(page).getByText('no device can take it now').waitFor();
    const reasons = page.getByRole('list', { name: 'Devices by reason' });
    expect(await reasons.innerText()).toMatch(/0 of 12 devices could take one now\s+9 have no free slot\s+3 not connected/);
    expect(await accessibilityViolations(page)).toEqual([]);
  });

  it('do not say that devices agreed where a trusted one decided alone', async () => {
    const job = sealed();
    job.summary = { ...job.summary, votes: job.summary.shards };
    await serve({ jobs: [job] });
    const page = await go(`/jobs/${job.summary.id}`);
    await main(page).getByText('20 of 20 done').waitFor();
    await page.getByText('than the quorum agreed, a trusted device decided').waitFor();
    expect(await page.getByRole('list', { name: 'What the cells mean' }).innerText()).toBe('done');
  });

  it("stop polling why shards wait after the user has left the job's page", async () => {
    const job = running();
    await serve({ jobs: [job] });
    const page = await go(`/jobs/${job.summary.id}`);
    await page.clock.install();
    await page.getByText(/Why do \d+ shards wait\?/).click();
    await main(page).getByText('no device can take it now').waitFor();
    const asked = (): number => pages.grid.asked.filter((what) => what === 'why').length;
    const resume = pages.grid.holdAnswers();
    await page.clock.runFor(3_000);
    await waitUntil('the page asks again', () => asked() === 2);
    await page.getByRole('navigation').getByRole('link', { name: 'Jobs' }).click();
    resume();
    await page.getByRole('link', { name: 'render-atlas' }).click();
    await main(page).getByText('400 of 640 done').waitFor();
    await page.clock.runFor(3_000);
    // Requests are handled in order.
    await page.getByLabel('Go to shard').fill('7');
    await page.keyboard.press('Enter');
    await page.getByRole('heading', { name: 'Shard 7', exact: true }).waitFor();
    expect(asked()).toBe(2);
  });

  it('say why one shard waits', async () => {
    const job = running();
    await serve({ jobs: [job] });
    const page = await go(`/jobs/${job.summary.id}?shard=600`);
    await page.getByText('Why does this shard wait?').click();
    const reasons = page.getByRole('list', { name: 'Devices by reason' });
    expect(await reasons.innerText()).toMatch(/0 of 12 devices could take it now\s+9 have no free slot/);
    expect(await accessibilityViolations(page)).toEqual([]);
  });

  it('show a device the moment it joins, and that it left', async () => {
    await serve({ devices: [] });
    const page = await go('/devices', { width: 1700 });
    await page.getByText('No devices yet').waitFor();
    // The browser's address for the grid, such as 127.0.0.1, may not be reachable from the joining machine.
    expect(await main(page).innerText()).not.toContain(`--url ${pages.grid.url}`);
    const device = inventDevice(1).summary;
    pages.grid.setDevice(device);
    // A connected machine counts as seen now, and not at the time that the grid last stored.
    await page.getByRole('row', { name: /zurich-render-12.*busy.*\snow\s/ }).waitFor();
    pages.grid.setDevice({ ...device, paused: { until: Date.now() + 60_000 } });
    await page.getByRole('row', { name: /zurich-render-12.*paused\suntil .*\d\d:\d\d/ }).waitFor();
    pages.grid.setDevice({ ...device, state: 'absent', load: null });
    await page.getByRole('row', { name: /zurich-render-12.*absent/ }).waitFor();
  });

  it('show the names of machines in full on a phone', async () => {
    await serve();
    const page = await go('/devices', { width: 390 });
    await page.getByRole('link', { name: 'machine-00010' }).waitFor();
    const isCut =
      '[...document.querySelectorAll("tbody th")].filter((cell) => cell.scrollWidth > cell.clientWidth).map((cell) => cell.innerText)';
    expect(await page.evaluate(isCut)).toEqual([]);
  });

  it('show no empty facts about the hardware of a machine that has never connected', async () => {
    await serve();
    const page = await go(`/devices/${devices[9]?.summary.id}`);
    await page.getByText('It has never connected.').waitFor();
    await page.getByText('Details').click();
    expect(await main(page).innerText()).not.toMatch(/–|Cores|Memory/);
  });

  it('open a device from its row, drain it and undrain it', async () => {
    await serve();
    const page = await go('/devices');
    await page.getByRole('row', { name: /zurich-render-12/ }).click();
    await page.getByRole('heading', { name: 'zurich-render-12' }).waitFor();
    await page.getByText('Details').click();
    await main(page).getByText('ann', { exact: true }).waitFor();
    expect(await accessibilityViolations(page)).toEqual([]);
    await page.getByRole('button', { name: 'Drain' }).click();
    await page.getByRole('button', { name: 'Drain the device' }).click();
    await page.getByRole('button', { name: 'Resume work' }).click();
    await page.getByRole('button', { name: 'Drain' }).waitFor();
  });

  it('show the whole reason of a failed attempt within the window', async () => {
    const job = inventJob({ name: 'broken', shards: 2, devices, state: 'failed', shardState: (n) => (n === 0 ? 'failed' : 'pending') });
    await serve({ jobs: [job] });
    const page = await go(`/jobs/${job.summary.id}?shard=0&tab=timeline`, { width: 700 });
    const end = page.getByRole('region', { name: 'Attempts' }).getByText(FAILURE).first();
    await end.waitFor();
    const { x = 0, width = 0, height = 0 } = (await end.boundingBox()) ?? {};
    expect(x + width).toBeLessThanOrEqual(700);
    expect(height, 'it has as many lines as it takes').toBeGreaterThan(40);
    // The shards of an ended job are shown as neither running nor waiting.
    await page.getByText('1 not run').first().waitFor();
    expect(await page.getByText(/wait\?$/).count()).toBe(0);
  });

  it('keep ten thousand devices in a short document', async () => {
    const [pattern] = devices;
    if (!pattern) throw new Error('no device');
    await serve({
      devices: Array.from({ length: 10_000 }, (_, n) => ({
        ...pattern.summary,
        id: `dev-${String(n).padStart(10, '0')}`,
        name: `machine-${n}`,
      })),
    });
    const page = await go('/devices');
    await page.getByRole('row', { name: /machine-0 / }).waitFor();
    expect(await page.locator('tbody tr').count()).toBeLessThan(60);
    await page.evaluate('scrollTo(0, document.documentElement.scrollHeight)');
    await page.getByRole('row', { name: /machine-9999 / }).waitFor();
  });

  it('verify signatures in the browser, and say when a receipt is invalid', async () => {
    const job = sealed();
    await serve({ jobs: [job] });
    const page = await go(`/jobs/${job.summary.id}?shard=3&tab=verification`);
    await page.getByText('Two Ed25519 signatures verified in this browser.').waitFor();
    expect(await page.getByText('signature valid').count()).toBe(2);
    expect(await page.getByText('hash disagrees', { exact: true }).count()).toBe(1);
    await page.getByRole('tab', { name: 'Timeline' }).click();
    // Without the date, the times of attempts would look like today's.
    await page.getByText(/on shard 3, \d+ May, [\d:]{8} to \d+ May, [\d:]{8}/).waitFor();
    await pages.grid.close();

    await serve({
      jobs: [job],
      forge: (receipt) => ({ ...receipt, leaf: { ...receipt.leaf, output: { ...receipt.leaf.output, size: 1 } } }),
    });
    const forged = await go(`/jobs/${job.summary.id}?shard=3`);
    // The fault is shown on every tab.
    await forged.getByText('The receipt of this shard is not valid.').waitFor();
    await forged.getByRole('tab', { name: 'Verification' }).click();
    expect(await forged.getByText('signature INVALID').count()).toBe(2);
    expect(await forged.getByText('verified in this browser').count()).toBe(0);
  });

  it('still verify after a garbage collection has followed the first check', async () => {
    const job = sealed();
    await serve({ jobs: [job] });
    const page = await go(`/jobs/${job.summary.id}?tab=verification`);
    for (const shard of [4, 5, 6]) {
      await page.getByLabel('Go to shard').fill(String(shard));
      await page.keyboard.press('Enter');
      await page.getByRole('heading', { name: `Shard ${shard}`, exact: true }).waitFor();
      await page.getByText('Two Ed25519 signatures verified in this browser.').waitFor();
      // Finalizers run in a later task, so two rounds with a task between them.
      await page.evaluate('new Promise((done) => { gc(); setTimeout(() => { gc(); setTimeout(done, 50); }, 50); })');
    }
  });

  it('can be used without a mouse', async () => {
    const job = running();
    await serve({ jobs: [job] });
    const page = await go('/jobs');
    await page.getByRole('link', { name: 'render-atlas' }).waitFor();
    // No wait between the keys, because the second key of a shortcut must follow within a second.
    const press = (...keys: string[]) => Promise.all(keys.map((key) => page.keyboard.press(key)));
    await press('g', 'd');
    await page.getByRole('heading', { name: 'Devices' }).waitFor();
    await press('g', 'j');
    await page.getByRole('heading', { name: 'Jobs' }).waitFor();
    await page.keyboard.press('?');
    await page.getByRole('dialog', { name: 'Keyboard' }).waitFor();
    await page.keyboard.press('Escape');
    await page.getByRole('dialog', { name: 'Keyboard' }).waitFor({ state: 'hidden' });

    await page.getByRole('link', { name: 'render-atlas' }).press('Enter');
    await page.getByRole('heading', { name: 'Shard 414' }).waitFor();
    // The focus must survive the removal of the heading that is shown while the job loads.
    expect(await page.evaluate('document.activeElement.textContent')).toBe('render-atlas');
    await page.getByRole('application').focus();
    await page.keyboard.press('Home');
    await page.keyboard.press('ArrowRight');
    await page.locator('[aria-live]', { hasText: 'Shard 1, done' }).waitFor({ state: 'attached' });
    await page.keyboard.press('Enter');
    await page.getByRole('heading', { name: 'Shard 1', exact: true }).waitFor();
    expect(page.url()).toBe(`${pages.grid.url}/jobs/${job.summary.id}?shard=1`);
    await page.goBack();
    await page.getByRole('heading', { name: 'Jobs' }).waitFor();
  });

  it('draw a picture tile by tile, with the right pixels in the right place', async () => {
    const job = picture();
    await serve({ jobs: [job] });
    const page = await go(`/jobs/${job.summary.id}`);
    await page.getByText('2 of 6 tiles painted').waitFor();
    const canvas = 'document.querySelector("main [role=img] canvas")';
    const pixel = (x: number, y: number) => page.evaluate<number[]>(`[...${canvas}.getContext("2d").getImageData(${x}, ${y}, 1, 1).data]`);
    const second = outputOf(job, 1);
    expect(await pixel(64 + 5, 7)).toEqual([...second.subarray((7 * 64 + 5) * 3, (7 * 64 + 5) * 3 + 3), 255]);
    expect(await pixel(140, 80)).toEqual([0, 0, 0, 0]);
    pages.grid.move(
      job.summary.id,
      [2, 3, 4, 5].map((index): [number, ShardState] => [index, 'provisional']),
    );
    await page.getByText('6 of 6 tiles painted').waitFor();
    const last = outputOf(job, 5);
    // The lower right tile is 22 by 26 pixels.
    expect(await pixel(149, 89)).toEqual([...last.subarray(-3), 255]);
    const [download] = await Promise.all([page.waitForEvent('download'), page.getByRole('button', { name: 'Save picture' }).click()]);
    expect(download.suggestedFilename()).toBe('picture.png');
  });

  it('suspend a colleague’s job after a question, and say what became of its shards', async () => {
    const job = running('bob');
    await serve({ jobs: [job] });
    const page = await go(`/jobs/${job.summary.id}`);
    await page.getByRole('button', { name: 'Suspend' }).click();
    await page.getByRole('dialog', { name: 'Suspend render-atlas?' }).waitFor();
    await page.getByRole('button', { name: 'Suspend the job' }).click();
    await page.getByRole('dialog', { name: 'render-atlas is paused' }).getByText('2 shards are suspended.').waitFor();
    await page.getByRole('button', { name: 'OK', exact: true }).click();
    await page.getByRole('button', { name: 'Resume' }).waitFor();
  });

  it('pause, resume and cancel a job, and say when the grid refuses', async () => {
    const job = running('ann');
    await serve({ jobs: [job] });
    const page = await go(`/jobs/${job.summary.id}`);
    await page.getByRole('button', { name: 'Pause' }).click();
    await page.getByRole('button', { name: 'Resume' }).click();
    await page.getByRole('button', { name: 'Pause' }).waitFor();
    await page.getByRole('button', { name: 'Cancel' }).click();
    await page.getByRole('dialog', { name: 'Cancel render-atlas?' }).waitFor();
    job.summary = { ...job.summary, state: 'done' };
    await page.getByRole('button', { name: 'Cancel the job' }).click();
    await page.getByText('The job is done already.').waitFor();
    expect(pages.grid.asked.filter((what) => what.startsWith('POST')).map((what) => what.split('/').at(-1))).toEqual([
      'pause',
      'resume',
      'cancel',
    ]);
  });

  it('run a cancelled job again, and show the new one', async () => {
    const job = running();
    job.summary = { ...job.summary, state: 'cancelled' };
    await serve({ jobs: [job] });
    const page = await go(`/jobs/${job.summary.id}`);
    await page.getByRole('button', { name: 'Run again' }).click();
    await page.getByRole('button', { name: 'Pause' }).waitFor();
    expect(page.url()).not.toContain(job.summary.id);
  });

  it('download the result of a merge, and a receipt', async () => {
    const job = sealed();
    await serve({ jobs: [job] });
    const page = await go(`/jobs/${job.summary.id}?shard=2&tab=verification`);
    const names: string[] = [];
    for (const button of ['Save merged result', 'Save receipt']) {
      const [download] = await Promise.all([page.waitForEvent('download'), page.getByRole('button', { name: button }).click()]);
      names.push(download.suggestedFilename());
    }
    expect(names).toEqual(['sealed-2.txt', `receipt-${job.summary.id.slice(0, 8)}-2.json`]);
  });

  it('open a million shards, find the one that failed, and show its run', async () => {
    const job = huge();
    await serve({ jobs: [job] });
    const page = await go(`/jobs/${job.summary.id}`);
    await page.getByRole('heading', { name: 'Shard 700,321' }).waitFor();
    await page.getByRole('heading', { name: /^Shards 700,[0-3]\d\d to 700,[3-9]\d\d$/ }).waitFor();
    await page.getByLabel('Go to shard').fill('12');
    await page.keyboard.press('Enter');
    await page.getByRole('heading', { name: 'Shard 12', exact: true }).waitFor();
    await page.getByRole('button', { name: 'Next failed' }).click();
    await page.getByRole('heading', { name: 'Shard 700,321' }).waitFor();
  });

  it('remember the theme', async () => {
    await serve();
    const page = await go('/devices');
    await page.getByRole('button', { name: 'Switch to the light theme' }).click();
    await page.reload();
    await page.getByRole('button', { name: 'Switch to the dark theme' }).waitFor();
    expect(await page.evaluate('document.documentElement.dataset.theme')).toBe('light');
  });
});
