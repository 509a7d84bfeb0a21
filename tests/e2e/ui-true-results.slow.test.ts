import { randomUUID } from 'node:crypto';
import { globSync, readFileSync } from 'node:fs';
import path from 'node:path';

import type { Page } from 'playwright-core';
import { beforeAll, expect, it } from 'vitest';

import { echoUpstream } from '#tests/support/echo-upstream.ts';
import { type Files, folderWith } from '#tests/support/packed-jobs.ts';
import { runCorpgrid } from '#tests/support/run-corpgrid.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { checkView } from './check-view.ts';
import { addFiles, downloadResults } from './job-steps.ts';
import { describeRealGridUi } from './real-grid-ui.ts';

describeRealGridUi('results and tasks', (ui) => {
  beforeAll(() => ui.grid.startAgent('ada').then(() => {}));
  const button = (page: Page, name: string) => page.getByRole('button', { name, exact: true });
  const cli = (folder: string, ...args: string[]) =>
    runCorpgrid(args, { CORPGRID_URL: ui.grid.url, CORPGRID_KEY: ui.grid.adminKey }, folder);

  async function open(where: string): Promise<Page> {
    const page = await ui.open(where);
    page.setDefaultTimeout(30_000);
    return page;
  }

  async function run(files: Files, ...args: string[]) {
    const folder = await folderWith(files);
    const ended = await cli(folder, 'run', '--json', ...args);
    return { ...ended, folder, id: (JSON.parse(ended.stdout) as { id: string }).id };
  }

  it('a sweep with a status line, decimal commas and percentages has a point for each shard, in numeric order', async () => {
    const page = await open('/jobs/new');
    await addFiles(page, {
      'rates.csv': 'rate;n\n0,05;9\n0,1;80\n0,015;100\n0,5;12.5\n',
      'fit.sh': 'echo "Running with n = $2"; echo "accuracy: $2%"; echo $1',
    });
    await page.getByRole('textbox', { name: 'Command' }).fill('sh fit.sh {rate} {n}');
    await page.getByText('4 shards will run').waitFor();
    // The form warns that few programs read decimal commas.
    await button(page, 'Submit anyway').click();
    await page.getByRole('heading', { name: 'fit.sh', level: 1 }).waitFor();
    await page.getByRole('img', { name: /^accuracy against rate/ }).waitFor();
    await page.getByText('4 points').waitFor();
    const cellsOf = (name: string) => page.locator(`td[data-label=${name}]`).allInnerTexts();
    await button(page, 'rate').click();
    await expect.poll(() => cellsOf('result')).toEqual(['0,015', '0,05', '0,1', '0,5']);
    await button(page, 'accuracy').click();
    await expect.poll(() => cellsOf('accuracy')).toEqual(['9%', '12.5%', '80%', '100%']);
    await checkView(page, 'sweep');
    const id = new URL(page.url()).pathname.split('/').at(-1) ?? '';
    expect((await cli(await folderWith({}), 'results', id, '--table', '-')).stdout).toMatch(/;accuracy;result;error\r\n.*;9%;"0,05";\r\n/);
  });

  it('a damaged record is a row with an error, and fails --table', async () => {
    const { code, folder } = await run({ out: '{"n":1}\n{"n":\n{"n":3}\n' }, '--table', 't.csv', '--', 'cat', 'out');
    expect([code, readFileSync(path.join(folder, 't.csv'), 'utf8')]).toEqual([
      1,
      expect.stringMatching(/,1,\r\n.*,,.*line 2.*\r\n.*,3,\r\n$/),
    ]);
    expect(await run({ out: 'a,7\n{"n":1}\n{"n":3}\n' }, '--table', 't.csv', '--', 'cat', 'out')).toMatchObject({ code: 1 });
  });

  it('outputs of one name get the folders of their inputs, and a name with brackets causes no warning', async () => {
    const files = { 'Berlin/1.jpg': 'b', 'Paris/1.jpg': 'p', 'Paris/IMG [1].JPG': 'i' };
    // Like ImageMagick, the shell expands the name as a pattern first.
    const script = 'IFS=; f={file}; cp $f {stem}.png';
    const { id, folder, stderr } = await run(files, '--each', '*/*', '--', 'sh', '-c', script);
    const expected = { 'Berlin/1.png': 'b', 'Paris/1.png': 'p', 'IMG [1].png': 'i' };
    expect(globSync('**/*.png', { cwd: path.join(folder, 'results') }).toSorted()).toEqual(Object.keys(expected).toSorted());
    expect(stderr).not.toContain('warning');
    const page = await open(`/jobs/${id}`);
    const downloaded = await downloadResults(page);
    expect(downloaded.files).toMatchObject(expected);
    expect(await page.getByText('The command looked for').count()).toBe(0);
    for (const each of [downloaded.folder, path.join(folder, 'results')])
      expect(await ui.grid.corpgrid('verify', each, '--grid-key', ui.grid.gridKey)).toMatchObject({ code: 0 });
  });

  it('long texts open as files, and a search ignores accents', async () => {
    const text = '1\n'.repeat(200);
    const { id } = await run({ 'café.txt': text, 'bar.txt': text }, '--each', '*.txt', '--', 'cat', '{file}');
    const page = await open(`/jobs/${id}`);
    await page.getByLabel('Find a file').fill('cafe');
    await page.getByRole('status').getByText('1 file', { exact: true }).waitFor();
  });

  it('a corrected script runs only for the failed shards', async () => {
    const files = { 'a.txt': 'a', 'b.txt': 'b', 'step.sh': 'test $1 = a.txt && echo old' };
    const { id } = await run(files, '--each', '*.txt', '--', 'sh', 'step.sh', '{file}');
    const page = await open(`/jobs/${id}`);
    await button(page, 'Fix and retry').waitFor();
    await checkView(page, 'failed-job');
    await button(page, 'Fix and retry').click();
    await addFiles(page, { 'step.sh': 'echo new' });
    const command = page.getByRole('textbox', { name: 'Command' });
    const line = await command.inputValue();
    await command.fill(`${line} more`);
    await page.getByText('keeps results must have the same shards, command').waitFor();
    await command.fill(line);
    await page.getByText('Changed shared files').waitFor();
    await checkView(page, 'fix-and-retry');
    await button(page, 'Submit job').click();
    await page.getByText('1 result inherited from').waitFor();
    await page.locator('.state.done').waitFor();
    expect((await downloadResults(page)).files).toMatchObject({ 'shard-000000': 'old\n', 'shard-000001': 'new\n' });
  });

  it('a paused job says that its shard continues, and a cancelled one offers its remaining shards', async () => {
    const { id } = await run({}, '--no-wait', '--array', '0-1', '--', 'sh', '-c', 'test {index} = 0 || exec tail -f /dev/null');
    await waitUntil('one shard is done, and the other runs', async () => {
      const { provisional, sealed, leased } = (await ui.grid.client.job(id)).counts;
      return provisional + sealed === 1 && leased === 1;
    });
    const page = await open(`/jobs/${id}`);
    await button(page, 'Pause').click();
    await page.getByText('1 running shard continues').waitFor();
    await checkView(page, 'paused');
    await ui.grid.client.control(id, 'cancel');
    await button(page, 'Run the remaining shards').waitFor();
  });

  it('a run of a deleted schedule does not link to it', async () => {
    const spec = { version: 1, name: 'tick', run: ['true'], shards: { count: 1 } };
    await ui.grid.client.saveSchedule('nightly', [{ id: randomUUID(), spec }] as never, { cron: '0 2 29 2 *' });
    await ui.grid.client.controlSchedule('nightly', 'run');
    const latest = async () => (await ui.grid.client.jobs()).find(({ schedule }) => schedule !== undefined);
    await waitUntil('the run has ended', async () => (await latest())?.state === 'done');
    await ui.grid.client.deleteSchedule('nightly');
    await (await open(`/jobs/${(await latest())?.id}`)).getByText('A run of the deleted schedule nightly').waitFor();
  });

  it('the overview shows a running batch', async () => {
    const upstream = await echoUpstream(() => true);
    await ui.grid.startAgent('bob', { more: ['--upstream', upstream.url] });
    await waitUntil('the model is offered', async () => (await ui.grid.client.models()).length > 0);
    await cli(await folderWith({ 't.csv': 'Text\na\n' }), ...'batches run --model echo --csv t.csv --prompt {Text} --no-wait'.split(' '));
    const page = await open('/');
    await page.getByText('and 1 batch running').waitFor();
    await page.getByText('batch, 0 of 1 request answered').waitFor();
  });

  it('the audit log keeps the names of its time, and the overview shows a used-up quota', async () => {
    const { client } = ui.grid;
    const { id } = await run({}, '--name', 'render-old', '--', 'true');
    await client.deleteJob(id);
    const [device] = await client.devices();
    await client.post(`/api/devices/${device.id}/undrain`, {});
    await client.changeDevice(device.id, { name: 'renamed' });
    await client.setTenant('default', { allowHosts: ['hooks.example.com'], notify: ['https://hooks.example.com/very-secret'] });
    await client.setTenant('default', { notify: [], storageBytes: 1 });
    expect((await cli(await folderWith({ big: 'new bytes' }), 'run', '--', 'cat', 'big')).stderr).toContain('quota');

    const { acts } = await client.acts({ limit: 30 });
    const lines = acts.map(({ did, name, rest, details }) => `${did} ${name} ${rest} [${details}]`).join('\n');
    for (const text of [
      'deleted the job render-old',
      'submitted the job render-old',
      `changed the device ${device.name}  [name: renamed]`,
      'over the storage quota (409)',
    ])
      expect(lines).toContain(text);
    expect(lines).toMatch(/notices to: \S*hooks\.example\.com/);
    expect(lines).not.toMatch(/device renamed|very-secret/);
    const page = await open('/');
    await page.getByRole('link', { name: 'Tenant default has used up its storage quota' }).waitFor();
    await checkView(page, 'quota');
  });
});
