import { describe, expect, it } from 'vitest';

import type { PackedJob } from '#sdk/client/pack-job.ts';
import { buildModule } from '#tests/support/module-builder.ts';
import { folderWith, packIn, refusalOf, rowsOf, tableOf } from '#tests/support/packed-jobs.ts';

async function pack(jsonl: string | Uint8Array, job: object = { run: 'echo {id}', workdir: false }): Promise<PackedJob> {
  return packIn(await folderWith({ 'a.jsonl': jsonl, 'a.wasm': buildModule() }), { ...job, shards: { jsonl: 'a.jsonl' } });
}

describe('JSONL lines', () => {
  it('are standard input of a module, and define no placeholders', async () => {
    const job = await pack('\ufeff{"a":1}\r\n\r\n[2]\r\n"three"', { module: 'a.wasm', args: ['{a}'] });
    expect(tableOf(job)).toMatchObject({ columns: [], packs: [] });
    expect((await rowsOf(job)).map(({ line, input }) => [line, input])).toEqual([
      [1, '{"a":1}'],
      [3, '[2]'],
      [4, '"three"'],
    ]);
  });

  it('give a command the fields that it names, as typed', async () => {
    const line = '{"ID":"007", "v":3.10, "big":12345678901234567890, "list":[1.0, {"a":1e-7}], "no":null, "unused":1, "shard":9}';
    const fields = { run: 'echo {id} {ID} {v} {big} {shard}', env: { LIST: '{list}' }, outputs: ['{no}'], workdir: false };
    const job = await pack(line, fields);
    expect(tableOf(job).columns).toEqual(['ID', 'v', 'big', 'list', 'no']);
    expect(await rowsOf(job)).toMatchObject([
      { values: ['007', '3.10', '12345678901234567890', '[1.0,{"a":1e-7}]', 'null'], input: `${line}\n` },
    ]);
  });

  it('are named in the refusal of a misspelt field', async () => {
    expect(await refusalOf(pack('{"ident":1}'))).toMatchObject({
      message: '{id} is not a placeholder of this job, which has {shard}, {shards}, {ident}',
      fix: 'write echo {ident}',
    });
  });

  it('end with a line break for a command, and not in the request to a persistent worker', async () => {
    const inputsOf = async (job: object) => (await rowsOf(await pack('1\r\n2', job))).map(({ input }) => input);
    expect(await inputsOf({ run: 'cat' })).toEqual(['1\n', '2\n']);
    expect(await inputsOf({ run: 'serve', worker: {} })).toEqual(['1', '2']);
  });

  it('may be UTF-16', async () => {
    const job = await pack(Buffer.from('\ufeff{"id":"Zürich"}\n', 'utf16le'));
    expect(await rowsOf(job)).toMatchObject([{ values: ['Zürich'], input: '{"id":"Zürich"}\n' }]);
  });

  it('go into packs if they are long', async () => {
    const lines = [10, 3_000_000, 5000, 20, 2_000_000].map((length, id) => JSON.stringify({ id, text: String(id).repeat(length) }));
    const rows = await rowsOf(await pack(lines.join('\n')));
    expect(rows.map(({ data }) => data?.pack)).toEqual([undefined, 0, 0, undefined, 1]);
    expect(rows.every(({ input }, n) => input === `${lines[n]}\n`)).toBe(true);
  });

  it.each([
    [/^line 2 of a\.jsonl is not JSON: /, '{"id":1}\n{id}\n'],
    [/^a\.jsonl is empty$/, '\n'],
    [/^line 2 of a\.jsonl has no field "id", unlike line 1$/, '{"id":1}\n{"x":2}\n'],
    [/^line 1 of a\.jsonl has no field "id", unlike line 3$/, '[1]\n2\n{"id":2}\n'],
    [/^line 1 of a\.jsonl has a value with U\+0000/, '{"id":"a\\u0000"}\n'],
  ])('are refused with %s', async (message, jsonl) => {
    const error = await refusalOf(pack(jsonl));
    expect(error).toMatchObject({ code: 'BAD_SPEC', path: 'shards.jsonl' });
    expect(error.message).toMatch(message);
  });

  it('are not a JSON array, and the fix says how to convert one', async () => {
    expect((await refusalOf(pack('[\n  {"id": 1}\n]\n'))).fix).toContain("jq -c '.[]'");
  });

  it('need a file', async () => {
    const error = await refusalOf(packIn(await folderWith({}), { run: 'cat', shards: { jsonl: 'gone.jsonl' } }));
    expect(error).toMatchObject({ code: 'NOT_FOUND', path: 'shards.jsonl', message: 'gone.jsonl does not exist' });
  });
});
