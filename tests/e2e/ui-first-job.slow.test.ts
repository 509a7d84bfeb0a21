import { randomUUID } from 'node:crypto';
import { existsSync, globSync, readFileSync } from 'node:fs';
import path from 'node:path';

import type { Locator, Page } from 'playwright-core';
import { beforeAll, expect, it } from 'vitest';

import { objectFile } from '#runtime/objects/disk-reader.ts';
import { followJob } from '#sdk/client/follow-job.ts';
import { packDefinition } from '#sdk/client/pack-job.ts';
import { submitPacked } from '#sdk/client/submit-job.ts';
import { type Files, folderWith } from '#tests/support/packed-jobs.ts';
import { png } from '#tests/support/png.ts';
import { runCorpgrid } from '#tests/support/run-corpgrid.ts';
import { seededBytes } from '#tests/support/seeded-bytes.ts';

import { checkView } from './check-view.ts';
import { addFiles, downloadResults } from './job-steps.ts';
import { describeRealGridUi } from './real-grid-ui.ts';

/** A user without a terminal submits jobs, finds their results, follows advice and frees space. */

/** Two folders with equal names and two types. */
const PHOTOS = Object.fromEntries(
  Array.from({ length: 12 }, (_, n) => [
    `photos/${n < 7 ? 'berlin' : 'paris'}/IMG_${n % 7}.${n % 6 === 5 ? 'JPG' : 'png'}`,
    png([20 * n, 200 - 12 * n, 150]),
  ]),
);
const MEANS = { 'mean.sh': 'cat "$1"', 'data/january.csv': '1\n', 'data/february.csv': '2\n' };
const MEAN_JOB = { name: 'means', run: 'sh mean.sh {file} | tee {stem}.out', shards: { each: 'data/*.csv' }, outputs: ['*.out'] };

