import { Readable } from 'node:stream';

import { parse } from 'csv-parse/sync';
import { describe, expect, it } from 'vitest';

import { ResultTable } from '#contract/api/result-table.ts';
import type { ShardReport } from '#contract/api/shard-reports.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { recordsOf } from '#gateway/tables/result-records.ts';
import { TableBuilder } from '#gateway/tables/table-builder.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { type Files, fileSetOf } from '#tests/support/file-sets.ts';

const STRICT = { onLoss: expect.unreachable, acceptsHeader: () => true, columnsOfLabels: (labels: readonly string[]) => labels };

describe('the records of a result', () => {
  it.each<[string, object[], string?]>([
    ['', []],
    ['loss: 2.5\nloss: 0.01, time: 3s\n', [{ loss: '0.01', result: 'loss: 2.5\nloss: 0.01, time: 3s' }]],
    ['acc: 0.1\nacc: 0.9 (best)\nbest acc: none\n', [{ acc: '0.9', result: 'acc: 0.1\nacc: 0.9 (best)\nbest acc: none' }]],
    ['loss: 0.5\nloss: None\n', [{ loss: '', result: 'loss: 0.5\nloss: None' }]],
    ['accuracy: 0.1\nn,loss\n1,2\naccuracy: 0.9 (best)\n', [{ n: '1', loss: '2', accuracy: '0.9' }]],
    ['n,loss\n1,2\naccuracy: 0.1\n[test] accuracy: 0.9\n', [{ n: '1', loss: '2', accuracy: '0.9' }]],
    ['result: 0.1\n42\n', [{ result: '0.1', result_2: '42' }]],
    ['name,city,age\nAl,Rome,3\nBo,Paris\n', [{ name: 'Al', city: 'Rome', age: '3' }, { '\0': 'the result: row 2 has 2 of 3 columns' }]],
    ['n,loss,acc\n2,0.5\n', [{ '\0': 'the result: row 1 has 2 of 3 columns' }]],
    ['file,label\na,cat\nb,dog,wolf\n', [{ file: 'a', label: 'cat' }, { '\0': 'the result: row 2 has 3 of 2 columns' }]],
    ['Loading data, please wait\n0,1\n', [{ result: '0,1' }]],
    ['Running with 0,05\naccuracy: 91,5%\n', [{ accuracy: '91,5%', result: 'Running with 0,05\naccuracy: 91,5%' }]],
    ['Running with 0,05\n0,9\n', [{ result: '0,9' }]],
    ['n,loss\n1,0.5\nn,loss\n1,0.4\nacc: 0.9, loss: 0.3\n', ['0.5', '0.4'].map((loss) => ({ n: '1', loss, acc: '0.9', loss_2: '0.3' }))],
    ['Processed 1,000 rows\n1,231\n', [{ result: '1,231' }]],
    ['Running\n{"a": 5, "b\nDone\n', [{ '\0': 'the result: line 2 is not a JSON record' }]],
    ['{"lr": 0.1}\n0.91\n', [{ lr: '0.1', result: '0.91' }]],
    ['{"lr": 0.1}\nloss: 0.9\nloss: 0.1\n', [{ lr: '0.1', loss: '0.1' }]],
    ['n,time (T=300)\n2,25\n', [{ n: '2', 'time (T=300)': '25' }]],
    ['speed\n2\n', [{ speed: '2' }]],
    [
      'setting,loss\nlr=1,25\nk:3,7\n',
      [
        { setting: 'lr=1', loss: '25' },
        { setting: 'k:3', loss: '7' },
      ],
    ],
    [
      'name,score\nAl,1\nBo, n/a\n',
      [
        { name: 'Al', score: '1' },
        { name: 'Bo', score: 'n/a' },
      ],
    ],
    [',Test score\n0,0.5\n\nacc: 0.9\n', [{ result_1: '0', 'Test score': '0.5', acc: '0.9' }]],
    ['"n","loss"\na,nan\nacc: 0.9\n', [{ n: 'a', loss: 'nan', acc: '0.9' }]],
    ['n,loss\n1,0.5\nTraining finished\n0.9\n', [{ n: '1', loss: '0.5', result: '0.9' }]],
    ['n,loss\n1,0.5\n\nClass,F1\ncat,0.9\n', [{ result: 'n,loss\n1,0.5\n\nClass,F1\ncat,0.9' }]],
    ['(0.9, 5)\n(0.8, 6)\nscore: 7\n', [{ score: '7', result: '(0.9, 5)\n(0.8, 6)\nscore: 7' }]],
    ['Loading...\n,n\n0,3\n', [{ result_1: '0', n: '3' }]],
    [',0\nC,1.0\n', [{ result_1: 'C', 0: '1.0' }]],
    ['start\n1.5\n', [{ result: '1.5' }]],
    ['Warning, slow disk\nn,loss\n1,0.5\nFinished, bye\n', [{ n: '1', loss: '0.5' }]],
    ['0.50\n', [{ result: '0.50' }]],
    ['Hello, world\n', [{ result: 'Hello, world' }]],
    ['two\nlines\n', [{ result: 'two\nlines' }]],
    ['[1, 2,\n 3, 4]', [{ result: '[1, 2,\n 3, 4]' }]],
    [
      '{"id": 12345678901234567890, "x": 1.10, "a": {"b": [1.0, "c"]}, "n": null}',
      [{ id: '12345678901234567890', x: '1.10', 'a.b': '[1.0,"c"]', n: '' }],
    ],
    ['{"loss": NaN, "best": -Infinity, "text": "a \\"NaN\\""}', [{ loss: 'NaN', best: '-Infinity', text: 'a "NaN"' }]],
    ['[{"a": 1}, {"b": true}]', [{ a: '1' }, { b: 'true' }]],
    ['loading\n{"a": 1}\n{"a": 2}\n', [{ a: '1' }, { a: '2' }]],
    ['epoch 1, loss 3\n{\n  "a": 1\n}\n', [{ a: '1' }]],
    [
      '\ufeffstep,note\r\n1,"a, b"\r\n2,\r\n',
      [
        { step: '1', note: 'a, b' },
        { step: '2', note: '' },
      ],
    ],
    ['a;b\n0,5;1,5\n', [{ a: '0,5', b: '1,5' }]],
    ['\tx\tx\n0\t1\t\n', [{ result_1: '0', x: '1', x_3: '' }]],
    [
      '1,2\n3,4\n',
      [
        { result_1: '1', result_2: '2' },
        { result_1: '3', result_2: '4' },
      ],
    ],
    ['{"n":1}\n{"n":2}\nsaved a checkpoint\n{"n":3}\ndone\n', [{ n: '1' }, { n: '2' }, { n: '3' }]],
    ['{\n "n": "}"\n}\n[INFO] half [\n[\n{"n":2},\n{"n":3}\n]\n {"n":4}', [{ n: '}' }, { n: '2' }, { n: '3' }, { n: '4' }]],
    ['int f()\n{\n}\nend', [{ result: 'int f()\n{\n}\nend' }]],
    ['region,2025,2026\nnorth,1,2\n', [{ region: 'north', 2025: '1', 2026: '2' }]],
    [',0,1\n0,7,8\n', [{ result_1: '0', 0: '7', 1: '8' }]],
    ['step,5,10\n1,7,8\n', [{ step: '1', 5: '7', 10: '8' }]],
    ['loss\n0.3\n', [{ loss: '0.3' }]],
    ['Running with n = 1\n42\n', [{ result: '42' }]],
    ['Starting\n0,5\n', [{ result: '0,5' }]],
    ['starting\n1\n2\n', [{ result: '1' }, { result: '2' }]],
    ['accuracy: 0.1\n', [{ accuracy: '0.1' }]],
    ['test loss: 0,3, top-1: 91 %\nlr=1e-3 epochs=2\n', [{ 'test loss': '0,3', 'top-1': '91 %', lr: '1e-3', epochs: '2' }]],
    ['a: 1, b: 2\nc: 3, d: 4\n', [{ a: '1', b: '2', c: '3', d: '4' }]],
    ['loss: 2\nloss: 1', [{ loss: '1', result: 'loss: 2\nloss: 1' }]],
    ['Dear Ann\npage: 3', [{ page: '3', result: 'Dear Ann\npage: 3' }]],
    ['{"lr":0.1}\naccuracy: 0.93', [{ lr: '0.1', accuracy: '0.93' }]],
    ['step,loss\n1,2\ndone\n', [{ step: '1', loss: '2' }]],
    ['1,2\n', [{ result_1: '1', result_2: '2' }], 'row.csv'],
    ['a,b\n', [], 'empty.csv'],
  ])('reads %j', (text, records, name = '') => {
    expect(recordsOf(Buffer.from(text), name, STRICT).map((record) => Object.fromEntries(record))).toEqual(records);
  });

  it.each(['{"lr":0.1,"epochs":10,"model":"resnet"}\nthe accuracy is 0.93', '{"n":1}\n[1,2]\n{"n":2}'])(
    'says what it leaves out of %j',
    (text) => {
      const losses: string[] = [];
      recordsOf(Buffer.from(text), '', { ...STRICT, onLoss: (loss) => losses.push(loss) });
      expect(losses).toEqual([expect.stringContaining('line 2 is not a JSON record')]);
    },
  );

  it('does not take two round values for the years of a header', () => {
    expect(recordsOf(Buffer.from('north,2000,2010\nsouth,1500,1700'), '', STRICT)).toHaveLength(2);
  });

  it.each([
    ['not UTF-8 text', '\x89PNG\0', ''],
    ['too long for one cell', `${'['.repeat(200_000)}${']'.repeat(200_000)}x`, ''],
    ['more than 500 characters', `{"${'k'.repeat(501)}": {}}`, ''],
    ['two fields of a record have the name a.b', '{"a.b": 1, "a": {"b": 2}}', ''],
    ['do not have the same columns', 'a,b\n1\n', 'ragged.csv'],
  ])('refuses what is %s', (message, text, name) => {
    expect(() => recordsOf(Buffer.from(text), name, STRICT)).toThrow(message);
  });
});

