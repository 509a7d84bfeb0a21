import { randomUUID } from 'node:crypto';
import { cpSync, globSync, readFileSync } from 'node:fs';
import path from 'node:path';

import type { Page } from 'playwright-core';
import { beforeAll, expect, it } from 'vitest';

import { folderWith, sha256Of } from '#tests/support/packed-jobs.ts';
import { runCorpgrid } from '#tests/support/run-corpgrid.ts';

import { checkView } from './check-view.ts';
import { addFiles, downloadResults } from './job-steps.ts';
import { describeRealGridUi } from './real-grid-ui.ts';

/** An engineer submits a job with the CLI. A colleague repeats it in the browser with other files, and must get the CLI's result on those. */

type Files = Record<string, string>;

const PROJECT = {
  'p/show.sh': 'echo "$@"; cat; for f in $(find . -type f | sort); do echo "$f: $(cat "$f")"; done',
  'p/data/a.txt': '1',
  'p/data/b.txt': '2',
  'p/sets/x/one.dat': '3',
  'p/sets/x/two.dat': '4',
  'p/sets/y/three.dat': '5',
  'p/rows.csv': 'n,unit\n1,kg\n2,kg\n',
  'p/rows.jsonl': '{"n":1}\n{"n":2}\n',
  'p/files.yaml': 'version: 1\nname: files\nrun: sh show.sh {file}\nstdin: rows.csv\nshards: { files: { root: data, each: true } }',
  'outer/rate.cfg': '6',
  'far.csv': 'n\n1\n',
};
const TEXTS = { 'p/data/b.txt': '200', 'p/data/c.txt': '300' };
const ONE_TEXT = { 'p/data/b.txt': '200' };
const ROWS = { 'p/rows.csv': 'n;unit\r\n1;kg\r\n20;g\r\n30;g\r\n' };
const EACH = 'run --each data/*.txt -- sh show.sh {file}';
const ONE_OF_EACH = 'Shards: 1 new, 1 changed, 1 unchanged';
const ONE_SHARED = 'Shared files: 0 new, 1 changed';

