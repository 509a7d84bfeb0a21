import { type Api, REPLY, user } from './api-conversations.ts';

/** The requests that tests/conformance/engines.slow.test.ts sends to every engine. A new case here covers them all. */

export const STORY = { role: 'user', content: 'Tell me a story.' } as const;
const SCHEMA = { type: 'object', properties: { city: { enum: ['Paris', 'Rome'] } }, required: ['city'], additionalProperties: false };
/** Fields of a chat completion. */
export const REQUESTS: Record<string, object> = {
  'the server’s own defaults': {},
  'a seed': { seed: 3 },
  'greedy sampling': { temperature: 0 },
  'neutral values': { temperature: 1, top_p: 1, top_k: 0, min_p: 0, repeat_penalty: 1 },
  penalties: { frequency_penalty: 1, presence_penalty: 0.5, repeat_penalty: 1.3 },
  'a stop sequence': { temperature: 0, stop: [' a'] },
  'a conversation': { messages: [{ role: 'system', content: 'Be brief.' }, STORY, { role: 'assistant', content: 'No.' }, STORY] },
  'a schema': { response_format: { type: 'json_schema', json_schema: { name: 'a', schema: SCHEMA } } },
  'log-probabilities': { logprobs: true, top_logprobs: 2 },
};

/** Builds a conversation. Each result of `text` must reach the model. */
type History = (api: Pick<Api, 'call' | 'result'>, text: () => string) => object[];

const system = (content: string): object => ({ role: 'system', content });

export const HISTORIES: Record<string, History> = {
  'a plain chat': (_api, text) => [system(text()), user(text()), REPLY, user(text())],
  'a late system message': (_api, text) => [system(text()), user(text()), system(text())],
  'two messages of the user in a row': (_api, text) => [user(text()), user(text())],
  'a greeting of the assistant': (_api, text) => [{ role: 'assistant', content: text() }, user(text())],
  'a call and its result': (api, text) => [user(text()), api.call('c'), api.result('c', text())],
  'a text after a result': (api, text) => [user('Go.'), api.call('c'), api.result('c', text()), user(text())],
  'a malformed name of a tool': (api, text) => [user('Go.'), api.call('c', 'add<|channel|>x'), api.result('c', text())],
  'an interrupted call': (api, text) => [user(text()), api.call('c'), user(text())],
  'a late result': (api, text) => [user('Go.'), api.call('c'), user(text()), REPLY, api.result('c', text()), user('Well?')],
  'a result whose call was dropped': (api, text) => [api.result('gone', text()), api.call('c'), api.result('other', text())],
  'one id for all calls': (api, text) => [user('Go.'), api.call('0'), api.result('0', text()), api.call('0'), api.result('0', text())],
};