type Shard = [values: Record<string, string>, result: string | Files | null];

async function tableOf(shards: Shard[], limit?: number, source?: JobSpec['shards']) {
  const stored = new Map<string, Buffer>();
  const reports = shards.map(([values, result], shard) => {
    const bytes = result === null ? null : typeof result === 'string' ? Buffer.from(result) : fileSetOf(result);
    const output = bytes && { sha256: sha256Hex(bytes), size: bytes.length };
    if (bytes && output) stored.set(output.sha256, bytes);
    const outcome = output ? { state: 'sealed', exitCode: 0, reason: null } : { state: 'failed', exitCode: 3, reason: 'exit code 3' };
    return {
      shard,
      input: { values },
      output,
      seconds: 1.23456,
      ...outcome,
      ...(typeof result === 'object' && { outputPatterns: ['**'] }),
    };
  });
  const table = await TableBuilder.of(() => [reports as ShardReport[]], {
    hasEnded: true,
    limit,
    open: async ({ sha256, size }, { first, last = size } = { first: 0 }) => Readable.from([stored.get(sha256)?.subarray(first, last + 1)]),
  });
  const [csv = '', json = ''] = await Promise.all(
    [table.csv(source), table.json()].map(async (texts) => (await Array.fromAsync(texts)).join('')),
  );
  table.close();
  return {
    csv,
    json: ResultTable.parse(JSON.parse(json)),
    records: parse(csv, { columns: true, bom: true, delimiter: source ? ';' : ',' }),
  };
}