describeRealGridUi('Run again', (ui) => {
  const keys = { engineer: '', colleague: '' };
  const outputsOf = (files: Files): string[] =>
    Object.keys(files)
      .filter((name) => name.startsWith('shard-'))
      .sort()
      .map((name) => files[name] ?? '');
  const byName = (files: Files): Files => Object.fromEntries(Object.entries(files).map(([name, text]) => [path.basename(name), text]));
  const open = (id: string): Promise<Page> => ui.open(`/jobs/new?again=${id}`, { key: keys.colleague });

  async function cli(root: string, line: string): Promise<{ id: string; outputs: string[] }> {
    const [command = '', ...args] = line.split(' ');
    const out = await folderWith({});
    const env = { CORPGRID_URL: ui.grid.url, CORPGRID_KEY: keys.engineer };
    const ended = await runCorpgrid([command, '--json', '--out', out, ...args], env, path.join(root, 'p'));
    expect(ended.code, ended.stderr).toBe(0);
    const outputs = globSync(`${out}/shard-*`)
      .sort()
      .map((file) => readFileSync(file, 'latin1'));
    return { id: (JSON.parse(ended.stdout) as { id: string }).id, outputs };
  }

  /** Runs the line before and after the changes. */
  async function runTwice(line: string, changes: Files) {
    const root = await folderWith(PROJECT);
    const first = await cli(root, line);
    cpSync(await folderWith(changes), root, { recursive: true });
    const { outputs } = await cli(root, line);
    expect(outputs).not.toEqual(first.outputs);
    return { id: first.id, expected: outputs, root };
  }

  async function submit(page: Page, counts: string): Promise<string[]> {
    await page.getByRole('status', { name: 'Changes' }).getByText(counts).waitFor();
    await page.getByRole('button', { name: 'Submit job' }).click();
    return outputsOf((await downloadResults(page)).files);
  }

  beforeAll(async () => {
    await ui.grid.startAgent('desk', { slots: 2 });
    for (const name of ['engineer', 'colleague'] as const)
      keys[name] = (await ui.createKey({ name, role: 'submitter', tenant: 'lab' })).key;
    await ui.grid.client.setTenant('lab', { shareWork: true });
  });

  it.each<[string, Files, string]>([
    [EACH, TEXTS, ONE_OF_EACH],
    ['run --capture --each data/*.txt -- sh show.sh {file}', TEXTS, ONE_OF_EACH],
    ['submit files.yaml', { ...TEXTS, ...ROWS }, ONE_OF_EACH],
    ['run --csv rows.csv -- sh show.sh {n} {unit}', ROWS, 'Shards: 2 new, 0 changed, 1 unchanged'],
    ['run --csv ../far.csv -- sh show.sh {n}', { 'far.csv': 'n\n1\n2\n' }, 'Shards: 1 new, 0 changed, 1 unchanged'],
    ['run --jsonl rows.jsonl -- sh show.sh {n}', { 'p/rows.jsonl': '{"n":2}\n{"n":3}\n' }, 'Shards: 1 new, 0 changed, 1 unchanged'],
    ['run --array 1-2 --input data -- sh show.sh {index}', ONE_TEXT, ONE_SHARED],
    ['run --grid n=1,2 -- sh show.sh {n}', ONE_TEXT, ONE_SHARED],
    ['run --input ../outer -- cat ../outer/rate.cfg', { 'outer/rate.cfg': '600' }, ONE_SHARED],
  ])('equals `%s` on the changed files', async (line, changes, counts) => {
    const { id, expected } = await runTwice(line, changes);
    const page = await open(id);
    await addFiles(page, byName(changes));
    expect(await submit(page, counts)).toEqual(expected);
  });

  it('equals a run for each folder, when a part of the project’s folder is dropped', async () => {
    const changes = { 'p/sets/x/one.dat': '30', 'p/sets/z/four.dat': '70' };
    const { id, expected } = await runTwice('run --each sets/*/ -- sh show.sh {file}', changes);
    const page = await open(id);
    await page.getByLabel('Folder to add').setInputFiles(path.join(await folderWith(changes), 'p'));
    expect(await submit(page, ONE_OF_EACH)).toEqual(expected);
  });

  it('equals a run for each output of another job, and says that those stay', async () => {
    const source = await cli(await folderWith(PROJECT), 'run --array 1-2 --output *.part -- cp rows.csv {index}.part');
    const { id, expected } = await runTwice(`run --from ${source.id} --each *.part -- sh show.sh {file}`, ONE_TEXT);
    const page = await open(id);
    await addFiles(page, byName(ONE_TEXT));
    await page.getByText('The shards come from other jobs').waitFor();
    expect(await submit(page, ONE_SHARED)).toEqual(expected);
  });

  it('runs only the new files, and then repeats that job', async () => {
    const { id, expected } = await runTwice(EACH, TEXTS);
    const page = await open(id);
    await page.getByLabel('Shards to run').selectOption('Only new ones');
    await page.getByText('No shard is new.').waitFor();
    await addFiles(page, byName(TEXTS));
    await page.getByText(ONE_OF_EACH).waitFor();
    await checkView(page, 'again-new-files');
    expect(await submit(page, ONE_OF_EACH)).toEqual(expected.slice(2));
    await page.getByRole('button', { name: 'Run again' }).click();
    await addFiles(page, byName(ONE_TEXT));
    expect(await submit(page, 'Shards: 1 new, 0 changed, 1 unchanged')).toEqual(expected.slice(1));
  });

  it('says what a job of an older client lacks, and takes a pattern for it', async () => {
    const { id, expected } = await runTwice(EACH, TEXTS);
    const { client } = ui.grid;
    const older = await client.submit({ id: randomUUID(), spec: { ...(await client.jobSpec(id)), fileRoles: undefined } });
    const page = await open(older.id);
    await addFiles(page, byName(TEXTS));
    await page.getByRole('alert').getByText('c.txt: the job does not record its pattern').waitFor();
    await checkView(page, 'again-older-job');
    await page.getByLabel('Run', { exact: true }).selectOption('Once per file');
    await page.getByLabel('Files that match').fill('data/*.txt');
    expect(await submit(page, ONE_OF_EACH)).toEqual(expected);
  });

  it('gives no input to a tenant whose job has only named it', async () => {
    const { id } = await cli(await folderWith(PROJECT), EACH);
    const { client } = ui.grid;
    const foreign = { sha256: sha256Of('12'), size: 2 };
    expect(await (await client.jobInput(id, foreign.sha256)).text()).toBe('12');
    const row = `${JSON.stringify({ path: 'a', data: { pack: 0, offset: 0, ...foreign } })}\n`;
    const object = { sha256: sha256Of(row), size: row.length };
    const headers = { authorization: `Bearer ${ui.grid.adminKey}`, 'content-type': 'application/octet-stream' };
    await fetch(`${ui.grid.url}/api/objects/${object.sha256}?size=${object.size}`, { method: 'PUT', headers, body: row });
    const spec = { version: 1, name: 'late', run: 'true', shards: { table: { object, count: 1, packs: [foreign], placeFiles: true } } };
    const late = randomUUID();
    await client.post('/api/jobs', { id: late, spec, upload: { seconds: 0, continues: true } });
    await expect(client.jobInput(late, foreign.sha256)).rejects.toMatchObject({ code: 'NOT_FOUND' });
  });
});
