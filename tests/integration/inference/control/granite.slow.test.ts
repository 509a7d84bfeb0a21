import { afterAll, beforeAll, expect, it } from 'vitest';

import { ExactNumber } from '#contract/json-value.ts';
import { endWithoutLeak, untilPresent } from '#tests/faults/grid-under-test.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { hubModel } from '#tests/support/hub-models.ts';

import { post } from './post.ts';

/** A trained model with a call format of its own. */

const ID = '1846512345678901234';
const name = 'get_message';
const description = 'Gets a message by its id.';
const parameters = { type: 'object', properties: { id: { type: 'integer' } }, required: ['id'] };
const messages = [{ role: 'user', content: `Get the message ${ID}.` }];
const tools = [{ type: 'function', function: { name, description, parameters } }];

const RESPONSE_LIMIT = { max_tokens: undefined, max_output_tokens: 60 };

let grid: Grid;
const ask = async (route: string, fields: object): Promise<string> =>
  (await post(grid, route, { model: 'granite', temperature: 0, max_tokens: 60, ...fields })).text;

beforeAll(async () => {
  const file = await hubModel('ibm-granite/granite-4.0-350m', 'Q8_0');
  grid = await startGrid();
  await untilPresent(grid, [(await grid.startAgent('one', { slots: 0, threads: 1, sequences: 1, dedicated: true })).device]);
  expect(await grid.corpgrid('models', 'pull', file, '--name', 'granite', '--context', '1024')).toMatchObject({ code: 0 });
}, 900_000);
afterAll(() => endWithoutLeak(grid));

it.each([
  ['/v1/chat/completions', { messages, tools }],
  ['/v1/responses', { input: messages, tools: [{ type: 'function', name, description, parameters }], stream: true, ...RESPONSE_LIMIT }],
  ['/v1/messages', { messages, tools: [{ name, description, input_schema: parameters }] }],
  ['/api/chat', { messages, tools, options: { temperature: 0 } }],
])('a call through %s keeps all digits of an id', async (route, fields) => {
  expect(await ask(route, fields)).toMatch(new RegExp(String.raw`"id\\?": ?${ID}\}`));
});

it('an earlier call keeps them in the prompt', async () => {
  const call = { id: 'a', type: 'function', function: { name, arguments: { id: new ExactNumber(ID) } } };
  const history = [...messages, { role: 'assistant', tool_calls: [call] }, { role: 'tool', tool_call_id: 'a', content: 'Hello' }];
  expect((await ask('/v1/apply-template', { messages: history, tools })).split(ID)).toHaveLength(3);
});

it('an extraction keeps a card number, and a number with an exponent', async () => {
  const properties = { card: { type: 'integer' }, rate: { type: 'number', exclusiveMinimum: 0, maximum: 10 } };
  const text = await ask('/v1/chat/completions', {
    messages: [{ role: 'user', content: 'Extract as JSON: card 4000123456789017, rate 2.5e-7' }],
    response_format: { type: 'json_object', schema: { type: 'object', properties, required: ['card', 'rate'] } },
  });
  expect(text).toMatch(/4000123456789017,.*2\.5e-0?7/);
});

it('the answer comes from the documents', async () => {
  const documents = [{ doc_id: 1, title: 'Hours', text: 'The library closes at 17:45.' }];
  const question = [{ role: 'user', content: 'When does the library close?' }];
  expect(await ask('/v1/chat/completions', { messages: question, documents })).toMatch(/17:45|5:45 PM/);
});