describeRealGridUi('a user without a terminal', (ui) => {
  const button = (page: Page, name: string): Locator => page.getByRole('button', { name, exact: true });
  const command = (page: Page): Locator => page.getByRole('textbox', { name: 'Command' });
  const preview = (page: Page): Locator => page.getByRole('region', { name: 'What will run' });
  const results = (page: Page): Locator => page.getByRole('region', { name: 'Results', exact: true });
  const jobOf = (page: Page): string => path.basename(new URL(page.url()).pathname);

  async function submit(job: object, files: Files = {}): Promise<string> {
    const id = randomUUID();
    await submitPacked(ui.grid.client, [await packDefinition(job, await folderWith(files), id)]);
    return id;
  }

  async function run(job: object, files: Files = {}): Promise<string> {
    const id = await submit(job, files);
    await followJob(ui.grid.client, id);
    return id;
  }

  async function formWithPhotos(): Promise<{ page: Page; folder: string }> {
    const folder = await folderWith({ ...PHOTOS, 'photos/.DS_Store': 'x', 'copy.sh': 'cp "$1" "$2"' });
    const page = await ui.open('/jobs/new');
    await page.getByLabel('Folder to add').setInputFiles(path.join(folder, 'photos'));
    await page.getByLabel('Files to add').setInputFiles(path.join(folder, 'copy.sh'));
    await command(page).fill('sh copy.sh {file} {stem}.jpg');
    return { page, folder };
  }

  beforeAll(() => ui.grid.startAgent('desk', { slots: 2 }).then(() => {}));

  it('gives every added picture a shard, gets the results of the CLI, and sees them in a gallery', async () => {
    const { page, folder } = await formWithPhotos();
    await preview(page).getByText('12 of 14 files get a shard').waitFor();
    expect(await preview(page).innerText()).toMatch(
      /can read\s+copy.sh\s+Not sent\s+photos\/.DS_Store\s+First shard\s+sh copy.sh photos\/berlin\/IMG_0.png IMG_0.jpg\s+Result\s+The printed text, and all new and changed files/,
    );
    await checkView(page, 'new-preview');
    const patterns = await page.getByLabel('Files that match').inputValue();
    await page.getByLabel('Files that match').fill('photos/berlin/*.png');
    await preview(page).getByText('6 of 14 files get a shard').waitFor();
    await page.getByLabel('Files that match').fill(patterns);
    await button(page, 'Submit job').click();

    await results(page).getByText('12 pictures').waitFor();
    const shown = 'Array.from(document.querySelectorAll("main img")).filter((image) => image.naturalWidth === 8).length';
    await expect.poll(() => page.evaluate(shown)).toBe(12);
    expect(await page.getByRole('heading', { level: 2 }).allInnerTexts()).toEqual(['Results', 'Shard 0', 'Shards']);
    await checkView(page, 'results-gallery');
    await results(page).getByRole('button', { name: 'IMG_1.jpg photos/paris/IMG_1.png' }).click();
    await page.getByRole('img', { name: 'Preview of IMG_1.jpg' }).waitFor();
    await checkView(page, 'results-picture');
    await button(page, 'Close').click();

    const out = await folderWith({});
    const line = ['run', '--each', 'photos/**/*', '--out', out, '--', 'sh', 'copy.sh', '{file}', '{stem}.jpg'];
    expect(await runCorpgrid(line, { CORPGRID_URL: ui.grid.url, CORPGRID_KEY: ui.grid.adminKey }, folder)).toMatchObject({ code: 0 });
    const expected = globSync('**/*.jpg', { cwd: out }).map((name) => [name, readFileSync(path.join(out, name), 'latin1')]);
    const received = Object.entries((await downloadResults(page)).files).filter(([name]) => name.endsWith('.jpg'));
    expect(Object.fromEntries(received)).toEqual(Object.fromEntries(expected));
    expect(received).toHaveLength(12);

    await page.setViewportSize({ width: 1280, height: 900 });
    const input = page.getByRole('table', { name: 'Shards by input' }).getByRole('button', { name: 'photos/berlin/IMG_0.png' });
    expect(await input.evaluate((element) => element.scrollWidth - element.clientWidth), 'the input is not cut').toBe(0);
  });

  it('gets the pictures that a command writes beside its inputs, and what it printed, with no choice of outputs', async () => {
    const { page } = await formWithPhotos();
    await command(page).fill('f={file}; sh copy.sh "$f" "${f%.*}.jpeg"; echo converted');
    await button(page, 'Submit job').click();
    await results(page).getByText('12 pictures').waitFor();
    await page.getByRole('tab', { name: 'Output' }).click();
    await page.getByText('converted', { exact: true }).waitFor();
    await checkView(page, 'results-default');
    await page
      .getByRole('list', { name: 'Output files' })
      .getByRole('button', { name: /IMG_0.jpeg/ })
      .click();
    await page.getByRole('img', { name: 'Preview of photos/berlin/IMG_0.jpeg' }).waitFor();
    const { files } = await downloadResults(page);
    expect(Object.keys(files).filter((name) => /^photos\/\w+\/IMG_\d\.jpeg$/.test(name))).toHaveLength(12);
  });

  it('is warned of a file that replaces another of its name, and keeps both', async () => {
    const page = await ui.open('/jobs/new');
    for (const camera of ['first', 'second']) await addFiles(page, { 'IMG_1.png': camera });
    await command(page).fill('cat {file}');
    await page.getByRole('alert').getByText('IMG_1.png replaced what you added earlier').waitFor();
    await preview(page).getByText('1 of 1 file gets a shard').waitFor();
    await checkView(page, 'new-replaced');
    await button(page, 'Keep both').click();
    await button(page, 'Submit job').click();
    expect((await downloadResults(page)).files).toMatchObject({ 'shard-000000': 'first', 'shard-000001': 'second' });
  });

  it('uploads all of large files whose preview has read only their start', async () => {
    const page = await ui.open('/jobs/new');
    await addFiles(page, { 'a.dat': Buffer.alloc(9e6), 'b.dat': Buffer.alloc(8e6) });
    await command(page).fill('wc -c < {file}');
    await preview(page).getByText('2 of 2 files get a shard').waitFor();
    await button(page, 'Submit job').click();
    expect((await downloadResults(page)).files).toMatchObject({ 'shard-000000': '9000000\n', 'shard-000001': '8000000\n' });
  });

  it('is warned if a repeated job loses its script, and the job’s page then names the script', async () => {
    const page = await ui.open(`/jobs/new?again=${await run(MEAN_JOB, MEANS)}`);
    await addFiles(page, { 'march.csv': '3\n' });
    await page.getByLabel('Keep the earlier job’s files').uncheck();
    await page.getByRole('alert').getByText('the command names mean.sh, which this job no longer has').waitFor();
    await preview(page).getByText('sh mean.sh data/march.csv | tee march.out').waitFor();
    await checkView(page, 'again-without-script');
    await button(page, 'Submit anyway').click();
    await page.getByText('The command did not find 1 path').waitFor();
  });

  it('submits with one press before the preview appears, and says so if a new warning stops it', async () => {
    async function pressAtOnce(page: Page): Promise<void> {
      await button(page, 'Submit job').waitFor();
      await page.evaluate(`{
        const input = document.querySelector('[aria-label="Files to add"]');
        const transfer = new DataTransfer();
        transfer.items.add(new File(['3\\n'], 'march.csv'));
        input.files = transfer.files;
        input.dispatchEvent(new Event('change', { bubbles: true }));
        setTimeout(() => input.form.requestSubmit());
      }`);
    }
    const again = await ui.open(`/jobs/new?again=${await run(MEAN_JOB, MEANS)}`);
    await pressAtOnce(again);
    expect((await downloadResults(again)).files).toMatchObject({ 'january.out': '1\n', 'march.out': '3\n' });

    const page = await ui.open('/jobs/new');
    await button(page, 'Submit job').waitFor();
    await page.evaluate(`{
      const field = document.querySelector('textarea[name="the command"]');
      field.value = 'python3 train.py';
      field.dispatchEvent(new Event('input', { bubbles: true }));
      setTimeout(() => field.form.requestSubmit());
    }`);
    await page.getByRole('alert').getByText('train.py, which is not among the files').waitFor();
    await page.getByText('Nothing has been submitted yet.').waitFor();
  });

  it('finds one of 300 outputs by its name, saves it, and never runs one as a page', async () => {
    const markup = '<script>document.title=1</script>';
    const script = `for n in $(seq 9); do seq {index} $((n * 400)) > r{index}-part$n.txt; done; echo '${markup}' > '<i>r{index}.html'`;
    const id = await run({ name: 'parts', run: script, shards: { array: '0-29' }, outputs: ['*.txt', '*.html'] });
    const page = await ui.open(`/jobs/${id}`);
    await results(page).getByText('300 files').waitFor();
    await button(page, 'Next files').click();
    await results(page).getByText('21–40 of 300').waitFor();
    await checkView(page, 'results-files');
    await page.keyboard.press('Control+k');
    await page.getByRole('dialog').getByRole('combobox').fill('r27-part4');
    await page.getByRole('option', { name: 'in the files of parts' }).click();
    await results(page).getByText('1 file', { exact: true }).waitFor();
    await button(page, 'r27-part4.txt').click();
    const [download] = await Promise.all([page.waitForEvent('download'), button(page, 'Save').click()]);
    expect(readFileSync(await download.path(), 'utf8')).toBe(Array.from({ length: 1_574 }, (_, n) => `${n + 27}\n`).join(''));
    await button(page, 'Show its shard').click();
    await page.getByRole('heading', { name: 'Shard 27' }).waitFor();

    await page.getByLabel('Find a file').fill('R3.html');
    await button(page, '<i>r3.html').click();
    await page.getByRole('dialog').getByText(markup).waitFor();
    await checkView(page, 'results-text');
    expect(await page.title()).toBe('parts · CorpGrid');
  });

  it('is warned if a script missed a file that got a shard of its own', async () => {
    const files = { 'a.dat': '3', 'factor.dat': '10', 'scale.sh': 'cat factor.dat 2> /dev/null; cat "$1"' };
    const page = await ui.open(`/jobs/${await run({ run: 'sh scale.sh {file}', shards: { each: '*.dat' } }, files)}`);
    await page.getByText('The command looked for factor.dat and did not get').waitFor();
    await checkView(page, 'results-other-shard');
    const shares = await run({ run: 'cat data/*.csv | wc -c', shards: { each: 'data/*.csv' } }, { 'data/a.csv': '1', 'data/b.csv': '2' });
    await (await ui.open(`/jobs/${shares}`)).getByText(/The command looked for data\/[ab]\.csv, data\/[ab]\.csv and did not get/).waitFor();
  });

  it('gets the earlier key back after opening an invitation', async () => {
    const { key } = await ui.grid.client.post('/api/keys', { name: 'invited', role: 'submitter' });
    const page = await ui.open('/jobs');
    await page.goto(`${ui.grid.url}/jobs#code=${(await ui.grid.client.createLoginCode(key)).code}`);
    await button(page, 'Use the earlier key again').waitFor();
    await checkView(page, 'key-replaced');
    await button(page, 'Use the earlier key again').click();
    await button(page, 'Signed in as first admin').waitFor();
  });

  it('loads only the first of 100,000 outputs, until a search needs the others', async () => {
    const script = 'seq -f "s{index}-%g.txt" 5000 | xargs touch';
    const page = await ui.open(`/jobs/${await run({ run: script, shards: { array: '0-19' }, outputs: ['*.txt'] })}`);
    await results(page).getByText('5,000 files in the first 1 of 20 shards').waitFor();
    await page.getByLabel('Find a file').fill('s19-4999.');
    await button(page, 's19-4999.txt').waitFor();
    await page.getByLabel('Find a file').fill('');
    await results(page).getByText('1–20 of 100,000').waitFor();
  });

  it('sees a sweep as a chart, and its results on a phone without scrolling sideways', async () => {
    const rows = [0.001, 0.003, 0.01, 0.03, 0.1, 0.3].map((rate) => `${rate},momentum-with-warm-up,${rate * 1000}`);
    const job = { name: 'rates', run: 'echo $(( ({steps} - 30) * ({steps} - 30) / 100 )).25', shards: { csv: 'rates.csv' } };
    const page = await ui.open(`/jobs/${await run(job, { 'rates.csv': ['rate,optimizer,steps', ...rows].join('\n') })}`, { width: 390 });
    const box = await results(page).getByRole('cell', { name: '729.25' }).boundingBox();
    expect((box?.x ?? Infinity) + (box?.width ?? 0)).toBeLessThanOrEqual(390);
    await page.getByRole('img', { name: 'result against rate' }).waitFor();
    await page.getByText('6 points; rate on a logarithmic scale').waitFor();
    await checkView(page, 'results-sweep');
    await page.getByRole('combobox', { name: 'against' }).selectOption('steps');
    await page.getByRole('img', { name: 'result against steps' }).hover({ position: { x: 500, y: 10 } });
    await page.getByText('steps = 300, result = 729.25').waitFor();
  });

  it('opens a failed job on its failure, and a correct one on its result without a notice about paths', async () => {
    const probing = 'cat jpg png 2> /dev/null; echo converted';
    const correct = await ui.open(`/jobs/${await run({ run: probing })}`);
    await results(correct).getByText('converted').waitFor();
    await correct.waitForLoadState('networkidle');
    expect((await ui.grid.client.watchRecord(jobOf(correct))).observations).toContainEqual(expect.objectContaining({ subject: 'jpg' }));
    expect(await correct.getByText('did not find').count()).toBe(0);
    await checkView(correct, 'results-single');

    const failed = await ui.open(`/jobs/${await run({ run: `${probing}; exit {index}`, shards: { array: '0-1' } })}`);
    await failed.getByText('The command did not find 2 paths').waitFor();
    await results(failed).getByText('1 shard of 2 has no result').waitFor();
    expect(await failed.getByRole('heading', { level: 2 }).allInnerTexts()).toEqual(['Shard 1', 'Shards', 'Results']);
  });

  it('follows the advice to ask for less memory with a button', async () => {
    const id = await submit({ name: 'large', run: 'echo fits', limits: { memoryMiB: 1024 ** 2 } });
    const page = await ui.open(`/jobs/${id}`);
    await button(page, 'Run again with less memory').waitFor();
    await checkView(page, 'advice');
    await button(page, 'Run again with less memory').click();
    await preview(page).getByText('The command runs once').waitFor();
    await checkView(page, 'advice-form');
    await button(page, 'Submit job').click();
    await results(page).getByText('fits').waitFor();
    expect(await ui.grid.client.job(id)).toMatchObject({ state: 'cancelled' });
  });

  it('deletes jobs under Storage and under Jobs, and frees their space, but not that of another job', async () => {
    const job = { run: 'head -c 8M /dev/urandom > scan', outputs: ['scan'] };
    const ids = [];
    for (const name of ['old scan 1', 'old scan 2', 'old scan 3', 'kept scan'])
      ids.push(await run({ ...job, name }, { input: seededBytes(4 * 1024 ** 2) }));
    const outputs = await Promise.all(ids.map(async (id) => (await ui.grid.client.outputs(id))[0].ref.sha256));
    const fileOf = (sha256: string): string => objectFile(path.join(ui.grid.folder, 'data/objects'), sha256);
    const page = await ui.open('/jobs?find=old+scan+3');
    await page.getByLabel('Select old scan 3').check();
    await button(page, 'Delete 1 job').click();
    await button(page, 'Delete the jobs').click();
    await page.getByRole('link', { name: 'old scan 3' }).waitFor({ state: 'detached' });

    await page.goto(`${ui.grid.url}/settings?tab=storage`);
    await page.getByRole('row', { name: /old scan 1 first admin default (just now|.* ago) 12 MiB/ }).waitFor();
    for (const name of ['old scan 1', 'old scan 2']) await page.getByLabel(`Select ${name}`).check();
    await checkView(page, 'storage');
    await button(page, 'Delete 2 jobs').click();
    await button(page, 'Delete the jobs').click();
    await page.getByText('24 MiB of deleted jobs and old uploads can be freed now').waitFor();
    expect(outputs.map((sha256) => existsSync(fileOf(sha256)))).toEqual([true, true, true, true]);
    await button(page, 'Free space now').click();
    await page.getByText('Freed 24 MiB.').waitFor();
    await page.getByText('0 B of deleted jobs').waitFor();
    expect(outputs.map((sha256) => existsSync(fileOf(sha256)))).toEqual([false, false, false, true]);
    expect(await ui.grid.client.verifyObjects(false)).toMatchObject({ missing: [] });

    const { key } = await ui.createKey({ name: 'audit', role: 'auditor', tenant: 'default' });
    const seen = await (await fetch(`${ui.grid.url}/api/storage`, { headers: { authorization: `Bearer ${key}` } })).text();
    expect([seen.includes(ids[3]), seen.includes('kept scan')]).toEqual([true, false]);
  });

  it('invites a colleague with a link that does not contain the key', async () => {
    const page = await ui.open('/settings?tab=keys&create');
    await page.getByLabel('Name', { exact: true }).fill('ann');
    await button(page, 'Create the key').click();
    const key = await page.getByRole('group', { name: 'The new key' }).locator('code').innerText();
    await checkView(page, 'invitation');
    await page.context().grantPermissions(['clipboard-read', 'clipboard-write']);
    await page.getByRole('button', { name: 'Copy the link' }).click();
    const link = await page.evaluate<string>('navigator.clipboard.readText()');

    const colleague = await ui.open('/favicon.svg', { key: undefined });
    const requested: string[] = [];
    colleague.on('request', (request) => requested.push(request.url().replace(/#.*/, '')));
    colleague.on('websocket', (socket) => requested.push(socket.url()));
    await colleague.goto(link);
    await colleague.getByRole('link', { name: 'Jobs', exact: true }).waitFor();
    expect(await colleague.evaluate('localStorage.getItem("corpgrid.key")')).toBe(key);
    expect([link, colleague.url(), ...requested].filter((url) => url.includes(key))).toEqual([]);
  });
});
