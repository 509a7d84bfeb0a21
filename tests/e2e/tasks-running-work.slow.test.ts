import path from 'node:path';

import type { Locator, Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, expect, it } from 'vitest';

import type { JobSummary } from '#contract/api/live.ts';
import { type Client, connect, type Job, type JobDefinition } from '#sdk/index.ts';
import { untilPresent } from '#tests/faults/grid-under-test.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { serve, shellRegistry, type Source } from '#tests/support/image-registry.ts';
import { deployNotes } from '#tests/support/notes-deployment.ts';

import { checkView } from './check-view.ts';
import { describeRealGridUi } from './real-grid-ui.ts';

/** What people do with running work in other schedulers, done in the web UI on one grid with one device of two slots. */

const WAIT = { timeout: 60_000 };
const button = (scope: Page | Locator, name: string): Locator => scope.getByRole('button', { name, exact: true });
const confirm = (page: Page, name: string): Promise<void> => button(page.getByRole('dialog'), name).click();
const names = (page: Page): Promise<string[]> => page.locator('tbody a').allInnerTexts();

describeRealGridUi('tasks with running work', (ui) => {
  let sdk: Client;
  let registry: Source;
  let device: string;
  const run = (name: string, command: string, more: Partial<JobDefinition> = {}): Promise<Job> =>
    sdk.run({ name, run: command, workdir: false, limits: { memoryMiB: 256 }, ...more } as JobDefinition);
  const untilRunning = (job: Job, shards: number) => expect.poll(async () => (await job.status()).counts.leased, WAIT).toBe(shards);

  beforeAll(async () => {
    registry = await serve(shellRegistry());
    const environment = { CORPGRID_BUILD_REGISTRIES: registry.url.origin };
    ({ device } = await ui.grid.startAgent('desk', { slots: 2, dedicated: true, environment }));
    await untilPresent(ui.grid, [device]);
    sdk = await connect({ url: ui.grid.url, key: ui.grid.adminKey });
  });
  afterEach(async () => void (await sdk.jobs.cancel((await sdk.jobs.list()).flatMap((job) => (job.finishedAt === null ? job.id : [])))));
  afterAll(() => registry?.[Symbol.asyncDispose]());

  it('run an example with one click, and search the logs of all its shards', async () => {
    const page = await ui.open('/');
    await button(page, 'Run an example').waitFor();
    await checkView(page, 'act-first-run');
    await button(page, 'Run an example').click();
    await page.getByText('8 of 8 done').waitFor();
    await page.getByRole('link', { name: 'All shards' }).click();
    await page.getByLabel('Search the log').fill('is 4');
    await page.getByText('2 of 8 lines match').waitFor();
    await page.getByRole('region', { name: 'Log lines' }).getByText('7 squared is 49').waitFor();
    await page.getByRole('tab', { name: 'Timeline' }).click();
    await page.getByRole('button', { name: /^shard 1, .*, done$/ }).waitFor();
    expect(await page.getByRole('main').innerText()).not.toMatch(/accepted|voted/);
  });

  it('follow a pipeline from its one row to its running shard', async () => {
    const split = await run('split', 'touch a b c', { outputs: '*' });
    const sum = await run('sum', 'test {name} = a || sleep 600', { from: split.id, shards: { each: '*' } });
    await run('report', 'true', { needs: [sum.id] });
    await (await run('broken', 'exit 3', { priority: 1 })).wait();
    await expect.poll(async () => (await sum.status()).counts, WAIT).toMatchObject({ provisional: 1, leased: 2 });
    await run('unplaceable', 'true', { resources: { gpu: { count: 4 } } });
    const page = await ui.open('/jobs');
    await page.getByRole('row', { name: /split → sum → report 3 steps running .* 2 of 5/ }).waitFor();
    expect(await names(page)).toEqual(['unplaceable', 'broken', 'split → sum → report', 'example']);
    await checkView(page, 'act-list');
    await page.getByRole('link', { name: 'split → sum → report' }).click();
    await page.getByRole('list', { name: 'Steps' }).getByText('waits for sum').waitFor();
    await page.getByRole('heading', { name: 'split → sum → report' }).waitFor();
    await page.getByRole('row', { name: /^split .*touch a b c.* done/ }).waitFor();
    await checkView(page, 'act-pipeline');
    await page.getByRole('link', { name: 'sum', exact: true }).click();
    await page.getByRole('heading', { name: 'Shard 1' }).waitFor();
    await page.getByRole('row', { name: /^1 b running desk [\d.]+m?s$/ }).waitFor();
    await page.getByRole('link', { name: 'Open the pipeline' }).click();
    await button(page, 'Cancel 2 jobs').click();
    await confirm(page, 'Keep the jobs');
    expect((await sum.status()).state).toBe('running');
    await button(page, 'Cancel 2 jobs').click();
    await confirm(page, 'Cancel the jobs');
    await page.getByRole('row', { name: /^sum .* cancelled/ }).waitFor();
  });

  it('read on the overview, once, why many jobs wait', async () => {
    for (const n of [1, 2, 3, 4, 5]) await run(`payroll-${n}`, 'true', { constraints: { trusted: true } });
    const page = await ui.open('/overview');
    const item = page.getByRole('listitem').filter({ hasText: '5 jobs are unplaceable' });
    const reason = await item.locator('span').innerText();
    await page.getByRole('region', { name: 'Waiting' }).getByText('payroll-5, payroll-4, payroll-3 and 2 more').waitFor();
    await checkView(page, 'act-overview');
    expect((await page.getByRole('main').innerText()).split(reason)).toHaveLength(2);
  });

  it('watch the CPU and memory of a shard and of its device', async () => {
    // Short children do the work, so their CPU time must be counted after their end.
    const script = `seq 500; python3 -c 'import time; x = b"x" * 100 * 2**20; time.sleep(600)' & while :; do seq 2000000 | sha256sum >/dev/null; sleep 0.1; done`;
    const job = await run('hungry', script);
    const page = await ui.open(`/jobs/${job.id}`);
    await page.getByRole('img', { name: /^Memory\. MiB: at most 1\d\d/ }).waitFor();
    await expect.poll(async () => (await job.resources(0))[0]?.times.length, WAIT).toBeGreaterThan(3);
    await page.getByRole('img', { name: /^CPU on desk\. cores: at most/ }).waitFor();
    const [{ cores, deviceName }] = await job.resources(0);
    expect([deviceName, Math.max(...cores.map(Number)) > 0]).toEqual(['desk', true]);
    expect((await ui.grid.corpgrid('jobs', 'hungry', '--shard', '0')).stdout).toMatch(
      /running.*\non desk, the last .*\n +CPU +[▁-█]+ +[\d.]+ cores.*\n +memory +[▁-█]+ +1\d\d/,
    );
    await checkView(page, 'act-shard');
    const curve = await page.getByRole('img', { name: /^CPU on desk/ }).boundingBox();
    expect(curve && curve.y + curve.height, 'a long log does not push the curves out of the window').toBeLessThan(900);
    await job.cancel();

    await page.getByRole('link', { name: 'desk' }).first().click();
    await page
      .getByRole('region', { name: 'CPU and memory' })
      .getByRole('img', { name: /^Load average\. running or waiting processes/ })
      .waitFor();
    await checkView(page, 'act-device');
    expect((await sdk.devices.resources('desk')).memoryBytes.at(-1)).toBeGreaterThan(100 * 2 ** 20);
    expect((await ui.grid.corpgrid('devices', 'desk')).stdout).toMatch(/CPU +[▁-█]+ .*load average\n +memory/);
    const viewer = await connect({ url: ui.grid.url, key: (await ui.createKey({ name: 'vera', role: 'viewer' })).key });
    await expect(viewer.devices.resources('desk')).rejects.toMatchObject({ code: 'FORBIDDEN' });
  });

  it('change a priority, and restart one shard', async () => {
    const long = await run('long', 'echo started; sleep 600', { shards: { count: 2 } });
    await untilRunning(long, 2);
    const [early, urgent] = [await run('early', 'sleep 600'), await run('urgent', 'echo urgent')];
    const page = await ui.open(`/jobs/${urgent.id}`);
    await button(page, 'Priority').click();
    await page.getByRole('spinbutton', { name: 'Priority' }).fill('7');
    await checkView(page, 'act-priority');
    await confirm(page, 'Change the priority');
    await page.getByText(/per shard.*; priority 7/).waitFor();
    expect(await ui.grid.corpgrid('jobs', 'early', '--priority', '-3')).toMatchObject({
      code: 0,
      stdout: expect.stringContaining('priority -3'),
    });
    expect(await ui.grid.corpgrid('jobs', 'early', '--priority', '101')).toMatchObject({ code: 2 });

    // The restart frees a slot, which the urgent job gets before the shard runs again.
    await page.goto(`${ui.grid.url}/jobs/${long.id}?shard=1`);
    await button(page, 'Restart').click();
    await confirm(page, 'Restart the shard');
    expect(await urgent.wait()).toMatchObject({ state: 'done', priority: 7 });
    expect([(await urgent.verify()).ok, (await ui.grid.client.jobSpec(urgent.id)).priority]).toEqual([true, 0]);
    const attempts = async (shard: number) => (await ui.grid.client.shard(long.id, shard)).attempts.map(({ state }) => state);
    await expect.poll(() => attempts(1), WAIT).toEqual(['released', 'leased']);
    expect(await attempts(0)).toEqual(['leased']);
    expect(await ui.grid.corpgrid('retry', 'long', '--shard', '0')).toMatchObject({ code: 0 });
    await expect.poll(() => attempts(0), WAIT).toEqual(['released', 'leased']);
    expect(await ui.grid.corpgrid('retry', 'long', '--shard', '0', '--memory', '1G')).toMatchObject({ code: 2 });
    await expect(early.restartShard(0)).rejects.toMatchObject({ code: 'CONFLICT' });
    await expect(long.restartShard(2)).rejects.toMatchObject({ code: 'NOT_FOUND' });
    await expect(urgent.setPriority(1)).rejects.toMatchObject({ code: 'CONFLICT' });
    expect((await ui.grid.corpgrid('events')).stdout).toMatch(
      /restarted a shard of the job long[^]*changed the priority of the job urgent +priority: 7/,
    );
  });

  it('find jobs by their command, sort them, and cancel and retry many', async () => {
    const jobs: Job[] = [];
    for (const name of ['lime', 'mango', 'kiwi']) jobs.push(await run(name, 'sleep 600 # sweep'));
    const other = await run('other', 'sleep 600');
    const page = await ui.open('/jobs');
    await page.getByLabel('Find a job').fill('sweep');
    await expect.poll(() => names(page)).toEqual(['kiwi', 'mango', 'lime']);
    await page.getByRole('link', { name: 'Job', exact: true }).click();
    await expect.poll(() => names(page)).toEqual(['kiwi', 'lime', 'mango']);
    await page.getByLabel('Select all shown jobs').check();
    await checkView(page, 'act-selected');
    await button(page, 'Cancel 3 jobs').click();
    await confirm(page, 'Cancel the jobs');
    for (const job of jobs) expect((await job.wait()).state).toBe('cancelled');
    expect((await other.status()).state).toBe('running');
    await page.getByRole('dialog').waitFor({ state: 'hidden' });
    for (const name of ['kiwi', 'mango']) await page.getByLabel(`Select ${name}`, { exact: true }).check();
    await button(page, 'Retry 2 jobs').click();
    await checkView(page, 'act-retry-many');
    await confirm(page, 'Retry the jobs');
    await expect.poll(() => names(page), WAIT).toEqual(['kiwi', 'kiwi', 'lime', 'mango', 'mango']);

    const cancelled = await ui.grid.corpgrid('cancel', 'kiwi', 'nosuch', 'mango', '--json');
    expect(cancelled).toMatchObject({ code: 2, stderr: expect.stringContaining('nosuch') });
    expect(JSON.parse(cancelled.stdout)).toMatchObject([
      { name: 'kiwi', state: 'cancelled' },
      { name: 'mango', state: 'cancelled' },
    ]);
    const again = JSON.parse((await ui.grid.corpgrid('retry', 'kiwi', 'lime', '--no-wait', '--json')).stdout) as JobSummary[];
    expect(again).toMatchObject([
      { name: 'kiwi', finishedAt: null },
      { name: 'lime', finishedAt: null },
    ]);
    expect(await sdk.jobs.retry([jobs[1].id, other.id])).toMatchObject([{ status: 'fulfilled' }, { reason: { code: 'CONFLICT' } }]);
    await page.goto(`${ui.grid.url}/jobs?find=broken`);
    await page.getByRole('link', { name: 'broken' }).click();
    await button(page, 'Retry').waitFor();
    await checkView(page, 'act-failed');
  });

  it('choose a builder, see an image and its build, and delete it', async () => {
    const job = await run('in the image', 'echo hello', { environment: { image: `${registry.url.host}/shell:latest` } });
    const page = await ui.open('/jobs');
    await page.getByRole('row', { name: /in the image.*waits for the build of its environment \(job \w{8}\)/ }).waitFor();
    expect((await names(page)).filter((name) => name.startsWith('build '))).toEqual([]);
    const { environment } = await job.setPriority(9);
    expect((await ui.grid.client.job(environment?.build ?? '')).priority).toBe(9);
    await page.goto(`${ui.grid.url}/overview`);
    await page.getByRole('region', { name: 'Needs attention' }).getByText('“Build environments” under “Edit”').first().waitFor();
    expect(await page.getByRole('main').innerText()).not.toContain('`');
    await page.keyboard.press('Control+k');
    await page.getByRole('dialog').getByRole('combobox').fill('builder');
    await page.keyboard.press('Enter');
    await page.getByText('No device is a builder').waitFor();
    await page.goto(`${ui.grid.url}/devices/${device}`);
    await button(page, 'Edit').click();
    await page.getByLabel('Build environments').check();
    await confirm(page, 'Save');
    expect((await job.wait()).state).toBe('done');
    await page.goto(`${ui.grid.url}/environments`);
    await page.getByRole('row', { name: /shell.* ready/ }).waitFor();
    await page.getByRole('region', { name: 'Builders' }).getByRole('link', { name: 'desk' }).waitFor();
    await checkView(page, 'act-environments');
    await page.getByRole('link', { name: 'All builds' }).click();
    await page.getByRole('link', { name: /^build / }).click();
    await page.getByText('The build of an environment').waitFor();
    await page.goto(`${ui.grid.url}/environments`);
    await page.getByRole('button', { name: /^Delete .*shell/ }).click();
    await confirm(page, 'Delete the environment');
    await page.getByText('No environments yet').waitFor();
  });

  it('find a deployment, inspect an entity’s crash, and send it a message', async () => {
    const notes = await deployNotes(ui.grid, 'shopping');
    const page = await ui.open('/jobs');
    await page.getByRole('heading', { name: 'Jobs' }).waitFor();
    await page.keyboard.press('Control+k');
    await page.getByRole('dialog').getByRole('combobox').fill('notes');
    await page.getByRole('option', { name: /^notes/ }).click();
    await page.getByRole('link', { name: 'shopping', exact: true }).first().click();
    await page.getByRole('region', { name: 'Last crash' }).getByText('there is no folder shopping').waitFor();
    await button(page, 'Send a message').click();
    await page.getByRole('combobox', { name: 'Message' }).selectOption('write');
    await page.getByLabel('Payload').fill('eggs');
    await confirm(page, 'Send');
    await page
      .getByRole('dialog')
      .getByText(/not valid JSON/)
      .waitFor();
    await page.getByLabel('Payload').fill('"eggs"');
    await checkView(page, 'act-message');
    await confirm(page, 'Send');
    await page.getByRole('region', { name: 'Reply' }).waitFor();
    await page.getByRole('region', { name: 'State' }).getByText('"eggs"').waitFor();
    await notes.delete();
  });

  it('load and unload a model’s replica, and copy a request', async () => {
    const file = path.join(ui.grid.folder, 'tiny.gguf');
    writeTinyLlama(file);
    expect(await ui.grid.corpgrid('models', 'pull', '--no-trial', file, '--name', 'tiny')).toMatchObject({ code: 0 });
    const page = await ui.open('/models/tiny');
    const replicas = page.getByRole('region', { name: 'Replicas' });
    await button(page.getByRole('region', { name: 'Fit' }), 'Load here').click();
    await page.getByText('ready on 1 device').waitFor();
    await replicas.getByText('1 loaded').waitFor();
    await checkView(page, 'act-model');
    await page.context().grantPermissions(['clipboard-read', 'clipboard-write']);
    await page.getByRole('region', { name: 'From a program' }).getByRole('button', { name: /^Copy/ }).click();
    expect(await page.evaluate('navigator.clipboard.readText()')).toMatch(/\/v1[^]*"tiny"/);
    await button(page.locator('main header').first(), 'Unload').click();
    await replicas.getByText('0 loaded').waitFor();

    await page.getByLabel('Minimum replicas').fill('2');
    await button(page, 'Save settings').click();
    await replicas.getByText(/1 loaded.*a minimum of 2/).waitFor();
    const set = (...flags: string[]) => ui.grid.corpgrid('models', 'set', 'tiny', ...flags);
    expect((await set('--keep-loaded', 'on')).stdout).toContain('--min-replicas 2');
    expect((await set('--keep-loaded', 'off', '--min-replicas', '3')).stderr).toContain('contradict');
    expect((await set('--min-replicas', '0')).stdout).toContain('defaults');
  });

  it('copy a line with the key by selecting it, and make a new machine a builder', async () => {
    const { key } = await ui.createKey({ name: 'new', role: 'submitter', tenant: 'empty' });
    const empty = await ui.open('/jobs', { key });
    await empty.context().grantPermissions(['clipboard-read', 'clipboard-write']);
    await empty.locator('code', { hasText: 'CORPGRID_KEY' }).click();
    await empty.keyboard.press('Control+c');
    expect(await empty.evaluate('navigator.clipboard.readText()')).toBe(`export CORPGRID_URL=${ui.grid.url} CORPGRID_KEY=${key}`);

    const page = await ui.open('/devices/add');
    const [created] = await Promise.all([page.waitForResponse('**/api/tokens'), button(page, 'Create join line').click()]);
    await page.getByText('Waiting for a machine').waitFor();
    await ui.grid.startAgent('server', { environment: { CORPGRID_TOKEN: (await created.json()).token } });
    await button(page, 'Let it build environments').waitFor();
    await checkView(page, 'act-joined');
    await button(page, 'Let it build environments').click();
    await page.getByText('It builds environments.').waitFor();
    expect((await ui.grid.client.builders()).map(({ name }) => name)).toContain('server');
  });
});
