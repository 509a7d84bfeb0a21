import { expect, it } from 'vitest';

import type { ChatMessage } from '#contract/inference/generation.ts';
import { withSchemaInstruction } from '#gateway/inference/request/chat-request.ts';

const INSTRUCTION = 'Answer with JSON that follows this schema (answer):\n{"type":"object"}';
const SHORT = 'x'.repeat(INSTRUCTION.length);
const LONG = `${SHORT}x`;
const system = (content: string): ChatMessage => ({ role: 'system', content });
const user = (content: string): ChatMessage => ({ role: 'user', content });
const assistant = (content: string): ChatMessage => ({ role: 'assistant', content });

it.each<[string, ChatMessage[], number]>([
  ["the user's document, so that another schema reuses it", [system(SHORT), user(LONG)], 1],
  ['a document that follows a long system message', [system(LONG), user(LONG)], 1],
  ['a document in a second system message', [system(SHORT), system(LONG), user(SHORT)], 1],
  ["the system message if the user's text is short, so that another text reuses the schema", [system(SHORT), user(SHORT)], 0],
  ['the same message in later turns of a chat', [system(SHORT), user(SHORT), assistant(LONG), user(LONG)], 0],
  ['no message of the assistant', [assistant(LONG), user(SHORT)], 1],
])('the schema is appended to %s', (_, messages, at) => {
  const expected = messages.map((one, index) => (index === at ? { ...one, content: `${one.content}\n\n${INSTRUCTION}` } : one));
  expect(withSchemaInstruction(messages, { type: 'object' }, 'answer')).toEqual(expected);
});

it.each([
  [{}, 'choice', 'Possible answers: "a, b", c.'],
  [{ description: 'the grade' }, 'choice', 'the grade'],
  [{}, 'answer', 'Answer with JSON'],
])('a choice is listed, unless its schema says more: %j, %s', (more, about, text) => {
  const properties = { x: { type: 'string', enum: ['a, b', 'c'], ...more } };
  const schema = { type: 'object', properties, required: ['x'], additionalProperties: false };
  expect(withSchemaInstruction([user('Which?')], schema, about)).toEqual([user(expect.stringContaining(text))]);
});
