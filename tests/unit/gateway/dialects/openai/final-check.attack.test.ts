import { describe, expect, it } from 'vitest';

import { GenerationRequest } from '#contract/inference/generation.ts';
import { ModelTask } from '#contract/inference/model-task.ts';
import { requestDigestOf } from '#contract/receipts/request-digest.ts';
import { openAiError } from '#gateway/dialects/openai/errors.ts';
import { parseResponsesRequest } from '#gateway/dialects/openai/responses/schema-responses.ts';
import { parseCompletionRequest } from '#gateway/dialects/openai/schema-others.ts';
import { parseEmbeddingRequest, parseRerankRequest } from '#gateway/dialects/openai/schema-search.ts';
import { parseChatRequest } from '#gateway/dialects/openai/schema.ts';
import { sha256 } from '#runtime/identity/digest.ts';
import { png } from '#tests/support/png.ts';

/** A request that violates the contract ends the session of every agent that gets it, so the gateway must refuse it first. */

const seed = (): number => 1;
const hi = { model: 'm', messages: [{ role: 'user', content: 'hi' }] };
const wide = (entries: number) => ({ type: 'string', enum: Array.from({ length: entries }, (_, i) => `${i} is the number of this`) });

function tools(count: number): object[] {
  const types = ['string', 'integer', 'number', 'boolean', 'string', 'integer', 'string', 'string'];
  return Array.from({ length: count }, (_, tool) => {
    const properties = Object.fromEntries(types.map((type, i) => [`property_${i}_of_${tool}`, { type, description: 'What it is for.' }]));
    return {
      type: 'function',
      function: { name: `tool_${tool}`, description: 'x'.repeat(100), parameters: { type: 'object', properties } },
    };
  });
}

function refused(parse: () => unknown): { status: number; param: string | null; message: string } {
  try {
    parse();
  } catch (error) {
    const { status, body } = openAiError(error, 'r');
    return { status, param: body.error.param, message: body.error.message };
  }
  throw new Error('it should have been refused');
}

describe('a request that no agent could read', () => {
  const text = 'x'.repeat(600_000);
  const image = { type: 'image_url', image_url: `data:image/png;base64,${png([0, 0, 0]).toString('base64')}` };
  const parts = [{ type: 'text', text }, image, { type: 'text', text }]; // prettier-ignore
  const format = (schema: object) => ({ type: 'json_schema', json_schema: { name: 's', schema } });
  const tool = (parameters: object) => [{ type: 'function', function: { name: 'f', parameters } }];

  it.each<[string, () => unknown, string, RegExp]>([
    ['parts around an image that are too long together', () => parseChatRequest({ ...hi, messages: [{ role: 'user', content: parts }] }, seed), 'messages[0].content', /1,000,000 characters/],
    ['a wide schema', () => parseChatRequest({ ...hi, response_format: format(wide(12_000)) }, seed), 'response_format.json_schema.schema', /characters/],
    ['a tool with a wide schema', () => parseChatRequest({ ...hi, tools: tool({ type: 'object', properties: { a: wide(12_000) } }) }, seed), 'tools[0].function.parameters', /200,000 characters/],
    ['a grammar above the size limit', () => parseChatRequest({ ...hi, tools: [0, 1, 2, 3].map((i) => ({ type: 'function', function: { name: `f${i}`, strict: true, parameters: { type: 'object', properties: { [`a${i}`]: wide(5_500 - i) } } } })) }, seed), 'tools', /500,000 characters/],
    ['a bias on an invalid token id', () => parseChatRequest({ ...hi, logit_bias: { 9999999999: 1 } }, seed), 'logit_bias', /2,147,483,647/],
    ['the same for a completion', () => parseCompletionRequest({ model: 'm', prompt: 'hi', logit_bias: { 9999999999: 1 } }, seed), 'logit_bias', /2,147,483,647/],
    ['the same in other words', () => parseResponsesRequest({ model: 'm', input: 'hi', text: { format: { type: 'json_schema', name: 's', schema: wide(12_000) } } }, seed), 'text.format.schema', /characters/],
  ])('is refused with the name of its field: %s', (_what, parse, param, message) => {
    const refusal = refused(parse);
    expect(refusal).toMatchObject({ status: 400, param });
    expect(refusal.message).toMatch(message);
  }); // prettier-ignore

  it('is refused when the link would not carry it', () => {
    const many = Array.from({ length: 9 }, () => Array.from({ length: 100_000 }, () => 1));
    expect(refused(() => parseEmbeddingRequest({ model: 'm', input: many, tokenizer: 'model' }))).toMatchObject({ status: 413 });
    const documents = Array.from({ length: 8 }, () => 'é'.repeat(500_000));
    expect(refused(() => parseRerankRequest({ model: 'm', query: 'q', documents }))).toMatchObject({ status: 413 });
  });
});

describe('a lone surrogate', () => {
  const half = 'a\ud800';
  const call = { id: half, type: 'function', function: { name: 'f', arguments: '{}' } };
  const parameters = { type: 'object', properties: { [half]: { type: 'string', enum: [half], description: half } } };

  it.each<[string, object]>([
    ['messages[0].content', { messages: [{ role: 'user', content: half }] }],
    [
      'messages[1].tool_call_id',
      {
        messages: [
          { role: 'assistant', tool_calls: [call] },
          { role: 'tool', content: 'x', tool_call_id: half },
        ],
      },
    ],
    ['messages[0].tool_calls[0].id', { messages: [{ role: 'assistant', tool_calls: [call] }] }],
    ['tools[0].function.description', { tools: [{ type: 'function', function: { name: 'f', description: half } }] }],
  ])('is replaced in %s, so that the request can be signed', (_param, fields) => {
    const { request } = parseChatRequest({ ...hi, ...fields }, seed);
    expect(JSON.stringify(request)).toContain('"a\ufffd"');
    expect(requestDigestOf(request, sha256)).toMatch(/^[0-9a-f]{64}$/);
  });

  it('is refused in the name of a model', () => {
    expect(refused(() => parseChatRequest({ ...hi, model: half }, seed))).toMatchObject({ status: 400, param: 'model' });
  });

  it('is allowed in a schema, which is transferred as text', () => {
    const format = { type: 'json_schema', json_schema: { name: 's', schema: parameters } };
    const body = { ...hi, tools: [{ type: 'function', function: { name: 'f', parameters } }], response_format: format };
    const { request } = parseChatRequest(body, seed);
    expect(requestDigestOf(request, sha256)).toMatch(/^[0-9a-f]{64}$/);
  });
});

describe('a request with many tools', () => {
  it('fits the contract with as many as the API accepts', () => {
    const { request } = parseChatRequest({ ...hi, tools: tools(128) }, seed);
    expect(GenerationRequest.safeParse(request).success).toBe(true);
    expect(ModelTask.safeParse({ kind: 'audit', request, tokens: [], outcome: 'stop', textFrom: 0 }).success).toBe(true);
  });
});
