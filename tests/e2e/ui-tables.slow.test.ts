import { readFile, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { expect, it } from 'vitest';

import { echoUpstream } from '#tests/support/echo-upstream.ts';
import { writeFiles } from '#tests/support/file-sets.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { checkView } from './check-view.ts';
import { downloadResults, dropFiles } from './job-steps.ts';
import { describeRealGridUi } from './real-grid-ui.ts';

describeRealGridUi('tables and batches', (ui) => {
  it('run a model on a table, cancel the batch, continue, and download the table and the responses', async () => {
    const upstream = await echoUpstream((prompt) => prompt.startsWith('slow'));
    await ui.grid.startAgent('ada', { more: ['--upstream', upstream.url] });
    await waitUntil('the model is offered', async () => (await ui.grid.client.models()).length > 0);
    const page = await ui.open('/models/echo');
    const button = (name: string) => page.getByRole('button', { name, exact: true });
    async function download(name: string): Promise<string> {
      const [file] = await Promise.all([page.waitForEvent('download'), button(name).first().click()]);
      return readFile(await file.path(), 'utf8');
    }

    const buffer = Buffer.from('\ufeffid;Text\r\n+1;Müller\r\n2;slow\r\n');
    await page.getByLabel('Files to add').setInputFiles({ name: 'tickets.csv', mimeType: 'text/csv', buffer });
    await page.getByLabel('Prompt', { exact: true }).fill('{Txet}');
    await button('Run').click();
    await page.getByText('{Txet} is not a placeholder').waitFor();
    await page.getByLabel('Prompt', { exact: true }).fill('{{Text}}');
    await page.getByLabel('New column').fill('team');
    await page.getByLabel('Question', { exact: true }).fill('who?');
    await button('Run').click();
    await page.getByText('1 of 2 requests answered').waitFor();
    await button('Cancel tickets.csv').click();
    await button('Cancel the batch').click();
    await page.getByText('1 of 2 rows answered').waitFor();

    upstream.release();
    await button('Run').click();
    await page.getByRole('alert').getByText('cannot tell whether echo still has the weights').waitFor();
    await checkView(page, 'table-question');
    await button('Keep its 1 answer').click();
    await page.getByText('2 of 2 rows answered (1 answer reused)').waitFor();
    expect(await download('Download tickets-answers.csv')).toBe(
      '\ufeffid;Text;team;error\r\n+1;Müller;"MÜLLER\n\nWHO?";\r\n2;slow;"SLOW\n\nWHO?";\r\n',
    );
    await page.getByRole('row', { name: /completed/ }).waitFor();
    await page.getByText('More options').click();
    await page.getByLabel('Query', { exact: true }).waitFor();
    await checkView(page, 'table-form');

    const tabs = { name: 'more.txt', mimeType: 'text/plain', buffer: Buffer.from('id\tText\n1\ta\n2\tb\n3\tc\n') };
    await page.getByLabel('Files to add').setInputFiles(tabs);
    await button('Download tickets-answers.csv').waitFor({ state: 'detached' });
    await button('Run').click();
    await page.getByText('tickets.csv is a table').waitFor();
    await page.reload();
    await expect.poll(() => page.getByLabel('Prompt', { exact: true }).inputValue()).toBe('{{Text}}');
    await page.getByLabel('Question', { exact: true }).fill('');
    await page.getByLabel('Files to add').setInputFiles(tabs);
    await button('Continue without').click();
    await page.getByLabel('Prompt', { exact: true }).fill('{Text}');
    await button('Run').click();
    await page.getByText('more.txt may be a table or a document').waitFor();
    await page.getByLabel('This file is a table').check();
    await page.getByLabel('New column').fill('team');
    await button('Run').click();
    await page.getByText('Write the question for the column "team"').waitFor();
    await page.getByLabel('Question', { exact: true }).fill('who?');
    await button('Run').click();
    await page.getByText('3 of 3 rows answered').waitFor();
    await page.getByText('More options').click();
    await page.getByLabel('First rows only').fill('2');
    await button('Download more-answers.csv').waitFor({ state: 'detached' });
    await button('Run').click();
    await button('Ask all rows again').waitFor();
    await page.getByLabel('First rows only').fill('1');
    await button('Ask all rows again').waitFor({ state: 'detached' });
    await page.getByLabel('First rows only').fill('2');
    await button('Run').click();
    await button('Ask all rows again').click();
    await page.getByText('2 of 2 rows answered', { exact: true }).waitFor();
    await page.getByText('These are the first rows only').waitFor();
    await button('Add a question').click();
    await page.getByLabel('Choices').nth(1).fill('yes, no');
    await button('Run').click();
    await page.getByText('Write the question for the column "answer"').waitFor();

    // A restored limit is visible, and so is the unfinished question.
    await page.reload();
    await page.getByLabel('First rows only').fill('');
    await page.getByLabel('Choices').nth(1).fill('');
    const texts = { 'a.txt': 'a', 'desktop.ini': 'x', 'files-answers.csv': 'file,answer,error\r\na.txt,A,\r\n' };
    const selected = Object.entries(texts).map(([name, text]) => ({ name, mimeType: 'text/plain', buffer: Buffer.from(text) }));
    await page.getByLabel('Files to add').setInputFiles(selected);
    await button('Continue without').click();
    await page.getByLabel('Prompt', { exact: true }).fill('');
    await page.getByLabel('Each file is one row').check();
    await button('Run').click();
    await page.getByText('1 of 2 rows answered').waitFor();
    await page.getByText('files-answers.csv: the file looks like an earlier result; to send it, add it').waitFor();

    await page.getByRole('main').getByRole('link', { name: 'Models', exact: true }).click();
    await page.getByRole('heading', { name: 'Models', exact: true }).waitFor();
    expect(await download('Responses of tickets.csv')).toContain('SLOW');
    await checkView(page, 'batches');
  });

  it('reads a dropped folder again for each run, and asks again for a picked one', async () => {
    const top = await temporaryFolder('drop');
    await writeFiles(top, { 'docs/a.txt': 'a', 'docs/b.txt': 'b' });
    const docs = path.join(top, 'docs');
    const upstream = await echoUpstream(() => false);
    upstream.card.id = 'reader';
    await ui.grid.startAgent('bob', { more: ['--upstream', upstream.url] });
    await waitUntil('the model is offered', async () => (await ui.grid.client.models()).some(({ name }) => name === 'reader'));
    const page = await ui.open('/models/reader');
    async function run(expected: string, reply?: string): Promise<void> {
      await page.getByRole('button', { name: 'Run', exact: true }).click();
      if (reply !== undefined) await page.getByRole('button', { name: reply }).click();
      await page.getByText(expected).waitFor();
    }
    await dropFiles(page, [docs]);
    await run('2 of 2 rows answered');
    await writeFiles(top, { 'docs/a.txt': 'edited', 'docs/below/c.txt': 'c' });
    await run('3 of 3 rows answered (1 answer reused)', 'Keep its 1 answer');

    await page.getByLabel('Folder to add').setInputFiles(docs);
    await run('3 of 3 rows answered (3 answers reused)', 'Keep its 3 answers');
    await writeFiles(top, { 'docs/d.txt': 'd' });
    await run('cannot tell whether the folder docs has changed');
    await page.getByLabel('Folder to add').setInputFiles(docs);
    await run('4 of 4 rows answered', 'Ask all rows again');
  });

  it('gives the table of a model that no machine offers any more', async () => {
    const upstream = await echoUpstream(() => false);
    upstream.card.id = 'leaving';
    await ui.grid.startAgent('cy', { more: ['--upstream', upstream.url] });
    const isOffered = async () => (await ui.grid.client.models()).some(({ name }) => name === 'leaving');
    await waitUntil('the model is offered', isOffered);
    const page = await ui.open('/models/leaving');
    async function run(): Promise<void> {
      await page
        .getByLabel('Files to add')
        .setInputFiles({ name: 'rows.csv', mimeType: 'text/csv', buffer: Buffer.from('id,Text\n1,a\n') });
      await page.getByLabel('Prompt', { exact: true }).fill('{Text}');
      await page.getByRole('button', { name: 'Run', exact: true }).click();
    }
    await run();
    await page.getByText('1 of 1 row answered').waitFor();
    upstream.card.id = 'another';
    await waitUntil('the model is gone', async () => !(await isOffered()));
    async function keep(): Promise<void> {
      await page.getByRole('button', { name: 'Keep its 1 answer' }).click();
      await page.getByText('1 of 1 row answered (1 answer reused)').waitFor();
    }
    // The page was open when the model left, and its form still has the file.
    await page.getByText('leaving is offline').waitFor();
    expect(await page.getByText('There is no model').count()).toBe(0);
    await page.getByRole('button', { name: 'Run', exact: true }).click();
    await keep();
    await page.goto(new URL('/models', page.url()).href);
    await page.getByRole('link', { name: 'leaving', exact: true }).click();
    await run();
    await keep();
  });

  it.each(['dropped', 'picked'])('never runs the old version of a %s script that was edited', async (how) => {
    const script = path.join(await temporaryFolder('drop'), 'say.sh');
    await writeFile(script, 'echo old');
    const page = await ui.open('/jobs/new');
    const pick = () => page.getByLabel('Files to add').setInputFiles(script);
    const submit = () => page.getByRole('button', { name: 'Submit job' }).click();
    await (how === 'dropped' ? dropFiles(page, [script]) : pick());
    await page.getByRole('textbox', { name: 'Command' }).fill('sh say.sh');
    await page.locator('[aria-label="What will run"][aria-busy=false]', { hasText: 'sh say.sh' }).waitFor();
    await writeFile(script, 'echo edited');
    await submit();
    if (how === 'picked') {
      const error = page.getByText('“say.sh” was changed or removed');
      await error.waitFor();
      await pick();
      await error.waitFor({ state: 'detached' });
      await submit();
    }
    expect(Object.values((await downloadResults(page)).files)).toContain('edited\n');
  });
});
