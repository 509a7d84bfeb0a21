import { symlink } from 'node:fs/promises';

import { describe, expect, it } from 'vitest';

import { MAX_BATCH_LINE_BYTES, MAX_BATCH_LINES } from '#contract/inference/batch-limits.ts';
import { asRelevances } from '#contract/inference/relevance.ts';
import { GridError } from '#runtime/errors.ts';
import type { TableFlags } from '#sdk/client/batches/plan-table.ts';
import { fakeGrid, promptOf, said } from '#tests/support/fake-batch-grid.ts';
import { writeFiles } from '#tests/support/file-sets.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

describe('the table that comes back', () => {
  it.each([
    ['semicolons and a mark', '\ufeffid;Text\r\n1;"a;b"\r\n2;ü', '\ufeffid;Text;answer;error\r\n1;"a;b";"A;B";\r\n2;ü;Ü;\r\n'],
    ['formulas', 'tel,text\n+49 30,=a1\n007,-1\n', "tel,text,answer,error\n+49 30,=a1,'=A1,\n007,-1,-1,\n"],
    ['line breaks in cells', 'n,text\r\n"a\r\nb","c\nd"\r\n', 'n,text,answer,error\r\n"a\r\nb","c\nd","C\nD",\r\n'],
    ['a title and sep=', 'sep=|\nTickets\n\nid|text\n1|a\n', 'sep=|\nTickets\n\nid|text|answer|error\n1|a|A|\n'],
    ['unnamed and ragged columns', ',text,\n0,a\n1,b,,\n\n2,c,\n,,\n', ',text,,,answer,error\n0,a,,,A,\n1,b,,,B,\n2,c,,,C,\n'],
    ['taken names', 'text,answer,error\na,1,2\n', 'text,answer,error,result.answer,result.error\na,1,2,A,\n'],
    ['an empty row', 'n;text\n1;a\n;\n2;b\n', 'n;text;answer;error\n1;a;A;\n;;;\n2;b;B;\n'],
    ['bare quotes', 'n\ttext\n1\ta 5" disk\n', 'n\ttext\tanswer\terror\n1\ta 5" disk\t"A 5"" DISK"\t\n'],
    ['bare quotes in one column', 'text\n"a" b, c\nd\n', 'text,answer,error\n"""a"" b, c","""A"" B, C",\nd,D,\n'],
    ['one column', 'text\na, b\nc\n', 'text,answer,error\n"a, b","A, B",\nc,C,\n'],
  ])('keeps a CSV file with %s', async (_what, input, output) => {
    expect(await fakeGrid().run({ 't.csv': input })).toMatchObject({ text: output, failures: [] });
  });

  it('has tabs if they are asked for', async () => {
    expect((await fakeGrid().run({ 't.csv': 'n,text\n1,"a b"\n' }, {}, 'tsv')).text).toBe('n\ttext\tanswer\terror\r\n1\ta b\tA B\t\r\n');
  });

  it('names a file outside the folder by a path that leads to it', async () => {
    const other = await temporaryFolder('other');
    await writeFiles(other, { 'o.txt': 'o' });
    expect((await fakeGrid().run({}, { each: [`${other}/*.txt`] })).text).toContain(`../${other.split('/').at(-1)}/o.txt,O,`);
  });

  it('has an encoding that Excel reads like that of the input', async () => {
    const marked = await fakeGrid().run({ 't.csv': '\ufeffn;text\r\n1;Müller €\r\n' });
    expect(marked.text).toBe('\ufeffn;text;answer;error\r\n1;Müller €;MÜLLER €;\r\n');
    const wide = await fakeGrid().run({ 't.csv': Buffer.from('\ufeffn\ttext\r\n1\tü\r\n', 'utf16le') });
    expect(wide.bytes.toString('utf16le')).toBe('\ufeffn\ttext\tanswer\terror\r\n1\tü\tÜ\t\r\n');
  });

  it.each([
    ['n,text\r\n1,a\r\n', '{text} é', true],
    ['n,text\n1,a\n', '{text} é', false],
    ['n,text\r\n1,a\r\n', '{text}', false],
    ['n,text\r\né,a\r\n', '{text} é', false],
  ])('gets a byte order mark for %j and the answer %s only if the input left the encoding open', async (csv, prompt, isMarked) => {
    expect((await fakeGrid().run({ 't.csv': csv }, { prompt })).text.startsWith('\ufeff')).toBe(isMarked);
  });

  it('does not count a blank row', async () => {
    expect((await fakeGrid().plan({ 't.csv': 'n,text\n1,a\n,\n2,b\n' }, {})).rows).toBe(2);
  });

  it('keeps the spelling of JSONL, and gives each field of a schema a column', async () => {
    const grid = fakeGrid(() => said('{"fee": 1.50, "tags": ["a"], "who": "=x"}'));
    const schema = JSON.stringify({ type: 'object', properties: { fee: {}, tags: {}, who: {}, absent: {} } });
    const files = { 't.jsonl': '{"id": 12345678901234567890, "text": "a"}\n', 's.json': schema };
    expect((await grid.run(files, { schema: 's.json' }, 'jsonl')).text).toBe(
      '{"id": 12345678901234567890, "text": "a","fee":1.50,"tags":["a"],"who":"=x","absent":null,"error":null}\n',
    );
    expect((await grid.run(files, { schema: 's.json' })).text).toBe(
      `id,text,fee,tags,who,absent,error\r\n12345678901234567890,a,1.50,"[""a""]",'=x,,\r\n`,
    );
  });

  it('has a row for each file, and asks the questions after its text', async () => {
    const grid = fakeGrid((body) => said('response_format' in body ? '{"late":"no"}' : 'Acme'));
    const files = { 'a.txt': '```\ncosts {name}', 'b.txt': ' \n', 'c.txt': '%PDF-1.4' };
    const flags = { each: ['*.txt'], prompt: '${stem} {text}', ask: ['who=Who?', 'late=Is {file} late?'], choices: ['late=yes, no'] };
    expect((await grid.run(files, flags)).text.split('\r\n')).toEqual([
      'file,who,late,error',
      'a.txt,Acme,no,',
      'b.txt,,,there is no text for the prompt',
      'c.txt,,,"c.txt is a PDF document, not a text file: extract its text, as with pdftotext"',
      '',
    ]);
    expect(grid.sent.map(promptOf)).toEqual(['$a ```\ncosts {name}\n\nWho?', '$a ```\ncosts {name}\n\nIs a.txt late?']);
  });

  it('has an error for a secret, unless a pattern is its name', async () => {
    const files = { 'a.txt': 'a', 'key.txt': `-----BEGIN RSA PRIVATE KEY-----\n${'MIIEow'.repeat(11)}\n` };
    const grid = fakeGrid();
    expect((await grid.run(files, { each: ['*.txt'] })).failures).toEqual([
      { where: 'key.txt', reason: expect.stringContaining('secret') },
    ]);
    expect(grid.sent.map(promptOf)).toEqual(['a']);
    expect(await grid.run(files, { each: ['*.txt', 'key.txt'] })).toMatchObject({ text: expect.stringContaining('BEGIN'), failures: [] });
  });

  it('has the continuation of a model without a chat template', async () => {
    const grid = fakeGrid(() => ({ choices: [{ finish_reason: 'stop', text: ' b' }] }), 'text');
    expect((await grid.run({ 't.csv': 'n,text\n1,a\n' })).text).toBe('n,text,answer,error\n1,a,b,\n');
    expect(grid.sent).toEqual([{ model: 'm', prompt: 'a', stop: ['\n'], temperature: 0, max_tokens: 1024 }]);
    await expect(grid.run({ 't.csv': 'n,text\n1,a\n' }, { choices: ['x=a,b'] })).rejects.toThrow('no chat template');
  });

  it('has vectors or scores for models of those kinds', async () => {
    const embedding = Buffer.from(Float32Array.of(0.5, -1).buffer).toString('base64');
    const vectors = await fakeGrid(() => ({ data: [{ embedding }] }), 'embeddings').run({ 't.csv': 'n,text\n1,a\n' }, {}, 'jsonl');
    expect(JSON.parse(vectors.text)).toEqual({ n: '1', text: 'a', embedding: [0.5, -1], error: null });
    const reranker = fakeGrid(() => ({ results: [{ relevance_score: 0 }] }), 'rerank');
    expect((await reranker.run({ 't.csv': 'n,text\n1,a\n' }, { query: 'q' })).text).toBe('n,text,score,error\n1,a,0,\n');
    await expect(reranker.run({ 't.csv': 'n,text\n1,a\n' }, { prompt: undefined, query: '{text}' })).rejects.toThrow('text to score');
    expect(reranker.sent).toEqual([{ model: 'm', query: 'q', documents: ['a'] }]);
  });

  it.each([[[0.95, 2, 0.1, -0.2]], [[0.95, 0.1]]])('has scores on one scale for the outputs %j', async (outputs) => {
    const grid = fakeGrid(({ documents: [text] }) => {
      const [score] = asRelevances([Number(text)]);
      return { results: [{ relevance_score: score }], converted_logits: score !== Number(text) || undefined };
    }, 'rerank');
    const files = { 't.csv': `text\n${outputs.join('\n')}\n` };
    const { stored } = await grid.run(files, { query: 'q', limit: 1 });
    const { text } = await grid.run(files, { query: 'q' }, 'jsonl', stored);
    const scores = text
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line).score);
    expect(scores).toEqual(asRelevances(outputs).map((score) => expect.closeTo(score, 9)));
  });

  it('has no truncated vector from a shorter context', async () => {
    const grid = fakeGrid(() => ({ data: [{ embedding: 'AAAAAA==' }] }), 'embeddings');
    for (grid.context of [256, 256, 1024]) await grid.run({ 't.csv': 'n,text\n1,a\n' }, { truncate: true });
    expect(grid.sent).toHaveLength(2);
  });

  it('has no formula from a JSONL file or the name of a file', async () => {
    expect((await fakeGrid().run({ 't.jsonl': '{"n":-1,"f":"=1+1","text":"a"}' })).text).toContain("-1,'=1+1,a,A,");
    expect((await fakeGrid().run({ '=1.txt': 'a' }, { each: ['*'] })).text).toContain("'=1.txt,A,");
  });

  it('has the fields of combined schemas, and drops no other field silently', async () => {
    const $defs = { more: { properties: { b: {} }, anyOf: [{ $ref: '#' }, { properties: { c: {} } }] } };
    const schema = JSON.stringify({ properties: { a: {} }, allOf: [{ $ref: '#/$defs/more' }], $defs });
    const files = { 't.csv': 'n,text\n1,b\n2,d\n', 's.json': schema };
    const { text } = await fakeGrid((body) => said(`{"a":1,"${promptOf(body)}":2}`)).run(files, { schema: 's.json' });
    expect(text).toMatch(/^n,text,a,b,c,error\n1,b,1,2,,\n2,d,,,,the answer is not/);
  });

  it('has a choice with a comma as one value', async () => {
    const grid = fakeGrid();
    await grid.run({ 't.csv': 'n,text\n1,a\n' }, { choices: ['c="Food, drink", 5" disk , "a"'] });
    expect(grid.sent[0].response_format.json_schema.schema.properties.c.enum).toEqual(['Food, drink', '5" disk', 'a']);
  });

  it('has the rows above a sentence that starts with the name of the column', async () => {
    const grid = fakeGrid();
    const rows = ['How?', 'Where?', 'Text, can I get a refund?', 'Thanks, bye'];
    await grid.run({ 't.csv': `Text\n${rows.join('\n')}\n` });
    expect(grid.sent.map(promptOf)).toEqual(rows);
  });

  it('has the vector of a long text after the advice was followed', async () => {
    const tooLong = { error: { code: 'context_length_exceeded', message: 'too long' } };
    const grid = fakeGrid((body) => (body.truncate ? { data: [{ embedding: 'AAAAAA==' }] } : tooLong), 'embeddings');
    expect((await grid.run({ 't.csv': 'n,text\n1,a\n' })).notes[1]).toContain('add --truncate');
    expect((await grid.run({ 't.csv': 'n,text\n1,a\n' }, { truncate: true })).failures).toEqual([]);
  });

  it('has an error for a row that is empty for one question', async () => {
    const { text } = await fakeGrid().run({ 't.csv': 'n,text\n1,\n2,b\n' }, { prompt: undefined, ask: ['a=Say {n}', 'b=Say {text}'] });
    expect(text).toBe('n,text,a,b,error\n1,,SAY 1,,there is no text for the prompt\n2,b,SAY 2,SAY B,\n');
  });

  it('has an answer if only the question has a value of the row', async () => {
    const { text } = await fakeGrid().run({ 't.csv': 'n,text\n1,\n' }, { ask: ['a=Say {n}'] });
    expect(text).toBe('n,text,a,error\n1,,SAY 1,\n');
  });

  it('has scores for a query if the kind of the model is unknown', async () => {
    const grid = fakeGrid(
      (body) => ('query' in body ? { results: [{ relevance_score: 1 }] } : { error: { code: 'invalid_prompt', message: 'no chats' } }),
      null,
    );
    expect(await grid.run({ 't.csv': 'n,text\n1,a\n' }, { query: 'q' })).toMatchObject({ text: 'n,text,score,error\n1,a,1,\n', notes: [] });
    expect((await grid.run({ 't.csv': 'n,text\n1,a\n' })).notes.at(-1)).toContain('models set m --kind embeddings');
  });

  it.each([
    ['content_filter', {}],
    ['context_length_exceeded', {}],
    ['bad_request', {}],
    ['unreachable', {}],
    ['invalid_prompt', { choices: ['x=a,b'] }],
  ])('has no advice about the kind of the model after the error %s with %j', async (code, flags) => {
    const { notes } = await fakeGrid(() => ({ error: { code, message: 'no' } }), null).run({ 't.csv': 'n,text\n1,a\n' }, flags);
    expect(notes.at(-1)).toContain('run it again');
  });

  it('has no advice about the kind of a model that answers some rows, and refuses most', async () => {
    const grid = fakeGrid((body) => (promptOf(body) === 'a' ? said('yes') : { error: { code: 'invalid_prompt', message: 'no' } }), null);
    expect((await grid.run({ 't.csv': 'n,text\n1,a\n2,b\n3,c\n' })).notes.at(-1)).toContain('run it again');
  });

  it('has no advice about the kind of a model that was changed during the run', async () => {
    const grid = fakeGrid(undefined, null);
    grid.reply = () => said((grid.fingerprint = 'two'));
    expect((await grid.run({ 't.csv': 'n,text\n1,a\n' })).notes).toEqual([expect.stringContaining('changed'), expect.any(String)]);
  });

  it('has advice about the kind of a decoder that embeds, and writes no usable text', async () => {
    const replies: Record<string, object> = { a: said('!!!!', 'length'), b: said(''), c: said('the') };
    const { notes } = await fakeGrid((body) => replies[promptOf(body)], null).run({ 't.csv': 'n,text\n1,a\n2,b\n3,c\n' });
    expect(notes.at(-1)).toContain('models set m --kind embeddings');
  });

  it.each([
    ['a small limit', said('Yes, be', 'length'), { maxTokens: 2 }],
    ['reasoning', { choices: [{ finish_reason: 'length', message: { content: null, reasoning_content: 'Hm' } }] }, {}],
  ])('has no advice about the kind of a model whose answers are cut by %s', async (_cause, reply, flags) => {
    expect((await fakeGrid(() => reply, null).run({ 't.csv': 'n,text\n1,a\n' }, flags)).notes.at(-1)).toContain('run it again');
  });

  it('has no advice about the kind of the model after a cancellation', async () => {
    const grid = fakeGrid(undefined, null);
    grid.api.batch = async () => ({ ...grid.batches[0], status: 'cancelled' });
    expect((await grid.run({ 't.csv': 'n,text\n1,a\n' })).notes).toEqual([
      expect.stringContaining('cancelled'),
      expect.stringContaining('run it again'),
    ]);
  });

  it('tells an answer that the context has cut from one that needs more tokens', async () => {
    const grid = fakeGrid((body) => ({ ...said('half', 'length'), usage: { completion_tokens: Number(promptOf(body)) } }));
    const { failures } = await grid.run({ 't.csv': 'n,text\na,10\nb,7\n' }, { maxTokens: 10 });
    expect(failures).toMatchObject([{ code: 'cut' }, { code: undefined, reason: expect.stringContaining('end of the context') }]);
  });

  it.each([
    ['an empty cell', '', 500, 'corrected the cause'],
    ['a refused request', 'a', 400, 'corrected the cause'],
    ['a failure of the server', 'a', 500, 'try the failed rows again'],
  ])('advises a mere repetition only where it may help: %s', async (_what, cell, status, advice) => {
    const grid = fakeGrid(() => ({ error: { message: 'no' } }));
    grid.server.signs = { status_code: status };
    expect((await grid.run({ 't.csv': `n,text\n1,${cell}\n` })).notes.at(-1)).toContain(advice);
  });

  it('has a note for each reason, also if their codes are equal', async () => {
    const grid = fakeGrid((body) => ({ error: { code: 'invalid', message: `bad ${promptOf(body)}` } }));
    const { notes } = await grid.run({ 't.csv': 'n,text\n1,a 1\n2,b\n3,a 2\n' });
    expect(notes.slice(0, 2)).toEqual(['line 2, line 4: bad a 1', 'line 3: bad b']);
  });

  it('has the reasons in the column that the notes name', async () => {
    const { text, notes } = await fakeGrid().run({ 't.csv': 'error,text\n1,\n' });
    expect(text).toMatch(/^error,text,answer,result\.error\n/);
    expect(notes).toEqual(['line 2: there is no text for the prompt', expect.stringContaining('"result.error"')]);
  });
});

