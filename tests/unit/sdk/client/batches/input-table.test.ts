import { expect, it } from 'vitest';

import { fakeGrid } from '#tests/support/fake-batch-grid.ts';

it.each([
  ['Note,text,Note', '1,x,2'],
  ['text,Note,Note', 'x,1,2'],
  [',text,,Note', '1,x,2,3'],
  ['text,Note,,', 'x,1,2,3'],
  ['text,,', 'x,,3'],
])('does not refuse the header %s', async (header, row) => {
  const { text } = await fakeGrid().run({ 't.csv': `${header}\n${row}\n` });
  expect(text).toBe(`${header},answer,error\n${row},X,\n`);
});

it.each(['{Note}', '{text} {{ note }}'])('refuses the ambiguous placeholder in %s', async (prompt) => {
  const run = fakeGrid().run({ 't.csv': 'Note,text,Note\n1,x,2\n' }, { prompt });
  await expect(run).rejects.toThrow('several columns are named "Note"');
});

it('loses no repeated or unnamed column in JSONL', async () => {
  const { text } = await fakeGrid().run({ 't.csv': 'a,text,a,a 3,\n1,x,2,3,4\n' }, {}, 'jsonl');
  expect(JSON.parse(text)).toEqual({ a: '1', text: 'x', 'a 3_': '2', 'a 3': '3', 'column 5': '4', answer: 'X', error: null });
});

it('does not take the rest of an unquoted text for an unnamed column', async () => {
  await expect(fakeGrid().run({ 't.csv': 'id,text,\n1,x,\n2,so, y,\n' })).rejects.toThrow('line 3 of t.csv has 3 fields');
});

it.each([
  [`text${',x'.repeat(300)}\na\n`, 1],
  [`text${','.repeat(300)}\na${',1'.repeat(300)}\n`, 2],
])('counts repeated and unnamed columns for the limit: case %#', async (text, line) => {
  await expect(fakeGrid().run({ 't.csv': text })).rejects.toThrow(`line ${line} of t.csv has 301 columns`);
});

it('refuses a placeholder among the choices', async () => {
  const run = fakeGrid().run({ 't.csv': 'text,A,B\nx,y,z\n' }, { choices: ['answer={A},{B}'] });
  await expect(run).rejects.toThrow('all rows have the same choices');
});
