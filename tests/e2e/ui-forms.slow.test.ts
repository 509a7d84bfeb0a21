import { readFile } from 'node:fs/promises';
import path from 'node:path';

import type { Page } from 'playwright-core';
import { beforeAll, expect, it } from 'vitest';

import type { Deployment } from '#sdk/index.ts';
import { serveFile } from '#tests/support/file-server.ts';
import { writeScriptedLlama } from '#tests/support/gguf/scripted-llama.ts';
import { deployNotes } from '#tests/support/notes-deployment.ts';
import { QWEN_3 } from '#tests/support/thinking-templates.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { checkView } from './check-view.ts';
import { button, field, pressTwice } from './form-steps.ts';
import { addFiles, downloadResults, unfold } from './job-steps.ts';
import { describeRealGridUi } from './real-grid-ui.ts';

const NOTES = { name: 'notes' };

interface EditForm {
  readonly page: string;
  /** The buttons that open and save it. */
  readonly buttons: readonly [open: string | null, save: string];
  readonly write: (values: never) => Promise<unknown>;
  readonly read: () => Promise<unknown>;
  /** For each field: its value when the form opens, and the one that it gets from elsewhere. */
  readonly fields: Readonly<Record<string, readonly [unknown, unknown]>>;
  /** Each is one try. With two of them, every field is changed from elsewhere while another is saved. */
  readonly edits: readonly (readonly [label: string, typed: string, stored: object])[];
}