describe('the rows of files', () => {
  const rowsOf = async (files: Record<string, string>, ...each: string[]) =>
    (await fakeGrid().run(files, { each })).text.split('\r\n').slice(1, -1);
  const earlier = { 'd/old.csv': 'n,answer,error\n', 'd/old.csv.answers': '{"batches":[]}\n', 'd/replaced-table-2/old.csv': 'x' };
  const litter = [
    'desktop.ini',
    'Thumbs.db',
    '~$a.docx',
    '._a.txt',
    '.DS_Store',
    '.env',
    '.markdownlint.json',
    '#a.txt#',
    'a.txt~',
    '.git/a.txt',
    '__MACOSX/a.txt',
  ];

  it.each(['d', 'd/', './d', 'd/*', 'd/**', '*/', '.'])('of %s are neither earlier results nor files of other programs', async (each) => {
    const files = { 'd/a.txt': 'a', 'd/a.txt.answers': 'b', ...earlier, ...Object.fromEntries(litter.map((name) => [`d/${name}`, 'x'])) };
    expect(await rowsOf(files, each)).toEqual(['d/a.txt,A,', 'd/a.txt.answers,B,']);
  });

  it.each([
    ['.b.txt', 'b', 'is hidden'],
    ['b.TXT', 'b', 'another letter case'],
    ['b.txt', '\ufefffile,fee,error\r\na.txt,1,\r\n', 'earlier result'],
    ['b.txt', '{"file":"a.txt","fee":"1","error":null}\n', 'earlier result'],
    ['b.txt', 'shard,state,exit_code,seconds,result,error\r\n', 'earlier result'],
  ])('have an error for %s with %j, until it is named', async (name, text, reason) => {
    const grid = fakeGrid();
    const files = { 'a.txt': 'a', [name]: text };
    expect((await grid.run(files, { each: ['*.txt'] })).failures).toEqual([{ where: name, reason: expect.stringContaining(reason) }]);
    expect(grid.sent.map(promptOf)).toEqual(['a']);
    expect((await grid.run(files, { each: ['*.txt', name] })).failures).toEqual([]);
    expect(grid.sent).toHaveLength(2);
  });

  it('include an earlier table only by its name', async () => {
    await expect(rowsOf(earlier, 'd')).rejects.toThrow('only earlier tables');
    expect(await rowsOf(earlier, 'd/old.csv')).toEqual(['d/old.csv,"N,ANSWER,ERROR",']);
  });

  it('have no error for a linked folder once it is named', async () => {
    const folder = await temporaryFolder('links');
    await writeFiles(folder, { 'd/a.txt': 'a', 'other/b.txt': 'b' });
    await symlink('../other', `${folder}/d/link`);
    const failuresOf = async (...each: string[]) => (await fakeGrid().run({}, { each }, 'csv', undefined, folder)).failures;
    expect(await failuresOf('d')).toEqual([{ where: 'd/link', reason: expect.stringContaining('by its name') }]);
    expect(await failuresOf('d', 'd/link')).toEqual([]);
  });

  it('do not include the schema', async () => {
    const files = { 'a.txt': 'a', 's.json': '{"type":"object","properties":{"x":{}}}' };
    const { text } = await fakeGrid(() => said('{"x":1}')).run(files, { each: ['*'], schema: 's.json' });
    expect(text).toBe('file,x,error\r\na.txt,1,\r\n');
  });
});

