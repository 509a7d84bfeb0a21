import { existsSync } from 'node:fs';
import { readdir, readFile, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { expect, it } from 'vitest';

import { type Ended, runCorpgrid } from '#tests/support/run-corpgrid.ts';
import { json, type Reply, scriptedHttp } from '#tests/support/scripted-http.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const answer = (content: string, reason = 'stop'): string =>
  `${JSON.stringify({ custom_id: 'r1', response: { body: { choices: [{ finish_reason: reason, message: { content } }] } } })}\n`;
const failure = (message: string): string => `${JSON.stringify({ custom_id: 'r2', response: { body: { error: { message } } } })}\n`;

interface Over {
  readonly status: string;
  readonly input?: string;
  readonly output?: string;
  readonly errors?: string;
}

function batch(id: string, { status, input, output, errors }: Over): Record<string, Reply> {
  const failed = errors === undefined ? 0 : 1;
  const files = {
    input_file_id: `${id}-input`,
    output_file_id: output === undefined ? null : `${id}-output`,
    error_file_id: errors === undefined ? null : `${id}-errors`,
  };
  const shown = {
    id,
    endpoint: '/v1/chat/completions',
    status,
    request_counts: { total: 2, completed: 1, failed },
    errors: null,
    ...files,
  };
  return {
    [`/v1/batches/${id}`]: json(shown),
    [`/v1/files/${id}-input/content`]: (response) => response.end(input),
    [`/v1/files/${id}-output/content`]: (response) => response.end(output),
    [`/v1/files/${id}-errors/content`]: (response) => response.end(errors),
  };
}

async function gridWith(batches: Readonly<Record<string, Over>>): Promise<(...args: string[]) => Promise<Ended>> {
  const { url } = await scriptedHttp(Object.assign({}, ...Object.entries(batches).map(([id, over]) => batch(id, over))));
  return (...args) => runCorpgrid(['batches', ...args], { CORPGRID_URL: url, CORPGRID_KEY: 'cg_test' });
}

it('--no-wait does not silently ignore --out, and the results can be fetched later', async () => {
  const folder = path.join(await temporaryFolder('batch'), 'answers');
  const batches = await gridWith({
    some: { status: 'completed', output: answer('yes'), errors: failure('no') },
    new: { status: 'in_progress' },
  });
  const refused = await batches('run', import.meta.filename, '--no-wait', '--out', folder);
  expect(refused).toMatchObject({ code: 2, stdout: '', stderr: expect.stringContaining('batches results ID --out DIR') as string });
  expect(await batches('results', 'new', '--out', folder)).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('in_progress') as string,
  });
  expect(existsSync(folder)).toBe(false);

  // A line failed, and the exit code says so.
  expect(await batches('results', 'some', '--out', folder)).toMatchObject({
    code: 1,
    stdout: expect.stringMatching(/^some .*completed/m) as string,
  });
  expect((await readdir(folder)).sort()).toEqual(['errors.jsonl', 'output.jsonl']);
  expect(await readFile(path.join(folder, 'output.jsonl'), 'utf8')).toBe(answer('yes'));
});

it('a batch without errors removes the error file of the previous batch', async () => {
  const folder = await temporaryFolder('batch');
  const batches = await gridWith({
    before: { status: 'completed', output: answer('old'), errors: failure('old') },
    well: { status: 'completed', output: answer('new') },
    unread: { status: 'failed' },
  });
  await batches('results', 'before', '--out', folder);
  expect((await batches('results', 'well', '--out', folder)).code).toBe(0);
  expect(await readdir(folder)).toEqual(['output.jsonl']);
  expect((await batches('results', 'unread', '--out', folder)).code).toBe(1);
  expect(await readdir(folder)).toEqual([]);
});

it('--out neither overwrites nor deletes the user’s own files', async () => {
  const folder = await temporaryFolder('batch');
  for (const name of ['output.jsonl', 'errors.jsonl']) await writeFile(path.join(folder, name), 'mine');
  const batches = await gridWith({ well: { status: 'completed', output: answer('new') } });
  expect(await batches('results', 'well', '--out', folder)).toMatchObject({ code: 0, stderr: expect.stringContaining('moved') });
  for (const name of ['replaced-table/output.jsonl', 'replaced-table-2/errors.jsonl'])
    expect(await readFile(path.join(folder, name), 'utf8')).toBe('mine');
});

it('a batch without an answer removes the output of the previous batch, and says why its lines failed', async () => {
  const folder = await temporaryFolder('batch');
  const batches = await gridWith({
    most: { status: 'completed', output: answer('good'), errors: failure('old') },
    rest: { status: 'completed', errors: failure('the prompt exceeds the context') },
  });
  await batches('results', 'most', '--out', folder);
  expect(await batches('results', 'rest', '--out', folder)).toMatchObject({
    code: 1,
    stdout: expect.stringContaining('r2: the prompt exceeds the context') as string,
  });
  expect(await readdir(folder)).toEqual(['errors.jsonl']);
});

it.each([
  [{ response_format: { type: 'json_schema' } }, 1],
  [{ text: { format: { type: 'json_object' } } }, 1],
  [{}, 0],
])('a cut answer to the request %j gives exit code %i', async (body, code) => {
  const input = JSON.stringify({ custom_id: 'r1', body });
  const batches = await gridWith({ cut: { status: 'completed', input, output: answer('{"a', 'length') } });
  expect((await batches('results', 'cut', '--out', await temporaryFolder('batch'))).code).toBe(code);
});

it('a request file in UTF-16 is sent as UTF-8, and an invalid line is reported with its field', async () => {
  const file = path.join(await temporaryFolder('batch'), 'requests.jsonl');
  await writeFile(file, Buffer.from('\ufeff{"custom_id":"Köln €"}\r\n', 'utf16le'));
  const errors = { data: [{ line: 1, param: 'method', message: 'required' }] };
  const failed = { id: 'b', status: 'failed', request_counts: { total: 0, completed: 0, failed: 0 }, errors };
  const reply = json({ ...failed, output_file_id: null, error_file_id: null });
  const { url, calls } = await scriptedHttp({ '/v1/files': json({ id: 'f' }), '/v1/batches': reply, '/v1/batches/b': reply });
  const ran = await runCorpgrid(['batches', 'run', file], { CORPGRID_URL: url, CORPGRID_KEY: 'cg_test' });
  expect(ran).toMatchObject({ code: 1, stdout: expect.stringContaining('line 1: method: required') as string });
  expect(calls[0]?.body).toContain('{"custom_id":"Köln €"}\n');
});

it('a request file is never deleted or overwritten when it has the name of a result file', async () => {
  const folder = await temporaryFolder('batch');
  for (const name of ['output.jsonl', 'errors.jsonl']) {
    const file = path.join(folder, name);
    await writeFile(file, '{}\n');
    // Nothing listens at this address: the command is refused before anything is sent.
    const refused = await runCorpgrid(['batches', 'run', file, '--out', folder], {
      CORPGRID_URL: 'http://127.0.0.1:1',
      CORPGRID_KEY: 'cg_test',
    });
    expect(refused).toMatchObject({ code: 2, stderr: expect.stringContaining('would overwrite the request file') as string });
  }
});