describeRealGridUi('forms and tabs', (ui) => {
  let notes: Deployment;
  let device: string;

  beforeAll(async () => {
    const { client, folder } = ui.grid;
    ({ device } = await ui.grid.startAgent('ada', { slots: 2, dedicated: true }));
    notes = await deployNotes(ui.grid, 'first');
    for (const name of ['lab', 'office']) await client.createPool({ name, tenants: ['default'] });
    writeScriptedLlama(path.join(folder, 'tiny.gguf'), { template: QWEN_3, reply: 'Hello' });
    const server = await serveFile(await readFile(path.join(folder, 'tiny.gguf')));
    await client.pullModel({ source: `${server.url}/tiny.gguf`, name: 'tiny', trial: false });
    await waitUntil('the model is stored', async () => (await client.models()).length > 0);
    await server.close();
  });

  it('replaces a schedule from a filled form, and keeps its times, files, notices and other settings', async () => {
    const { client } = ui.grid;
    await client.setTenant('default', { allowHosts: ['127.0.0.1:9'] });
    const page = await ui.open('/jobs/new?schedule');
    await field(page, 'Name of the schedule').fill('nightly');
    await field(page, 'Cron expression').fill('30 2 29 2 *');
    await field(page, 'Runs to keep').fill('7');
    await addFiles(page, { 'run.sh': 'cat word.txt > "$1"', 'word.txt': 'old' });
    await page.getByRole('textbox', { name: 'Command' }).fill('sh run.sh out.txt {date}');
    await unfold(page, 'Notices');
    await field(page, 'Notify').fill('http://127.0.0.1:9/secret');
    await field(page, 'Report').selectOption('failure');
    await button(page, 'Save the schedule').click();
    await page.getByRole('link', { name: 'nightly' }).waitFor();
    await page.goBack();
    expect(await field(page, 'Name of the schedule').inputValue()).toBe('');
    await page.goForward();
    await page.getByRole('link', { name: 'nightly' }).click();
    await button(page, 'Edit').click();
    await page.getByRole('link', { name: 'replace the schedule' }).click();
    await page.getByRole('textbox', { name: 'Command' }).waitFor();
    const labels = ['Cron expression', 'Runs to keep', 'Command'];
    expect(await Promise.all(labels.map((label) => field(page, label).and(page.locator('input, textarea')).inputValue()))).toEqual([
      '30 2 29 2 *',
      '7',
      'sh run.sh out.txt {date}',
    ]);
    await client.changeSchedule('nightly', { overlap: 'allow' });
    await addFiles(page, { 'word.txt': 'new' });
    await checkView(page, 'schedule-replace');
    await button(page, 'Save the schedule').click();
    await page.waitForURL('**/schedules');
    const notify = [{ to: '127.0.0.1:9', on: 'failure' }];
    expect(await client.schedule('nightly')).toMatchObject({
      cron: '30 2 29 2 *',
      keep: 7,
      overlap: 'allow',
      notify,
      steps: [{ commandLine: expect.stringContaining('{date}') }],
    });

    await page.getByRole('link', { name: 'nightly' }).click();
    await pressTwice(page, '**/schedules/nightly/run*', button(page, 'Run now'));
    const { runs } = await client.schedule('nightly');
    expect(runs).toHaveLength(1);
    await page.goto(`${ui.grid.url}/jobs/${runs[0]?.jobs[0]}`);
    expect((await downloadResults(page)).files).toMatchObject({ 'out.txt': 'new' });
  });

  it('saves only the edited field of every edit form', { timeout: 400_000 }, async () => {
    const { client } = ui.grid;
    const { id } = await ui.createKey({ name: 'kim', role: 'submitter', tenant: 'sales' });
    const named = async (list: Promise<readonly { name: string }[]>, name: string) => (await list).find((one) => one.name === name);
    const forms: EditForm[] = [
      {
        page: '/settings?tab=tenants',
        buttons: ['Edit sales', 'Save'],
        write: (values) => client.setTenant('sales', values),
        read: () => named(client.tenants(), 'sales'),
        fields: {
          weight: [1, 2],
          maxRunning: [null, 3],
          maxGpus: [1, 4],
          storageBytes: [2 ** 30, 2 ** 31],
          keepDays: [null, 9],
          allowHosts: [[], ['a.test:443']],
          pools: [[], ['lab']],
          cacheSeconds: [60, 120],
          eraseAfterJob: [false, true],
          forbidExec: [false, true],
          shareWork: [false, true],
        },
        edits: [
          ['Weight', '5', { weight: 5 }],
          ['Storage quota in GiB', '0.5', { storageBytes: 2 ** 29 }],
          ['Allowed hosts', 'b.test', { allowHosts: ['a.test:443', 'b.test:443'] }],
        ],
      },
      {
        page: '/settings?tab=pools',
        buttons: ['Edit office', 'Save'],
        write: (values) => client.changePool('office', values),
        read: () => named(client.pools(), 'office'),
        fields: { tenants: [['default'], ['sales']], peers: [false, true], temporaryBuilders: [false, true], makeRoom: [null, 'off'] },
        edits: [
          ['Admitted tenants', '*', { tenants: ['*', 'sales'] }],
          ['Let the devices that its autoscaler starts build environments', 'check', {}],
        ],
      },
      {
        page: '/settings?tab=limits',
        buttons: ['Edit the limits of lab', 'Save'],
        write: (limits) => client.changePool('lab', { limits }),
        read: async () => (await client.pools()).find(({ name }) => name === 'lab')?.limits,
        fields: {
          cores: [1, 2],
          memoryMiB: [5, 900],
          suspendedMemoryMiB: [null, 0],
          diskMiB: [null, 800],
          bandwidthMbit: [null, 5],
          paging: [null, 'forbid'],
          metered: [null, 'allow'],
          hours: [null, 'Sat-Sun'],
          stayAwake: [null, 'on'],
          wake: [null, 'off'],
          ownerAny: [null, 'forbid'],
          modelsInUse: [null, 'forbid'],
          exec: [null, 'forbid'],
        },
        edits: [
          ['Cores', '8', { cores: 8 }],
          ['Memory in GiB', '2', { memoryMiB: 2_048 }],
        ],
      },
      {
        page: '/settings?tab=keys',
        buttons: ['Limits of kim', 'Save'],
        write: (values) => client.changeKeyLimits(id, values),
        read: async () => ({ ...(await named(client.keys(), 'kim')), ...(await client.keyLimits(id)) }),
        fields: {
          maxPriority: [null, 3],
          maxCores: [1, 2],
          requestsPerMinute: [1, 2],
          tokensPerMinute: [null, 4],
          monthlyTokens: [5, null],
        },
        edits: [
          ['Cores at once', '8', { maxCores: 8 }],
          ['Tokens per minute', '9', { tokensPerMinute: 9 }],
        ],
      },
      {
        page: '/settings?tab=secrets',
        buttons: ['Replace TOKEN', 'Save the secret'],
        write: (access) => client.setSecret('TOKEN', 'earlier', undefined, access),
        read: () => named(client.secrets(), 'TOKEN'),
        fields: { shared: [true, false] },
        edits: [['Value', 'later', {}]],
      },
      {
        page: '/usage',
        buttons: ['Edit prices', 'Save'],
        write: (prices) => client.setPrices(prices),
        read: async () => (await client.prices()).prices,
        fields: {
          currency: ['USD', 'EUR'],
          coreHour: [1, 2],
          gpuHour: [0, 3],
          millionPromptTokens: [0, 4],
          millionCompletionTokens: [0, 5],
        },
        edits: [
          ['Per core-hour', '', { coreHour: 0 }],
          ['Currency', 'chf', { currency: 'CHF' }],
        ],
      },
      {
        page: '/deployments/notes',
        buttons: ['Limits', 'Save the limits'],
        write: (limits) => client.setDeploymentLimits(NOTES, limits),
        read: async () => (await client.deployment(NOTES)).limits,
        fields: { entities: [null, 50], bytes: [null, 2 ** 30] },
        edits: [
          ['Stored entities', '70', { entities: 70 }],
          ['State, in GiB', '2', { bytes: 2 ** 31 }],
        ],
      },
      {
        page: '/schedules/nightly',
        buttons: ['Edit', 'Save the schedule'],
        write: (values) => client.changeSchedule('nightly', values),
        read: () => client.schedule('nightly'),
        fields: {
          cron: ['0 2 29 2 *', '0 3 29 2 *'],
          timeZone: ['UTC', 'Asia/Tokyo'],
          missed: ['once', 'skip'],
          overlap: ['skip', 'wait'],
          keep: [null, 4],
        },
        edits: [
          ['Runs to keep', '9', { keep: 9 }],
          ['Time zone', 'Europe/Rome', { timeZone: 'Europe/Rome' }],
        ],
      },
      {
        page: '/models/tiny',
        buttons: [null, 'Save settings'],
        write: (values) => client.configureModel('tiny', values),
        read: async () => (await client.models())[0]?.settings,
        fields: {
          sequences: [1, 2],
          sampling: [{ topK: 1 }, { topK: 2 }],
          system: ['', 'Be brief'],
          aliases: [[], ['small']],
          drafts: [true, false],
          trustedOnly: [false, true],
          sites: [[], ['x']],
          pools: [[], ['lab']],
        },
        edits: [
          ['Aliases', 'little', { aliases: ['small', 'little'] }],
          ['System prompt', 'Be kind', { system: 'Be kind' }],
        ],
      },
      {
        page: `/devices/${device}`,
        buttons: ['Edit', 'Save'],
        write: (values) => client.changeDevice(device, values),
        read: async () => ({ ...(await client.device(device)), builder: (await client.builders()).length > 0 }),
        fields: { name: ['ada', 'grace'], pools: [[], ['lab']], trusted: [false, true], builder: [false, true] },
        edits: [
          ['Name', 'joan', { name: 'joan' }],
          ['Pools', 'office', { pools: ['lab', 'office'] }],
        ],
      },
    ];
    const page = await ui.open('/');
    for (const {
      buttons: [open, save],
      ...form
    } of forms) {
      const values = (n: 0 | 1) => Object.fromEntries(Object.entries(form.fields).map(([name, both]) => [name, both[n]]));
      for (const [label, typed, stored] of form.edits) {
        await form.write(values(0) as never);
        await page.goto(ui.grid.url + form.page);
        if (open !== null) await button(page, open).click();
        const input = page.locator('form:visible').getByLabel(label, { exact: true });
        await (typed === 'check' ? input.check() : input.fill(typed));
        await form.write(values(1) as never);
        const [response] = await Promise.all([
          page.waitForResponse((each) => each.request().method() !== 'GET' && each.url().includes('/api/')),
          button(page, save).click(),
        ]);
        expect(response.status(), await response.text()).toBe(200);
        expect(await form.read(), `${form.page}, ${label}`).toMatchObject({ ...values(1), ...stored });
      }
      await form.write(values(0) as never);
    }
  });

  it('shows a model’s unsaved settings as such after a reload', async () => {
    const page = await ui.open('/models/tiny');
    await field(page, 'Run only on trusted devices').check();
    await ui.grid.client.configureModel('tiny', { aliases: ['fast'] });
    await page.reload();
    await button(page, 'Reset the form').waitFor();
    expect([await field(page, 'Run only on trusted devices').isChecked(), await field(page, 'Aliases').inputValue()]).toEqual([
      true,
      'fast',
    ]);
    await button(page, 'Reset the form').click();
    expect(await field(page, 'Run only on trusted devices').isChecked()).toBe(false);
  });

  it('changes nothing of a device if one field is refused', async () => {
    const page = await ui.open(`/devices/${device}`);
    await button(page, 'Edit').click();
    await field(page, 'Build environments').check();
    await page.getByRole('dialog').getByLabel('Pools').fill('unknown');
    await button(page, 'Save').click();
    await page
      .getByRole('alert')
      .getByText(/“Pools”: .*no pool unknown/)
      .waitFor();
    expect(await ui.grid.client.builders()).toEqual([]);
  });

  it('shows sizes as they were typed, and errors with the form’s labels and units', async () => {
    const page = await ui.open('/settings?tab=tenants');
    await button(page, 'Edit default').click();
    await field(page, 'Storage quota in GiB').fill('10.005');
    await button(page, 'Save').click();
    await page.getByRole('row', { name: /default.*10 GiB/ }).waitFor();
    await button(page, 'Edit default').click();
    expect(await field(page, 'Storage quota in GiB').inputValue()).toBe('10.005');

    await page.goto(`${ui.grid.url}/settings?tab=limits`);
    await button(page, 'Edit the limits of lab').click();
    expect(await field(page, 'Memory in GiB').getAttribute('min')).toBe('0.001');

    await page.goto(`${ui.grid.url}/devices/${device}`);
    await button(page, 'Drain').click();
    await field(page, 'Grace period in seconds').fill('100000');
    await page.keyboard.press('Enter');
    await page.getByText('“Grace period in seconds”: must be at most 86400.').waitFor();
    await checkView(page, 'form-error');

    await page.goto(`${ui.grid.url}/jobs/new?schedule`);
    await field(page, 'Name of the schedule').fill('nightly');
    await page.getByRole('textbox', { name: 'Command' }).fill('true');
    await button(page, 'Save the schedule').click();
    await page.getByText('Choose another name, or add “Replace a schedule of this name”.').waitFor();
    await page.getByRole('textbox', { name: 'Command' }).fill('sh absent.sh');
    await button(page, 'Save the schedule anyway').waitFor();
  });

  it('calls a deployment without an entity, once although the reply is lost', async () => {
    const page = await ui.open('/deployments/notes');
    await button(page, 'Send a message').click();
    expect(await field(page, 'Message').locator('option').allInnerTexts()).toEqual(expect.arrayContaining(['write', 'archive']));
    await field(page, 'Entity id').fill('second');
    await field(page, 'Message').selectOption('write');
    await field(page, 'Payload').fill('"milk"');
    await checkView(page, 'send-message');
    await pressTwice(page, '**/notes/note/second*', button(page, 'Send'));
    await page.getByRole('region', { name: 'Reply' }).waitFor();
    const lines = async () => JSON.parse((await notes.entity('note', 'second')).state ?? '').lines;
    expect(await lines()).toEqual(['milk']);
    await button(page, 'Send a message').click();
    await button(page, 'Send').click();
    await expect.poll(lines).toEqual(['milk', 'milk']);
  });

  it('creates one key and one version although the reply is lost', async () => {
    const page = await ui.open('/settings?tab=keys&create');
    await field(page, 'Name').fill('once');
    await pressTwice(page, '**/api/keys', button(page, 'Create the key'));
    expect((await ui.grid.client.keys()).filter(({ name }) => name === 'once')).toHaveLength(1);

    await page.goto(`${ui.grid.url}/deployments/notes?tab=versions`);
    await button(page, 'Roll back to version 1').click();
    await pressTwice(page, '**/rollback*', button(page.getByRole('dialog'), 'Roll back'));
    expect((await ui.grid.client.deployment(NOTES)).versions).toHaveLength(3);
  });

  it('keeps the files and the command of a job form while the user is on another page', async () => {
    const page = await ui.open('/jobs/new');
    const command = page.getByRole('textbox', { name: 'Command' });
    async function leaveAndReturn(): Promise<void> {
      await page.getByRole('main').getByRole('link', { name: 'Jobs' }).click();
      await page.getByRole('heading', { name: 'Jobs', exact: true }).waitFor();
      await page.goBack();
    }
    await command.fill('true');
    await leaveAndReturn();
    await button(page, 'Reset the form').click();
    expect(await command.inputValue()).toBe('');

    await addFiles(page, { 'word.txt': 'kept' });
    await command.fill('cp word.txt copy.txt');
    await leaveAndReturn();
    await button(page, 'Reset the form').waitFor();
    await checkView(page, 'job-draft');
    const renewed = page.waitForResponse('**/api/whoami');
    await (await page.context().newPage()).goto(ui.grid.url + (await ui.grid.client.post<{ path: string }>('/api/sign-in/links')).path);
    await renewed;
    await button(page, 'Reset the form').waitFor();
    await button(page, 'Submit job').click();
    expect((await downloadResults(page)).files).toMatchObject({ 'copy.txt': 'kept' });
  });

  it('shows a machine only to the admin whose join line it used', async () => {
    const [mine, theirs] = [await ui.open('/devices/add'), await ui.open('/devices/add')];
    await button(mine, 'Create join line').click();
    await mine.getByRole('tab', { name: 'CorpGrid is installed' }).waitFor();
    await unfold(theirs, 'More options');
    await field(theirs, 'Release key').fill('a'.repeat(64));
    const [created] = await Promise.all([theirs.waitForResponse('**/api/tokens'), button(theirs, 'Create join line').click()]);
    await theirs.getByText('Waiting for a machine').waitFor();
    expect(await theirs.getByRole('tab').allInnerTexts()).toEqual(['Linux and macOS', 'Windows (PowerShell)']);
    const looked = mine.waitForResponse('**/trust');
    await ui.grid.startAgent('a-machine-with-a-name-that-is-wider-than-a-phone', {
      environment: { CORPGRID_TOKEN: (await created.json()).token },
    });
    await button(theirs, 'Let it build environments').waitFor();
    await checkView(theirs, 'joined');
    await (await looked).finished();
    await checkView(mine, 'not-joined');
    expect(await mine.getByRole('status').last().innerText()).toContain('Waiting for a machine');
  });

  it('shows the same conversation in two tabs, undoes a deletion, and clears both tabs at sign-out', async () => {
    const { key } = await ui.createKey({ name: 'tabs', role: 'admin' });
    const first = await ui.open(`/playground#key=${key}`, { key: undefined });
    async function send(page: Page, text: string): Promise<void> {
      await field(page, 'Message').fill(text);
      await button(page, 'Send').click();
      await page.getByRole('log').getByText(text).waitFor();
      await button(page, 'Edit last message').waitFor();
    }
    await send(first, 'One?');
    const second = await first.context().newPage();
    await second.goto(first.url());
    await second.getByRole('log').getByText('One?').waitFor();
    await send(first, 'Two?');
    await second.getByRole('log').getByText('Two?').waitFor();
    await send(second, 'Three?');
    await button(first, 'Edit last message').click();
    await checkView(first, 'playground-undo');
    await button(first, 'Undo').click();
    await button(first, 'Delete the conversation One?').click();
    await second.getByRole('log').getByText('One?').waitFor({ state: 'detached' });
    await button(first, 'Undo').click();
    await second.getByRole('link', { name: /One\?/ }).click();
    await expect.poll(() => second.getByRole('log').innerText()).toMatch(/One\?[^]*Two\?[^]*Three\?/);

    // The second click lands on Stop.
    await first.getByRole('link', { name: /One\?/ }).click();
    await first.route('**/v1/chat/completions', () => {});
    await field(first, 'Message').fill('Four?');
    await button(first, 'Send').dblclick();
    expect(await first.getByRole('log').getAttribute('aria-busy')).toBe('true');

    await button(second, 'Signed in as tabs').click();
    await button(second, 'Sign out').click();
    await second.getByRole('dialog').getByText('This deletes 1 conversation').waitFor();
    await checkView(second, 'sign-out');
    await button(second, 'Stay signed in').click();
    await second.getByRole('log').getByText('One?').waitFor();
    await button(second, 'Signed in as tabs').click();
    await button(second, 'Sign out').click();
    await button(second, 'Delete and sign out').click();
    for (const page of [first, second]) await page.getByRole('heading', { name: 'Sign in' }).waitFor();
    await expect.poll(() => first.evaluate('Object.keys(localStorage).filter((name) => /key|conversations/.test(name))')).toEqual([]);
    expect((await fetch(`${ui.grid.url}/api/whoami`, { headers: { authorization: `Bearer ${key}` } })).status).toBe(200);
  });

  it('signs in only its own tab with a colleague’s invitation, unless the stored key has ended', async () => {
    const { client } = ui.grid;
    const invitation = async (name: string): Promise<string> =>
      `${ui.grid.url}/#code=${(await client.createLoginCode((await ui.createKey({ name, role: 'submitter' })).key)).code}`;
    const own = await ui.createKey({ name: 'boss', role: 'admin' });
    const page = await ui.open('/jobs', { key: own.key });
    const tab = await page.context().newPage();
    await tab.goto(await invitation('colleague'));
    await button(tab, 'Signed in as colleague').waitFor();
    await tab.reload();
    await button(tab, 'Use this key in all tabs').waitFor();
    await checkView(tab, 'own-key');
    await tab.close();
    await page.reload();
    await button(page, 'Signed in as boss').waitFor();

    await page.goto(`${ui.grid.url}/theme.js`);
    await client.post(`/api/keys/${own.id}/revoke`);
    await page.goto(await invitation('successor'));
    await button(page, 'Signed in as successor').waitFor();
    const later = await page.context().newPage();
    await later.goto(ui.grid.url);
    await button(later, 'Signed in as successor').waitFor();

    await later.goto(await invitation('deputy'));
    await button(later, 'Use this key in all tabs').click();
    await button(page, 'Signed in as deputy').waitFor();
  });
});