it.each([
  ['{{Text}} {{ text }} ${text}', 'a a $a'],
  ['{text} {"k": {"n": 1}} {} [{"v": "{text}"}] {"v": {{text}}}', 'a {"k": {"n": 1}} {} [{"v": "a"}] {"v": a}'],
  [String.raw`{text} \{text} \{other\} \{\{x\}\} \{{text}}`, 'a {text} {other} {{x}} {a}'],
  [String.raw`C:\\{text} \n \\ \d`, String.raw`C:\a \n \\ \d`],
])('the prompt %s reaches the model as %s', async (prompt, sent) => {
  const grid = fakeGrid();
  await grid.run({ 't.csv': 'n,text\n1,a\n' }, { prompt });
  expect(grid.sent.map(promptOf)).toEqual([sent]);
});

it('does not override the reasoning effort of a model', async () => {
  const grid = fakeGrid();
  await grid.run({ 't.csv': 'n,text\n1,a\n' });
  expect(grid.sent).toEqual([{ model: 'm', messages: [{ role: 'user', content: 'a' }], temperature: 0, max_tokens: 1024 }]);
});

it('names a batch after its files, and finds its answers after one was added', async () => {
  const grid = fakeGrid();
  await grid.run({ 'b.txt': 'b', 'c.txt': 'c' }, { each: ['**'] });
  await grid.run({ 'a.txt': 'a', 'b.txt': 'b', 'c.txt': 'c' }, { each: ['**'] });
  expect(grid.batches.map(({ metadata }) => metadata?.['name'])).toEqual(['b.txt and 1 more', 'a.txt and 2 more']);
  expect(grid.sent.map(promptOf)).toEqual(['b', 'c', 'a']);
});

