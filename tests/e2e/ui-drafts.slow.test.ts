import { mkdir, writeFile } from 'node:fs/promises';
import path from 'node:path';

import type { Page } from 'playwright-core';
import { beforeAll, expect, it } from 'vitest';

import { serveFile } from '#tests/support/file-server.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { checkView } from './check-view.ts';
import { button, field, loseReply, pressTwice } from './form-steps.ts';
import { addFiles, downloadResults, unfold } from './job-steps.ts';
import { describeRealGridUi } from './real-grid-ui.ts';

describeRealGridUi('drafts and repeated requests', (ui) => {
  beforeAll(async () => {
    await ui.grid.startAgent('ada', { slots: 2, dedicated: true });
    await ui.grid.client.setTenant('sales', {});
  });

  it('keeps drafts across a reload, without secrets and files, until sign-out', async () => {
    const { key } = await ui.createKey({ name: 'drafts', role: 'admin' });
    const page = await ui.open(`/jobs/new#key=${key}`, { key: undefined });
    const stored = (): Promise<string> => page.evaluate('JSON.stringify([sessionStorage, localStorage])');
    const command = page.getByRole('textbox', { name: 'Command' });
    await addFiles(page, { 'word.txt': 'kept' });
    await command.fill('cp word.txt copy.txt');
    await unfold(page, 'Environment');
    await field(page, 'Variables').fill('API_TOKEN=hunter2222');
    await page.reload();
    await page.getByText('Enter or add again: “Variables”; word.txt.').waitFor();
    await page.reload();
    expect(await command.inputValue()).toBe('cp word.txt copy.txt');
    expect(await stored()).not.toContain('hunter2222');
    await addFiles(page, { 'word.txt': 'again' });
    await button(page, 'Submit job').click();
    await page.getByText('Enter or add again: “Variables”.').waitFor();
    await checkView(page, 'draft-missing');
    await button(page, 'Continue without').click();
    await button(page, 'Submit job').click();
    expect((await downloadResults(page)).files).toMatchObject({ 'copy.txt': 'again' });
    expect(await stored()).not.toContain('word.txt');

    await page.goto(`${ui.grid.url}/settings?tab=tenants`);
    await button(page, 'Edit sales').click();
    await field(page, 'Weight').fill('7');
    await field(page, 'Max running').fill('8');
    await field(page, 'Erase from devices when a job ends').check();
    await ui.grid.client.setTenant('sales', { maxRunning: 2, maxGpus: 3 });
    await page.reload();
    await button(page, 'Edit sales').click();
    await page.getByText('Enter or add again: “Max running”, where you had 8.').waitFor();
    await checkView(page, 'draft-dialog');
    await button(page, 'Continue without').click();
    await button(page, 'Save').click();
    await page.getByRole('dialog').waitFor({ state: 'detached' });
    const sales = (await ui.grid.client.tenants()).find(({ name }) => name === 'sales');
    expect(sales).toMatchObject({ weight: 7, maxRunning: 2, maxGpus: 3, eraseAfterJob: true });
    expect(await stored()).not.toContain('draft.');

    await page.goto(`${ui.grid.url}/settings?tab=secrets&create`);
    await field(page, 'Name').fill('HALF');
    await field(page, 'Value').fill('plain words');
    await field(page, 'Tenant').selectOption('sales');
    await field(page, 'Shared').uncheck();
    await page.reload();
    await expect.poll(() => field(page, 'Name').inputValue()).toBe('HALF');
    await expect.poll(() => field(page, 'Tenant').inputValue()).toBe('sales');
    await expect.poll(() => field(page, 'Shared').isChecked()).toBe(false);
    expect(await stored()).not.toContain('plain words');
    await page.goto(`${ui.grid.url}/jobs`);
    await button(page, 'Signed in as drafts').click();
    await button(page, 'Sign out').click();
    await page.getByRole('heading', { name: 'Sign in' }).waitFor();
    expect(await stored()).not.toContain('HALF');
  });

  it('keeps the chosen job file after a reload, although another one is added first', async () => {
    const jobOf = (text: string): string => JSON.stringify({ version: 1, name: text, run: `echo ${text} > out.txt` });
    const page = await ui.open('/jobs/new?from=file');
    await addFiles(page, { 'job.json': jobOf('first'), 'other.json': jobOf('chosen') });
    await page.getByRole('combobox', { name: 'Job file' }).selectOption('other.json');
    await page.reload();
    await addFiles(page, { 'job.json': jobOf('first') });
    await addFiles(page, { 'other.json': jobOf('chosen') });
    await button(page, 'Submit job').click();
    expect((await downloadResults(page)).files).toMatchObject({ 'out.txt': 'chosen\n' });
  });

  it('changes one step of a schedule, and undoes no change of it from elsewhere', async () => {
    const steps = {
      make: { run: 'echo old > a.txt', outputs: ['a.txt'] },
      use: { run: 'cp a.txt b.txt', from: ['make'], outputs: ['b.txt'] },
    };
    const file = { version: 1, jobs: steps };
    const page = await ui.open('/jobs/new?schedule&from=file');
    await field(page, 'Name of the schedule').fill('steps');
    await field(page, 'Cron expression').fill('30 2 29 2 *');
    await addFiles(page, { 'job.json': JSON.stringify(file) });
    await pressTwice(page, '**/api/schedules/steps*', button(page, 'Save the schedule'));
    async function edit(step: string, command: string): Promise<Page> {
      const tab = await ui.open('/schedules/steps');
      await button(tab, 'Edit').click();
      await tab.getByRole('dialog').getByRole('link', { name: step, exact: true }).click();
      await tab.getByRole('textbox', { name: 'Command' }).fill(command);
      return tab;
    }
    const [first, second, stale] = [
      await edit('make', 'echo new > a.txt'),
      await edit('use', 'cat a.txt a.txt > b.txt'),
      await edit('make', 'true'),
    ];
    await checkView(first, 'schedule-step');
    // The form for a new job has the same path.
    await first.keyboard.press('Control+k');
    await first.getByRole('option', { name: 'Submit a job' }).click();
    await first.getByRole('heading', { name: 'New job' }).waitFor();
    await first.goBack();
    for (const tab of [second, first]) {
      await button(tab, 'Save the schedule').click();
      await tab.waitForURL('**/schedules');
    }
    await button(stale, 'Save the schedule').click();
    await stale.getByText('has changed this job of the schedule steps meanwhile').waitFor();
    await stale.reload();
    await stale.getByText('where you had true').waitFor();
    expect(await stale.getByRole('textbox', { name: 'Command' }).inputValue()).toBe('echo new > a.txt');
    const { lastRun } = await ui.grid.client.controlSchedule('steps', 'run');
    await page.goto(`${ui.grid.url}/jobs/${lastRun?.jobs[1]}`);
    expect((await downloadResults(page)).files).toMatchObject({ 'b.txt': 'new\nnew\n' });
  });

  it('leaves a schedule to its owner if an admin changes only its time in the job form', async () => {
    const { key } = await ui.createKey({ name: 'ann', role: 'submitter' });
    const own = await ui.open('/jobs/new?schedule', { key });
    await field(own, 'Name of the schedule').fill('anns');
    await field(own, 'Cron expression').fill('0 2 29 2 *');
    await own.getByRole('textbox', { name: 'Command' }).fill('true');
    await loseReply(own, '**/api/schedules/anns*');
    await button(own, 'Save the schedule').click();
    await own.getByText('The grid did not answer').waitFor();
    await own.reload();
    await button(own, 'Save the schedule').click();
    await own.waitForURL('**/schedules');
    for (const [label, typed, owner] of [
      ['Cron expression', '0 3 29 2 *', { name: 'ann' }],
      ['Command', 'false', { isBySubmitter: true }],
    ] as const) {
      const page = await ui.open('/jobs/new?schedule&replace=anns');
      await page.getByRole('textbox', { name: label }).fill(typed);
      await button(page, 'Save the schedule').click();
      await page.waitForURL('**/schedules');
      expect(await ui.grid.client.schedule('anns')).toMatchObject({ cron: '0 3 29 2 *', key: owner });
    }
  });

  it('keeps the draft of a dialog that asks for a confirmation', async () => {
    const page = await ui.open('/schedules/anns');
    await button(page, 'Edit').click();
    await field(page, 'Runs to keep').fill('33');
    await page.reload();
    await button(page, 'Edit').click();
    await expect.poll(() => field(page, 'Runs to keep').inputValue()).toBe('33');
  });

  it('creates a tenant although the reply is lost, and overwrites no resource with a new one', async () => {
    const page = await ui.open('/settings?tab=tenants&create');
    await field(page, 'Name').fill('fresh');
    await pressTwice(page, '**/api/tenants/fresh', button(page, 'Create the tenant'));
    await page.getByRole('dialog').waitFor({ state: 'detached' });
    await ui.grid.client.setResource('matlab', 10);
    await page.goto(`${ui.grid.url}/settings?tab=resources&create`);
    await field(page, 'Name').fill('matlab');
    await field(page, 'Count').fill('1');
    await button(page, 'Save').click();
    await page.getByText('resource matlab exists already').waitFor();
  });

  it('lets only one of several people create a shared secret at the same time', async () => {
    const { client } = ui.grid;
    const create = (owner: string) => client.setSecret('RACED', `of ${owner}`, undefined, { owner, shared: true, create: true });
    const outcomes = await Promise.allSettled(['ann', 'bob', 'cy'].map(create));
    const created = outcomes.flatMap((outcome) => (outcome.status === 'fulfilled' ? outcome.value : []));
    expect(created).toHaveLength(1);
    expect((await client.secrets()).filter(({ name }) => name === 'RACED')).toEqual(created);
  });

  it('submits a job and creates a key once, although the reply is lost and the page and the coordinator restart', async () => {
    const page = await ui.open('/jobs/new');
    async function pressAcrossReload(url: string, name: string): Promise<void> {
      await loseReply(page, url);
      await button(page, name).click();
      await page.getByRole('alert').getByText('The grid did not answer').waitFor();
      if (url.endsWith('keys')) await ui.grid.coordinator.kill().then(() => ui.grid.restartCoordinator());
      await page.reload();
      await page.getByText('The form has your earlier input').waitFor();
      await button(page, name).click();
    }
    await page.getByRole('textbox', { name: 'Command' }).fill('echo once');
    await pressAcrossReload('**/api/jobs', 'Submit job');
    await page.waitForURL(/jobs\/[\da-f-]{36}/);
    expect((await ui.grid.client.get<{ name: string }[]>('/api/jobs')).filter(({ name }) => name === 'echo')).toHaveLength(1);

    const late = await ui.open('/jobs/new');
    await late.getByRole('textbox', { name: 'Command' }).fill('date');
    await loseReply(late, '**/api/jobs');
    await button(late, 'Submit job').click();
    await late.getByText('The grid did not answer').waitFor();
    await late.clock.setSystemTime(Date.now() + 11 * 60_000);
    await late.reload();
    await button(late, 'Submit job').click();
    await late.waitForURL(/jobs\/[\da-f-]{36}/);
    expect((await ui.grid.client.get<{ name: string }[]>('/api/jobs')).filter(({ name }) => name === 'date')).toHaveLength(2);
    await late.close();

    await page.goto(`${ui.grid.url}/settings?tab=keys&create`);
    await field(page, 'Name').fill('restarted');
    await pressAcrossReload('**/api/keys', 'Create the key');
    await button(page, 'Create the key').waitFor({ state: 'detached' });
    expect((await ui.grid.client.keys()).filter(({ name }) => name === 'restarted')).toHaveLength(1);
  });

  it('signs out a tab that is away, and leaves no response in the browser’s cache', async () => {
    const [own, other] = [await ui.createKey({ name: 'here', role: 'admin' }), await ui.createKey({ name: 'away', role: 'submitter' })];
    const page = await ui.open(`/jobs#key=${own.key}`, { key: undefined });
    await button(page, 'Signed in as here').waitFor();
    const tab = await page.context().newPage();
    await tab.goto(`${ui.grid.url}/jobs#key=${other.key}`);
    await button(tab, 'Signed in as away').waitFor();
    await tab.goto('about:blank');
    await button(page, 'Signed in as here').click();
    await button(page, 'Sign out').click();
    await page.getByRole('heading', { name: 'Sign in' }).waitFor();
    await tab.goBack();
    await tab.getByRole('heading', { name: 'Sign in' }).waitFor();
    expect(await tab.evaluate(`fetch('/api/whoami', { cache: 'force-cache' }).then(({ status }) => status)`)).toBe(401);
  });

  it('keeps a tab’s dialog when its user signs in again in another, and ends both sessions at sign-out', async () => {
    const link = async (): Promise<string> => (await ui.grid.client.post<{ path: string }>('/api/sign-in/links')).path;
    const page = await ui.open(await link(), { key: undefined });
    await page.getByRole('link', { name: 'Settings' }).click();
    const first = await page.evaluate<string>(`localStorage.getItem('corpgrid.key')`);
    await button(page, 'Create a key').click();
    await field(page, 'Name').fill('shown');
    await button(page, 'Create the key').click();
    const secret = page
      .getByRole('dialog')
      .getByText(/cg_\w+/)
      .first();
    await secret.waitFor();
    const tab = await page.context().newPage();
    const second = ui.grid.url + (await link());
    await Promise.all([page.waitForResponse('**/api/whoami'), tab.goto(second)]);
    await tab.getByRole('button', { name: /Signed in as/ }).click();
    expect(await secret.isVisible()).toBe(true);
    await button(tab, 'Sign out').click();
    await expect
      .poll(async () => (await fetch(`${ui.grid.url}/api/whoami`, { headers: { authorization: `Bearer ${first}` } })).status, {
        timeout: 60_000,
      })
      .toBe(401);
  });

  it('fixes and retries a job that has a notice target, with a folder that was picked before a file', async () => {
    await ui.grid.client.setTenant('default', { allowHosts: ['127.0.0.1:9'] });
    const page = await ui.open('/jobs/new');
    const folder = path.join(ui.grid.folder, 'photos');
    await mkdir(folder);
    await writeFile(path.join(folder, 'a.txt'), 'a');
    await page.getByLabel('Folder to add').setInputFiles(folder);
    const [chooser] = await Promise.all([page.waitForEvent('filechooser'), button(page, 'Add files').click()]);
    // A real file dialog takes the focus.
    await page.evaluate(`dispatchEvent(new Event('blur'))`);
    await chooser.setFiles({ name: 's.sh', mimeType: 'text/plain', buffer: Buffer.from('[ $1 = 1 ]') });
    await field(page, 'Run').selectOption('array');
    await field(page, 'Indexes').fill('1-2');
    await page.getByRole('textbox', { name: 'Command' }).fill('sh s.sh {index}');
    await unfold(page, 'Notices');
    await field(page, 'Notify').fill('http://127.0.0.1:9/hook');
    await button(page, 'Submit job').click();
    await button(page, 'Fix and retry').click();
    await addFiles(page, { 's.sh': 'true' });
    await button(page, 'Submit job').click();
    await page.getByText(/1 result inherited/).waitFor();
  });

  it('hides a dismissed pull in every browser', async () => {
    const server = await serveFile(Buffer.from('no model'));
    const { id } = await ui.grid.client.pullModel({ source: `${server.url}/bad.gguf`, name: 'bad' });
    await waitUntil('the pull fails', async () => (await ui.grid.client.pull(id)).state === 'failed');
    await server.close();
    const pages = [await ui.open('/models'), await ui.open('/models')];
    const [mine, theirs] = pages.map((page) => button(page, 'Dismiss the pull of bad'));
    await theirs?.waitFor();
    await mine?.click();
    await expect.poll(() => theirs?.count(), { timeout: 60_000 }).toBe(0);
  });
});