describe('the table of a job', () => {
  it('joins parameters, outcomes and the fields of all shards', async () => {
    const { csv } = await tableOf([
      [{ rate: '0.1' }, '{"rate": 0.1, "loss": -0.5}'],
      [{ rate: '0.2' }, null],
      [{ rate: '0.3' }, 'step,loss\n1,2\n2,1e-3\n'],
    ]);
    expect(csv.split('\r\n')).toEqual([
      'shard,rate,state,exit_code,seconds,loss,step,error',
      '0,0.1,done,0,1.235,-0.5,,',
      '1,0.2,failed,3,1.235,,,exit code 3',
      '2,0.3,done,0,1.235,2,1,',
      '2,0.3,done,0,1.235,1e-3,2,',
      '',
    ]);
  });

  it.each(['north,1,2\nsouth,3,4', 'a,2020,2021\nb,1999,2024', 'NA,1,2\n3,4,5', 'a,2000\nb,3500'])(
    'keeps the first row of %j',
    async (text) => {
      expect((await tableOf([[{}, text]])).records).toHaveLength(2);
    },
  );

  it.each<[string | Files, string]>([
    ['a,7\n{"n":1}\n{"n":3}', 'the result: line 1 is not a JSON record, and is left out'],
    ['{"n":1}\n{"n":3}\nThese are two examples of the format.', 'the result: line 3 is not a JSON record, and is left out'],
  ])('keeps the records of %j, and says what it left out', async (result, error) => {
    const { records, json } = await tableOf([[{}, result]]);
    expect(records).toMatchObject([
      { n: '1', error },
      { n: '3', error: '' },
    ]);
    expect(json.unread).toBe(1);
  });

  it.each<[string | Files, string[]]>([
    ['{"n":1}\n{"n":\n{"n":3}', ['1', 'the result: line 2 is not a JSON record', '3']],
    ['{"n":1}\n50%{"n":2}\n{"n', ['1', 'the result: line 2 is not a JSON record', 'the result: line 3 is not a JSON record']],
    ['{"n":', ['the result: line 1 is not a JSON record']],
    [{ 'deep.txt': `${'{"a":'.repeat(50_000)}1${'}'.repeat(50_000)}` }, ['deep.txt: line 1 is not a JSON record']],
    ['n,loss\n1,2\n3', ['1', 'the result: row 2 has 1 of 2 columns']],
    [{ 'a.jsonl': '\n{"n":1}\noops\n{"n":3}' }, ['1', 'a.jsonl: line 3 is not a JSON record', '3']],
  ])('has a row with an error for each damaged record (%#)', async (result, cells) => {
    const { records, json } = await tableOf([[{}, result]]);
    expect([(records as Record<string, string>[]).map(({ n, error }) => error || n), json.unread]).toEqual([cells, 1]);
  });

  it('reads text as a table only if the shards agree on its header', async () => {
    const namesOf = async (...texts: string[]) =>
      (await tableOf(texts.map((text) => [{}, text]))).json.columns.flatMap(({ kind, name }) => (kind === 'result' ? name : []));
    expect(await namesOf('a,b\n1,2', 'a,b,c\n1,2,3', 'nothing found')).toEqual(['a', 'b', 'c', 'result']);
    expect(await namesOf('n,a\n1,2', 'n,b\n1,2', 'n,a,b\n1,2,3')).toEqual(['n', 'a', 'b']);
    expect(await namesOf('Fold 1: 0.9', 'Fold 2: 0.8')).toEqual(['label', 'result']);
    expect(await namesOf(`${Array.from({ length: 1_200 }, (_, n) => `Epoch ${n}: 0.5\n`).join('')}accuracy: 0.9`)).toEqual([
      'accuracy',
      'result',
    ]);
    expect(await namesOf('Fold 1: 0.9\ntop 5: 3', 'Fold 2: 0.8\ntop 5: 4')).toEqual(['Fold #', 'top 5']);
    expect(await namesOf('q1\t98.5\nq2\t91\n', 'q3\t88.5\n')).toEqual(['result_1', 'result_2']);
    expect(await namesOf('2,0.5\n2,0.4\n', 'n,loss\n1,0.5\n', '3,0.1\n', 'n,loss\n')).toEqual(['n', 'loss']);
    expect(await namesOf('run_1\n5', 'run_2\n6')).toEqual(['result']);
    expect(await namesOf(...Array.from({ length: 20 }, () => 'Hello, Ann\nbye, now'), 'Hello, Bob\nbye, now')).toEqual(['result']);
  });

  const fields = (length: number): string => JSON.stringify(Object.fromEntries(Array.from({ length }, (_, n) => [`f${n}`, n])));
  it.each<[string, number, (n: number) => string | Files]>([
    ['bytes of stdout', 2 ** 20, (n) => '{"a":1}'.padEnd(n)],
    ['bytes of a JSON file', 2 ** 20, (n) => ({ 'a.json': '{"a":1}'.padEnd(n) })],
    ['bytes of a text file', 2 ** 20, (n) => ({ 'a.txt': '1'.padEnd(n) })],
    ['files', 16, (length) => Object.fromEntries(Array.from({ length }, (_, n) => [`${n}.json`, '{"a":1}']))],
    ['characters of a cell', 32_767, (n) => 'x'.repeat(n)],
    ['fields', 1_000, fields],
  ])('reports a result with too many %s', async (_what, limit, resultOf) => {
    const { records } = await tableOf([
      [{}, resultOf(limit)],
      [{}, resultOf(limit + 1)],
    ]);
    expect(records).toMatchObject([{ error: '' }, { error: expect.stringMatching(/at most|too long/) }]);
  });

  it('loses no column to another of the same name', async () => {
    const { records } = await tableOf([[{ state: 'CA', n: '1' }, '{"n": 2, "seconds": 9, "__proto__": 1}']]);
    expect(records).toMatchObject([
      { 'parameter.state': 'CA', state: 'done', n: '1', 'result.n': '2', seconds: '1.235', 'result.seconds': '9' },
    ]);
  });

  it('starts with the columns of a CSV input, in their order and with their cells and delimiter', async () => {
    const shards = { table: { columns: ['state', '2026', 'tel', 'x'], csv: { delimiter: ';', columns: 3 } } } as JobSpec['shards'];
    const values = { state: 'CA', 2026: '2,5', tel: '+49 30', x: '=1' };
    expect((await tableOf([[values, '{"f": "=2"}']], undefined, shards)).csv).toBe(
      `state;2026;tel;shard;x;run.state;exit_code;seconds;f;error\r\nCA;"2,5";+49 30;0;'=1;done;0;1.235;'=2;\r\n`,
    );
  });

  it('keeps formulas as text in names and cells, and marks other text than ASCII for Excel', async () => {
    const { csv, records, json } = await tableOf([[{ '@p': '=1+1' }, '{"=n": "-2+3", "city": "Zürich\\n\\"x\\""}']]);
    expect(records).toMatchObject([{ "'@p": "'=1+1", "'=n": "'-2+3", city: 'Zürich\n"x"' }]);
    expect(csv.startsWith('\ufeffshard,')).toBe(true);
    expect(json.rows[0]).toContain('=1+1');
  });

  it('reads the data files among declared outputs, also behind a large one', async () => {
    const { records, json } = await tableOf([
      [{}, { 'a.bin': '\0'.repeat(3_000_000), 'curve.csv': 'step\n1\n2\n', 'test.json': '{"loss": 1}', 'train.json': '{"loss": 2}' }],
      [{}, { 'answer.txt': '42\n' }],
      [{}, { 'plot.png': '\0' }],
      [{}, { 'all.csv': '1\n'.repeat(600_000) }],
    ]);
    expect(records).toMatchObject([
      { shard: '0', step: '1', loss: '1', 'train.loss': '2' },
      { shard: '0', step: '2', loss: '1', 'train.loss': '2' },
      { result: '42' },
      { result: '', error: '' },
      { state: 'done', error: expect.stringContaining('at most 1 MiB') },
    ]);
    expect(json.unread).toBe(1);
  });

  it('leaves out a result whose rows would repeat too much', async () => {
    const { records } = await tableOf([[{ long: 'x'.repeat(100_000) }, '1\n'.repeat(1_000)]]);
    expect(records).toMatchObject([{ error: expect.stringContaining('more than 32 MiB') }]);
  });

  it.each([
    ['{"a": 1}', '{"b": 2}'],
    ['n,a\n1,2', 'n,b\n1,2'],
    ['1,2\n3,4', 'n,loss\n1,2'],
    ['Fold 1: 0.9', 'Fold 2: 0.8'],
  ])('starts like the whole table if a limit cuts it before a shard that changes the columns of %j', async (first, last) => {
    const shards = [first, ...Array.from({ length: 20 }, () => '5'), last].map((text): Shard => [{}, text]);
    const { json } = await tableOf(shards);
    expect((await tableOf(shards, 1)).json).toEqual({ ...json, complete: false, rows: json.rows.slice(0, 1) });
  });

  it('has all rows of a long table, or says that a limit cut it', async () => {
    const shards = Array.from({ length: 10 }, (): Shard => [{}, `n,text\n${'1,é\n'.repeat(2_000)}`]);
    const { json } = await tableOf(shards);
    expect([json.complete, json.rows.length, json.rows.every((row) => row.includes('é'))]).toEqual([true, 20_000, true]);
    expect((await tableOf(shards, 3)).json).toMatchObject({ complete: false, rows: { length: 3 } });
  });
});