it.each<[string, Partial<TableFlags>, string]>([
  ['n,text\n1,a\n', { prompt: '{n} costs ${txet}' }, '{txet} is not a placeholder'],
  ['Q1: Comment,text\n1,a\n', { prompt: '{text} {Q1: Coment}' }, '{Q1: Coment} is not a placeholder'],
  ['n,text\n1,a\n', { prompt: '{text} {n:.2f}' }, '{n:.2f} is not a placeholder'],
  ['n,Text\n1,a\n', { csv: undefined, each: ['*'], prompt: '{Text}' }, '{Text} is not a placeholder'],
  ['n,text\n1,a\n', { prompt: '{text} {{txet}}' }, '{{txet}} is not a placeholder'],
  ['n,text\n1,a\n', { prompt: '{text} {{"a": 1}}' }, '{{"a": 1}} is not a placeholder'],
  ['n,text\n1,a\n', { ask: ['a={{{text}}}'] }, '{{ is not a placeholder'],
  ['n,text\n1,a\n', { prompt: '\\{text}' }, 'has no placeholder'],
  ['n,text\n1,a\n', { prompt: '{txet}' }, '{txet} is not a placeholder'],
  ['n,text\n1,a\n', { prompt: 'Answer like {"a": 1}' }, 'has no placeholder'],
  ['n,text\n1,a\n', { ask: ['Which team?'] }, 'is not a column'],
  ['n,text\n1,a\n', { ask: ['a=x', 'a=y'] }, 'two answers'],
  ['n,text\n1,a\n', { ask: ['team=x'], choices: ['taem=a,b'] }, 'no question has'],
  ['n,text\n1,a\n', { choices: ['x=a,b', 'x=c,d'] }, 'two lists'],
  ['n,text\n1,a\n', { query: 'q' }, 'not a reranker'],
  ['n,text\n1,a\n', { schema: 't.csv' }, 'not the JSON Schema'],
  ['n,text\n1,a\n2,b,c\n', {}, 'line 3 of t.csv has 3 fields'],
  ['n,text\n', {}, 'has no rows'],
  ['n,text\n1,a\n', { prompt: undefined, ask: ['a=Who? {text}', 'b=Urgent?'] }, 'for "b" has no placeholder'],
  ['n,text\n1,a\n', { csv: undefined, each: ['*'], prompt: 'Summarize {file}' }, 'has no placeholder'],
  ['n,text\n1,a\n', { choices: ['x="a,b'] }, 'unclosed quote'],
])('refuses %j with %j before it uploads', async (csv, flags, message) => {
  const grid = fakeGrid();
  await expect(grid.run({ 't.csv': csv }, flags)).rejects.toThrow(message);
  expect(grid.files).toEqual([]);
});

