import { createHash, randomBytes, randomUUID } from 'node:crypto';
import { readFile, rm, writeFile } from 'node:fs/promises';
import path from 'node:path';

import type { Browser, Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, describe, expect, it } from 'vitest';

import { ensureUiBuilt } from '#bin/launcher/build-ui.ts';
import { objectFile } from '#runtime/objects/disk-reader.ts';
import { followJob } from '#sdk/client/follow-job.ts';
import { packDefinition } from '#sdk/client/pack-job.ts';
import { submitPacked } from '#sdk/client/submit-job.ts';
import { findBrowser, lanUrlOf, startBrowser, visit, type Visit } from '#tests/support/browser.ts';
import { startGrid, type Grid } from '#tests/support/grid.ts';
import { seededBytes } from '#tests/support/seeded-bytes.ts';
import { folderWith, type Files } from '#tests/support/packed-jobs.ts';
import { startGarage } from '#tests/support/garage-server.ts';

import { checkView } from './check-view.ts';
import { addFiles, downloadResults, unfold } from './job-steps.ts';

/** The job pages against a real coordinator with real agents. */

const MARKUP = '<img src=x onerror="document.title=1"><script>document.title=1</script>';
const PNG = 'iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR42mNkYPhfDwAChwGA60e6kgAAAABJRU5ErkJggg==';
const SMALL = { limits: { memoryMiB: 64 } };