it.each<[string, string, Partial<TableFlags>, boolean]>([
  ['more rows in another order', 'n,text\n3,c\n2,b\n1,a\n', {}, true],
  ['a text for the failed row', 'n,text\n1,a\n2,b\n4,d\n', {}, true],
  ['other rows', 'n,text\n8,a\n9,b\n', {}, false],
  ['fewer columns', 'text\na\nb\n', {}, false],
  ['a limit', 'n,text\n1,a\n2,b\n', { limit: 1 }, false],
  ['other answers', 'n,text\n1,a\n2,b\n', { prompt: 'x {text}' }, false],
])('a table with %s has the contents of the earlier one, or not', async (_what, csv, flags, hasAll) => {
  async function contentsOf(text: string, given = {}) {
    const run = await fakeGrid().plan({ 't.csv': text }, given);
    await run.start();
    await run.finish();
    return run.contents();
  }
  expect((await contentsOf(csv, flags)).isSupersetOf(await contentsOf('n,text\n1,a\n2,b\n4,\n'))).toBe(hasAll);
});

describe('a repeated run', () => {
  const replies: Record<string, object> = { cut: said('half', 'length'), long: { error: { message: 'too long' } }, mute: said(' ') };
  const table = (...texts: string[]) => ({ 't.csv': `n,text\n${texts.map((text, n) => `${n},${text}\n`).join('')}` });

  it.each(['stored answers', 'the grid’s batches'])('sends only new and failed rows, with %s', async (source) => {
    const grid = fakeGrid((body) => replies[promptOf(body)] ?? said('ok'));
    const first = await grid.run(table('a', 'cut', '', 'long', 'a', 'mute'));
    expect(first.failures.map(({ where, reason }) => `${where}: ${reason}`)).toEqual([
      expect.stringContaining('line 3: the answer was cut'),
      'line 4: there is no text for the prompt',
      'line 5: too long',
      'line 7: the answer is empty',
    ]);
    expect(grid.sent.splice(0).map(promptOf)).toEqual(['a', 'cut', 'long', 'mute']);
    grid.reply = () => said('now');
    if (source === 'stored answers') grid.files.fill('');
    const again = await grid.run(
      table('new', 'a', 'cut'),
      { maxTokens: 9_000 },
      'csv',
      source === 'stored answers' ? first.stored : undefined,
    );
    expect(again.text).toBe('n,text,answer,error\n0,new,now,\n1,a,ok,\n2,cut,now,\n');
    expect(grid.sent.map(promptOf)).toEqual(['new', 'cut']);
  });

  it('finds the answers of rows that a run in between did not have', async () => {
    const grid = fakeGrid();
    let stored;
    for (const texts of ['ab', 'a', 'a', 'abc', 'c', 'abc']) ({ stored } = await grid.run(table(...Array.from(texts)), {}, 'csv', stored));
    expect(grid.sent.map(promptOf)).toEqual(['a', 'b', 'c']);
  });

  it('does not reuse the answers of a replaced model', async () => {
    const grid = fakeGrid(() => said('old'));
    const { stored } = await grid.run(table('a'));
    Object.assign(grid, { fingerprint: 'two', reply: () => said('new') });
    expect((await grid.run(table('a'), {}, 'csv', stored)).text).toContain('0,a,new,');
  });

  it('takes no answer of a model that was replaced during the run, even after the first is back', async () => {
    const grid = fakeGrid((body) => {
      if (promptOf(body) === 'b') grid.fingerprint = 'two';
      return said(grid.fingerprint);
    });
    const { text, stored } = await grid.run(table('a', 'b'));
    expect(text).toBe('n,text,answer,error\n0,a,one,\n1,b,,the model or its settings were changed during the run\n');
    expect([...stored.answers.values()]).toEqual([{ text: 'one' }]);
    Object.assign(grid, { fingerprint: 'one', reply: () => said('one') });
    expect((await grid.run(table('a', 'b'))).text).toBe('n,text,answer,error\n0,a,one,\n1,b,one,\n');
  });

  it('joins a running batch, unless that mostly has other requests', async () => {
    const grid = fakeGrid();
    await (await grid.plan(table('a', 'b', 'c'), {})).start();
    await grid.run(table('a', 'b', 'c'), { limit: 1 });
    expect(grid.sent.splice(0).map(promptOf)).toEqual(['a']);
    expect((await grid.run(table('a', 'b', 'c', 'd'))).failures).toEqual([]);
    expect(grid.sent.map(promptOf)).toEqual(['a', 'b', 'c', 'd']);
    expect(grid.batches).toHaveLength(3);
  });

  it('takes the answers of a batch that ends, and so loses its input, just after it was listed', async () => {
    const grid = fakeGrid();
    await (await grid.plan(table('a'), {})).start();
    const { openFile } = grid.api;
    grid.api.openFile = (id) => (id === grid.batches[0].input_file_id ? Promise.reject(new GridError('NOT_FOUND', id)) : openFile(id));
    expect((await grid.run(table('a'))).text).toContain('0,a,A,');
    expect(grid.batches).toHaveLength(1);
  });

  it('does not join a batch with fewer tokens', async () => {
    const grid = fakeGrid();
    await (await grid.plan(table('a'), { maxTokens: 5 })).start();
    await grid.run(table('a'), { maxTokens: 500 });
    expect(grid.sent).toMatchObject([{ max_tokens: 500 }]);
  });

  it('creates no second batch if the response to the first was lost', async () => {
    const grid = Object.assign(fakeGrid(), { losesResponse: true });
    expect((await grid.run(table('a'))).failures).toEqual([]);
    expect(grid.batches).toHaveLength(1);
  });
});

it('fails only the row that is too long for a batch', async () => {
  const grid = fakeGrid(() => said('ok'));
  const files = { 't.csv': `n,text\n1,${'x'.repeat(MAX_BATCH_LINE_BYTES / 16)}\n2,b\n` };
  const { failures } = await grid.run(files, { prompt: '{text}'.repeat(16) });
  expect(failures).toEqual([{ where: 'line 2', reason: 'the request is longer than 8 MiB' }]);
});

it('divides the requests into batches within the limits of the grid', async () => {
  const grid = fakeGrid();
  const rows = Array.from({ length: MAX_BATCH_LINES + 1 }, (_, n) => `r${n}\n`).join('');
  await (await grid.plan({ 't.csv': `text\n${rows}` }, {})).start();
  expect(grid.files.map((file) => file.split('\n').length - 1)).toEqual([MAX_BATCH_LINES, 1]);
});