describe.skipIf(findBrowser() === null)('the job pages', () => {
  let grid: Grid;
  let browser: Browser;
  const visits: Visit[] = [];

  beforeAll(async () => {
    await ensureUiBuilt();
    grid = await startGrid({ ui: true });
    for (const name of ['ada', 'blaise']) await grid.startAgent(name, { slots: 1 });
    browser = await startBrowser();
  });
  afterEach(async () => {
    const ended = visits.splice(0);
    for (const { context } of ended) await context.close();
    for (const job of await grid.client.jobs()) if (job.finishedAt === null) await grid.client.control(job.id, 'cancel');
    expect(ended.flatMap(({ complaints }) => complaints)).toEqual([]);
  });
  afterAll(async () => {
    await browser?.close();
    await grid?.end();
  });

  async function go(where: string, { url = grid.url, key = grid.adminKey } = {}): Promise<Page> {
    const visited = await visit(browser, { url: lanUrlOf(url) + where, key });
    visited.context.setDefaultTimeout(30_000);
    visits.push(visited);
    return visited.page;
  }

  async function submit(job: object, files: Files = {}): Promise<string> {
    const id = randomUUID();
    await submitPacked(grid.client, [await packDefinition({ ...SMALL, ...job }, await folderWith(files), id)]);
    return id;
  }

  const commandField = (page: Page) => page.getByRole('textbox', { name: 'Command' });
  const logOf = (page: Page) => page.getByRole('region', { name: 'Log lines' });

  it('show the invisible characters of a name as escapes', async () => {
    const id = await submit({ name: 'photo\u202egpj.exe', run: ['true'], workdir: false });
    for (const where of ['/jobs', `/jobs/${id}`]) {
      const page = await go(where);
      await page
        .getByText(String.raw`photo\u202egpj.exe`)
        .first()
        .waitFor();
      expect(await page.content()).not.toMatch(/(>|title=")[^<"]*\u202e/);
    }
  });

  it('show a pipeline as a graph, and the shards of a step once its source has made them', async () => {
    const hold = await submit({ name: 'prepare', run: ['sleep', '600'] });
    const split = await submit({ name: 'split', run: 'touch a b c', outputs: '*', workdir: false });
    const sum = await submit({ name: 'sum', from: split, shards: { each: '*' }, run: 'echo 1 > {name}.sum', outputs: '*.sum' });
    const merge = await submit({ name: '<b>merge</b>', from: [sum, split], needs: [hold], shards: { each: '*.sum' }, run: ['true'] });
    const page = await go(`/jobs/${merge}`);
    const steps = page.getByRole('list', { name: 'Steps' });
    await steps.getByRole('link', { name: 'sum done, 3 of 3 shards' }).waitFor();
    expect(await steps.locator('[aria-current]').innerText()).toContain('waits for prepare');
    await page.getByText('This job has no shards yet').waitFor();
    await checkView(page, 'pipeline');
    await grid.client.control(hold, 'cancel');
    await steps.getByText('not run: prepare was cancelled').waitFor();

    const later = await submit({
      name: 'later',
      from: split,
      needs: [await submit({ run: ['sleep', '3'] })],
      shards: { each: '*' },
      run: ['true'],
    });
    const other = await go(`/jobs/${later}`);
    await other.getByText('3 of 3 done').waitFor();
    await checkView(other, 'pipeline-done');
    await other
      .getByRole('list', { name: 'Steps' })
      .getByRole('link', { name: /^split/ })
      .click();
    await other.getByRole('heading', { name: 'split' }).waitFor();
  });

  it('run a step of a pipeline again, and replace a shared input', async () => {
    const split = await submit({ run: 'touch a b', outputs: '*', workdir: false });
    const job = { name: 'label', from: split, shards: { each: '*' }, inputs: ['data'], workdir: false, run: 'echo {name} $(cat data/*)' };
    const id = await submit(job, { 'data/one': 'old', 'data/two': ' kept' });
    await followJob(grid.client, id);
    const page = await go(`/jobs/new?again=${id}`);
    await page.getByLabel('Folder to add').setInputFiles(path.join(await folderWith({ 'data/one': 'new' }), 'data'));
    await page.getByRole('button', { name: 'Submit job' }).click();
    expect((await downloadResults(page)).files).toMatchObject({ 'shard-000000': 'a new kept\n', 'shard-000001': 'b new kept\n' });
  });

  it('retry a shard with a longer time limit', async () => {
    const id = await submit({ name: 'slow', run: ['sleep', '2'], limits: { timeoutSeconds: 1 } });
    await followJob(grid.client, id);
    const page = await go(`/jobs/${id}`);
    await page.getByRole('button', { name: 'Retry with other limits' }).click();
    await page.getByLabel('Time in minutes').fill('1');
    await checkView(page, 'retry-dialog');
    await page.getByRole('button', { name: 'Start the new job' }).click();
    await page.getByText('1 of 1 done').waitFor();
  });

  it('say why jobs wait, as the CLI does, and export the list', async () => {
    const ahead = await submit({ name: 'long render', run: ['sh', '-c', 'echo progress 40% >&2; sleep 600'], shards: { count: 2 } });
    await expect.poll(async () => (await grid.client.job(ahead)).counts.leased).toBe(2);
    const page = await go('/jobs');
    await submit({ name: '=cmd()', run: ['true'] });
    await submit({ name: 'training', run: ['true'], resources: { gpu: { count: 4 } } });
    await page.getByRole('row', { name: /training \w{8} unplaceable no device has 4 GPUs/ }).waitFor();
    await page.getByRole('row', { name: /cmd\(\) \w{8} waiting behind long render/ }).waitFor();
    const { stdout } = await grid.corpgrid('jobs');
    expect(stdout).toMatch(
      /training +unplaceable .* no device has 4 GPUs\n.*waiting .* behind long render \(first admin\), in place 1 of the queue\n.*long render +running/,
    );
    await checkView(page, 'jobs');

    await page.getByRole('link', { name: /^Waiting/ }).click();
    expect(page.url()).toContain('?state=waiting');
    const [download] = await Promise.all([page.waitForEvent('download'), page.getByRole('button', { name: 'Export CSV' }).click()]);
    const rows = (await readFile(await download.path(), 'utf8')).trim().split('\r\n');
    expect(rows.map((row) => row.split(',').slice(1, 4).join())).toEqual([
      'name,status,reason',
      'training,unplaceable,no device has 4 GPUs',
      `'=cmd(),waiting,"behind long render (first admin)`,
    ]);

    await page.getByRole('link', { name: 'training' }).click();
    await page.getByText('No device has 4 GPUs').waitFor();
    await page.getByRole('list', { name: 'Devices by reason' }).getByText('2 have too few GPUs of the kind that the job needs').waitFor();
    await checkView(page, 'unplaceable');
    await page.goto(`${lanUrlOf(grid.url)}/jobs/${ahead}`);
    await page.getByText(/40 % of the work/).waitFor();
    await page.getByRole('link', { name: 'Overview' }).click();
    const person = page.getByRole('row', { name: /^first admin default long render 2 0 2 running/ });
    await person.waitFor();
    await checkView(page, 'current-usage');
    await person.getByRole('link', { name: 'first admin' }).click();
    await page.getByRole('link', { name: 'Waiting 2' }).waitFor();
  });

  it('show a sweep as one sortable table, and export it', async () => {
    const script = `test {rate} != 5 || exit 3; echo '{"loss": '$(({rate} * {rate} - 30))'.5, "model": {"note": "'{note}'"}}'`;
    const id = await submit(
      { name: 'rates', run: ['sh', '-c', script], shards: { csv: 'a.csv' }, cache: true },
      { 'a.csv': 'rate,note\n10,<b>bold</b>\n2,=1+1\n5,diverges\n9,baseline\n' },
    );
    await followJob(grid.client, id);
    const page = await go(`/jobs/${id}`);
    await page.getByText('No result was reused: no earlier job has this command.').waitFor();
    await page.getByRole('tab', { name: 'Table' }).click();
    const table = page.getByRole('region', { name: 'Results by shard' });
    const rates = () => table.locator('td:nth-child(2)').allInnerTexts();
    await table.getByRole('button', { name: 'loss' }).click();
    await expect.poll(rates).toEqual(['2', '9', '10', '5']);
    await table.getByRole('button', { name: 'loss' }).click();
    await page.reload();
    await expect.poll(rates).toEqual(['10', '9', '2', '5']);
    expect(await table.getByRole('cell', { name: '<b>bold</b>' }).count()).toBe(2);
    await checkView(page, 'table');
    await page.getByRole('searchbox', { name: 'Find a row' }).fill('failed');
    await expect.poll(rates).toEqual(['5']);
    const [download] = await Promise.all([page.waitForEvent('download'), page.getByRole('button', { name: 'Export CSV' }).click()]);
    expect(await readFile(await download.path(), 'utf8')).toMatch(/\r\n2,=1\+1,1,done,0,[\d.]+,-26.5,'=1\+1,\r\n/);
  });

  it('show the log of a failed shard, and retry only that shard', async () => {
    const script = 'seq 3000 >&2; if [ {city} = Oslo ]; then echo "no data for Oslo" >&2; exit 3; fi; echo {city}';
    // A second machine might check the failure, and add its lines to the log.
    const constraints = { excludeDevices: grid.agents.slice(1).map(({ device }) => device) };
    const id = await submit(
      { name: 'forecast', run: ['sh', '-c', script], shards: { csv: 'a.csv' }, constraints },
      { 'a.csv': 'city\nRome\nOslo\nBern\n' },
    );
    await followJob(grid.client, id);
    const page = await go(`/jobs/${id}`);
    await page.getByRole('row', { name: /line 3: city=Oslo failed exit 3/ }).waitFor();
    await logOf(page).getByText('no data for Oslo').waitFor();
    expect(await logOf(page).locator('p').count()).toBeLessThan(60);
    await checkView(page, 'failed');
    await page.getByLabel('Search the log').fill('1234');
    await page.getByText('1 of 3,001 lines match').waitFor();
    await page.getByRole('button', { name: 'Show line 1234 in context' }).click();
    await logOf(page).getByText('1235', { exact: true }).first().waitFor();
    await page.getByRole('tab', { name: 'Timeline' }).click();
    await page.getByRole('button', { name: /^shard 1, .*failed/ }).waitFor();
    await checkView(page, 'timeline');

    const { folder, files } = await downloadResults(page);
    expect(Object.keys(files).sort()).toEqual(['receipts.json', 'shard-000000', 'shard-000002', 'shards.json']);
    const fromCli = await folderWith({});
    await grid.corpgrid('results', id, '--out', fromCli);
    expect(files['shards.json']).toBe(await readFile(path.join(fromCli, 'shards.json'), 'latin1'));
    expect(await grid.corpgrid('verify', folder, '--grid-key', grid.gridKey)).toMatchObject({
      code: (await grid.corpgrid('verify', fromCli, '--grid-key', grid.gridKey)).code,
    });

    await page.getByRole('button', { name: 'Retry failed shards' }).click();
    await page.getByText('2 results inherited from').waitFor();
    const retry = new URL(page.url()).pathname.split('/').at(-1) ?? '';
    await followJob(grid.client, retry);
    const events = (await grid.client.get(`/api/jobs/${retry}/log`)) as { shard: number }[];
    expect([...new Set(events.map(({ shard }) => shard))]).toEqual([1]);
    await page.getByRole('button', { name: 'line 2: city=Rome' }).click();
    await page.getByRole('tab', { name: 'Verification' }).click();
    await page.getByText('One Ed25519 signature verified in this browser.').waitFor();
    await page.getByRole('tab', { name: 'Output' }).click();
    const [output] = await Promise.all([page.waitForEvent('download'), page.getByRole('button', { name: 'Save output' }).click()]);
    expect([output.suggestedFilename(), await readFile(await output.path(), 'utf8')]).toEqual([`output-${retry.slice(0, 8)}-0`, 'Rome\n']);

    const { key } = (await grid.client.post('/api/keys', { name: 'reader', tenant: 'default', role: 'viewer' })) as { key: string };
    const viewer = await go(`/jobs/${id}`, { key });
    expect(Object.keys((await downloadResults(viewer)).files)).toContain('shard-000000');
    expect(await viewer.getByRole('button', { name: /Retry|Run again/ }).count()).toBe(0);
    await viewer.getByRole('main').getByRole('link', { name: 'Jobs' }).click();
    await viewer.getByRole('button', { name: 'Export CSV' }).waitFor();
    expect(await viewer.getByRole('button', { name: 'New job' }).count()).toBe(0);
  });

  it('follow the log of a running shard, and show the time left', async () => {
    const id = await submit({ run: ['sh', '-c', 'for n in $(seq 300); do echo "step $n"; echo "progress $n/300" >&2; sleep 0.5; done'] });
    const page = await go(`/jobs/${id}?stream=stdout`);
    await logOf(page).getByText('step 8', { exact: true }).waitFor();
    await page.getByText(/% of the work, about .* left/).waitFor();
    expect(await logOf(page).getByText('progress').count()).toBe(0);
  });

  it('preview outputs, and keep markup in names, logs and outputs as text', async () => {
    const script = `cat {file} >&2; cp {file} page.html; echo '<svg xmlns="http://www.w3.org/2000/svg" onload="document.title=1"/>' > fake.png
      echo ${PNG} | base64 -d > real.png; printf 'id;note\\n1;<b>x</b>\\n' > table.csv; echo '{"n":12345678901234567890}' > value.json`;
    const job = { name: MARKUP, run: ['sh', '-c', script], shards: { each: '*.txt' }, outputs: ['*.html', '*.png', '*.csv', '*.json'] };
    const id = await submit(job, { '<b>a.txt': `${MARKUP}\n`, '<i>b.txt': 'b\n' });
    await followJob(grid.client, id);
    const page = await go('/jobs');
    await page.getByRole('link', { name: MARKUP }).click();
    await page.getByRole('button', { name: '<b>a.txt', exact: true }).waitFor();
    // The gallery shows real.png, and not the SVG that is called fake.png.
    await page.getByRole('button', { name: 'No preview fake.png <b>a.txt' }).waitFor();
    const panel = page.getByRole('region', { name: 'Shard 0' });
    await logOf(page).getByText(MARKUP).waitFor();
    await page.getByRole('tab', { name: 'Output' }).click();
    const preview = page.getByRole('region', { name: 'Preview' });
    await preview.getByText('<svg xmlns').waitFor();
    for (const [file, shown] of [
      ['page.html', MARKUP],
      ['value.json', '"n": 12345678901234567890'],
      ['table.csv', '<b>x</b>'],
    ] as const) {
      // prettier-ignore
      await panel.getByRole('button', { name: file }).click();
      await preview.getByText(shown).waitFor();
    }
    await preview.getByRole('columnheader', { name: 'note' }).waitFor();
    await checkView(page, 'output');
    expect(await page.locator('main img:not([src^="blob:"]), main script').count()).toBe(0);
    await panel.getByRole('button', { name: 'real.png' }).click();
    await expect.poll(() => panel.getByRole('img', { name: 'real.png' }).evaluate((image) => Reflect.get(image, 'naturalWidth'))).toBe(1);
    expect(await page.title()).toContain(MARKUP);

    const { folder, files } = await downloadResults(page);
    expect(files['shard-000001/page.html']).toBe('b\n');
    expect(await grid.corpgrid('verify', folder, '--grid-key', grid.gridKey)).toMatchObject({ code: 0 });
  });

  it('name the form’s fields in its advice, and for an exceeded limit', async () => {
    const page = await go('/jobs/new');
    await commandField(page).fill('#SBATCH --array=1-3\necho 1');
    await unfold(page, 'Limits');
    await page.getByLabel('Time limit').fill('1s');
    await page.getByRole('button', { name: 'Submit job' }).click();
    await page
      .getByRole('alert')
      .getByText(/Add .* under “Variables”/)
      .waitFor();
    await checkView(page, 'new-advice');
    await commandField(page).fill('sleep 60');
    await page.getByRole('button', { name: 'Submit job' }).click();
    await page.getByText('In the job form, this limit is “Time limit”.').waitFor();
    await checkView(page, 'failed-limit');
  });

  it('name the mistake in a form, keep what was typed, and warn before submitting', async () => {
    const page = await go('/jobs/new');
    await addFiles(page, { 'rows.csv': 'rate;name\n0.1;"a\n', '.secret': 'x' });
    await page.getByLabel('Run', { exact: true }).selectOption({ label: 'Once per row of a CSV file' });
    await commandField(page).fill('echo {rate} {name}');
    await unfold(page, 'Limits');
    await page.getByLabel('Memory per shard').fill('64');
    await unfold(page, 'Limits');
    await page.getByRole('button', { name: 'Submit job' }).click();
    await page.getByRole('alert').getByText('“Memory per shard”: "64" is not a size with a unit').waitFor();
    expect(await page.evaluate('document.activeElement.name')).toBe('--memory');
    await checkView(page, 'new');
    await page.getByLabel('Memory per shard').fill('64M');
    await page.getByRole('button', { name: 'Submit job' }).click();
    await page.getByRole('alert').getByText('line 2 of rows.csv has a quote that is never closed').waitFor();
    await addFiles(page, { 'rows.csv': Buffer.from('\ufeffrate;name\r\n0.1;Zürich\r\n0.2;"a;b"\r\n', 'utf16le') });
    await page.getByText('.secret is hidden, so it is left out').waitFor();
    await page.getByRole('button', { name: 'Submit anyway' }).click();
    const { files } = await downloadResults(page);
    expect(files).toMatchObject({ 'shard-000000': Buffer.from('0.1 Zürich\n').toString('latin1'), 'shard-000001': '0.2 a;b\n' });
  });

  it('withhold a file that looks secret until the user adds it', async () => {
    const page = await go('/jobs/new');
    await addFiles(page, { 'db.ini': 'password = hunter22\n' });
    await commandField(page).fill('wc -l < db.ini');
    await page.getByText('db.ini looks secret, so it is left out').waitFor();
    await page.getByRole('button', { name: 'Send db.ini anyway' }).click();
    await page.getByRole('button', { name: 'Submit job' }).click();
    expect(Object.values((await downloadResults(page)).files)).toContain('1\n');
  });

  it('pack a folder with a job file into the same objects as the CLI', async () => {
    const job = { version: 1, name: 'same', run: ['sh', 'count.sh', '{file}'], shards: { each: 'in/*' }, inputs: ['shared'], ...SMALL };
    const folder = await folderWith({
      'job.yaml': JSON.stringify(job),
      'count.sh': 'cat shared/prefix; wc -c < "$1"',
      'shared/prefix': 'bytes: ',
      'in/large': randomBytes(3_000_000),
      'in/small ü': 'abc',
      'in/empty': '',
    });
    const page = await go('/jobs/new?from=file');
    await page.getByLabel('Folder to add').setInputFiles(folder);
    await page.getByText(`submit ${path.basename(folder)}/job.yaml`).waitFor();
    await page.getByRole('button', { name: 'Submit job' }).click();
    const { files } = await downloadResults(page);
    expect(files).toMatchObject({ 'shard-000000': 'bytes: 0\n', 'shard-000001': 'bytes: 3000000\n', 'shard-000002': 'bytes: 3\n' });
    // No client checks a job of the form, so it has no stand-ins.
    const packed = await packDefinition(job, folder, randomUUID(), { isUnfollowed: true });
    // A browser knows the times of files but not those of folders, so its object of times differs.
    const contents = packed.objects.filter(({ ref }) => ref.sha256 !== packed.spec.fileTimes?.sha256);
    const offers = await Promise.all(contents.map(({ ref }) => grid.client.post('/api/objects', ref)));
    expect(offers).toEqual(Array.from({ length: 5 }, () => ({ state: 'present' })));
  });

  it('upload a large file in chunks, and of its next version only what differs', async () => {
    const bytes = seededBytes(12 * 1024 ** 2);
    const sent: number[] = [];
    for (const version of [bytes, Buffer.concat([Buffer.from('inserted'), bytes])]) {
      const page = await go('/jobs/new');
      const wanted = page.waitForResponse((response) => response.url().includes('/uploads/') && response.request().method() === 'POST');
      await commandField(page).fill('sha256sum large');
      await addFiles(page, { large: version });
      await page.getByRole('button', { name: 'Submit job' }).click();
      const { start, end } = (await (await wanted).json()) as { start: number; end: number };
      sent.push(end - start);
      expect((await downloadResults(page)).files).toMatchObject({
        'shard-000000': `${createHash('sha256').update(version).digest('hex')}  large\n`,
      });
    }
    expect(sent[0]).toBeGreaterThan(bytes.length);
    expect(sent[1]).toBeLessThan(2 * 1024 ** 2);
  });

  it('run a dropped script once per index', async () => {
    const page = await go('/jobs/new');
    await commandField(page).fill('./square.sh {index}');
    await page.evaluate(`{
      const dataTransfer = new DataTransfer();
      dataTransfer.items.add(new File(['#!/bin/sh\\necho $(($1 * $1))'], 'square.sh'));
      document.body.dispatchEvent(new DragEvent('drop', { dataTransfer, bubbles: true, cancelable: true }));
    }`);
    await page.getByLabel('Run', { exact: true }).selectOption({ label: 'Once per index' });
    await page.getByLabel('Indexes').fill('3,12');
    await unfold(page, 'Limits');
    await page.getByLabel('Memory per shard').fill('64M');
    await page.getByRole('button', { name: 'Submit job' }).click();
    expect((await downloadResults(page)).files).toMatchObject({ 'shard-000000': '9\n', 'shard-000001': '144\n' });
  });

  it.each([
    ['lost', '9000', (file: string) => rm(file)],
    ['large and damaged', '700000', (file: string, size: number) => writeFile(file, randomBytes(size))],
  ])('download the other outputs if one is %s, and name it', async (_, last, spoil) => {
    const id = await submit({ run: ['seq', '{shard}', last], shards: { count: 3 } });
    await followJob(grid.client, id);
    const [, { ref }] = await grid.client.outputs(id);
    await spoil(objectFile(path.join(grid.folder, 'data/objects'), ref.sha256), ref.size);
    const page = await go(`/jobs/${id}`);
    const { files } = await downloadResults(page);
    expect(Object.keys(files).sort()).toEqual(['partial.json', 'shard-000000', 'shard-000002', 'shards.json']);
    expect(JSON.parse(files['partial.json'])).toMatchObject({ missing: [1] });
    await page.getByRole('alert').getByText('has lost the output of shard 1.').waitFor();
    await checkView(page, 'lost-output');
  });

  it('refuse an altered download link, and an upload with other bytes', async () => {
    const id = await submit({ run: ['head', '-c', '6000000', '/dev/urandom'] });
    const archiveUrl = async (): Promise<string> => grid.url + ((await grid.client.get(`/api/jobs/${id}/archive`)) as { url: string }).url;
    await followJob(grid.client, id);
    expect((await (await fetch(await archiveUrl())).bytes()).length).toBeGreaterThan(6_000_000);
    expect((await fetch((await archiveUrl()).replace('?e=', '?e=9'))).status).toBe(403);

    const upload = `${grid.url}/api/objects/${createHash('sha256').update('abc').digest('hex')}?size=3`;
    const put = async (body: string): Promise<number> =>
      (await fetch(upload, { method: 'PUT', body, headers: { authorization: `Bearer ${grid.adminKey}` } })).status;
    expect([await put('abd'), await put('abcd'), await put('abc'), await put('abd')]).toEqual([422, 413, 200, 422]);
  });

  it('submit a command with packages, link to their build, and say that the grid has no builder', async () => {
    const page = await go('/jobs/new');
    await commandField(page).fill('python -V');
    await unfold(page, 'Environment');
    await page.getByLabel('conda packages').fill('python=3.12, numpy');
    await checkView(page, 'packages');
    await page.getByRole('button', { name: 'Submit job' }).click();
    await page.getByText('conda: python=3.12 numpy').waitFor();
    const job = path.basename(new URL(page.url()).pathname);
    await page.getByRole('link', { name: 'build', exact: true }).click();
    await page.getByText('No device is a builder').waitFor();
    await checkView(page, 'build');
    const again = await grid.client.submit({ id: randomUUID(), spec: await grid.client.jobSpec(job) });
    expect(again.environment?.name).toBe('conda: python=3.12 numpy');
    await grid.client.control(again.id, 'cancel');
    // If the build were cancelled first, this job would fail while it is being cancelled.
    await grid.client.control(job, 'cancel');
  });

  it('upload and download with an S3 store', async () => {
    const s3 = await startGarage();
    const { endpoint, region, bucket, accessKeyId, secretAccessKey } = s3.settings;
    const environment = {
      S3_ENDPOINT: endpoint,
      S3_REGION: region,
      S3_BUCKET: bucket,
      S3_ACCESS_KEY_ID: accessKeyId,
      S3_SECRET_ACCESS_KEY: secretAccessKey,
    };
    let other: Grid | undefined;
    try {
      other = await startGrid({ ui: true, environment });
      await other.startAgent('grace');
      const page = await go('/jobs/new', { url: other.url, key: other.adminKey });
      const data = randomBytes(100_000);
      await addFiles(page, { 'data.dat': data });
      await commandField(page).fill('cat data.dat');
      await page.getByRole('button', { name: 'Submit job' }).click();
      const { folder, files } = await downloadResults(page);
      expect(files['shard-000000'] === data.toString('latin1')).toBe(true);
      expect(await other.corpgrid('verify', folder, '--grid-key', other.gridKey)).toMatchObject({ code: 0 });
    } finally {
      await other?.end();
      await s3.end();
    }
  });
});
