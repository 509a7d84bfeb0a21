import { hash, randomUUID } from 'node:crypto';

import { batchHead } from '#runtime/chunks/object-batch.ts';

import { MODEL, type Scene } from './scene.ts';

/** Valid request bodies that use many fields. The property tests change them one field at a time. */

export const BATCH = new Blob([batchHead({ sha256: hash('sha256', 'batch'), size: 5 }), 'batch'], { type: 'application/octet-stream' });

export function submission({ job }: Scene): object {
  const { module } = job.spec;
  return {
    id: randomUUID(),
    spec: {
      version: 1, name: 'sample', kind: 'wasm', module, args: ['count', '{size}'], shards: { grid: { size: ['a', 'b'] } },
      merge: { module, args: ['merge'] }, limits: { memoryMiB: 256, timeoutSeconds: 10, outputMiB: 1 }, maxFailures: 1, priority: 1,
      trust: { quorum: 9, comparator: { type: 'bytes' } }, retry: { pauseSeconds: 1 }, deadlineSeconds: 600, needs: [job.id],
      constraints: { sites: ['nowhere'] }, view: { kind: 'tiles', width: 2, height: 1, tile: 1 },
    },
  }; // prettier-ignore
}

export const SCHEMA = {
  type: 'object',
  properties: {
    text: { type: 'string', pattern: '^[a-z]{1,3}$' },
    date: { type: 'string', format: 'date' },
    count: { type: 'integer', minimum: 0, maximum: 9 },
    share: { type: 'number', minimum: 0.5 },
    fixed: { const: 'a' },
    either: { anyOf: [{ enum: ['a', 1] }, { $ref: '#/$defs/list' }] },
  },
  required: ['text'],
  additionalProperties: false,
  $defs: { list: { type: 'array', items: { type: 'string', maxLength: 3 }, minItems: 1, maxItems: 2 } },
};
const FUNCTION = { name: 'look_up', description: 'a tool', parameters: { type: 'object', properties: { city: { const: 'a' } } } };
const SAMPLING = { model: MODEL, temperature: 0.5, top_p: 0.5, user: 'a' };

export const CHAT = {
  ...SAMPLING,
  messages: [
    { role: 'system', content: 'a' },
    { role: 'user', content: [{ type: 'text', text: 'a' }] },
    { role: 'assistant', content: null, tool_calls: [{ id: 'a', type: 'function', function: { name: 'look_up', arguments: '{}' } }] },
    { role: 'tool', tool_call_id: 'a', content: 'a' },
  ],
  tools: [{ type: 'function', function: FUNCTION }],
  tool_choice: 'auto',
  response_format: { type: 'json_schema', json_schema: { name: 'a', strict: true, schema: SCHEMA } },
  max_tokens: 4, seed: 1, stop: ['end'], n: 1, stream: false, logit_bias: { 1: 1 }, metadata: { a: 'a' },
}; // prettier-ignore

export const COMPLETION = {
  ...SAMPLING,
  prompt: ['a'],
  max_tokens: 4,
  stop: 'end',
  n: 1,
  stream: true,
  stream_options: { include_usage: true },
};

export const RESPONSE = {
  ...SAMPLING,
  instructions: 'a',
  input: [
    { role: 'user', content: [{ type: 'input_text', text: 'a' }] },
    { type: 'function_call', call_id: 'a', name: 'look_up', arguments: '{}' },
    { type: 'function_call_output', call_id: 'a', output: 'a' },
  ],
  tools: [{ type: 'function', ...FUNCTION }],
  text: { format: { type: 'json_schema', name: 'a', schema: SCHEMA } },
  max_output_tokens: 16,
  metadata: { a: 'a' },
};

export const MESSAGE = {
  model: MODEL,
  system: [{ type: 'text', text: 'a', cache_control: { type: 'ephemeral' } }],
  messages: [
    { role: 'user', content: [{ type: 'document', title: 'a', source: { type: 'content', content: [{ type: 'text', text: 'a' }] } }] },
    {
      role: 'assistant',
      content: [{ type: 'thinking', thinking: 'a', signature: 'a' }, { type: 'tool_use', id: 'a', name: 'look_up', input: { city: 'a' } }],
    },
    { role: 'user', content: [{ type: 'tool_result', tool_use_id: 'a', content: 'a', is_error: true }] },
  ],
  tools: [{ name: 'look_up', description: 'a tool', input_schema: FUNCTION.parameters }, { type: 'web_search_20250305', name: 'a' }],
  tool_choice: { type: 'auto', disable_parallel_tool_use: true },
  thinking: { type: 'enabled', budget_tokens: 1_024, display: 'omitted' },
  output_config: { effort: 'low', format: { type: 'json_schema', schema: { type: 'object' } } },
  max_tokens: 4, temperature: 0.5, top_k: 5, stop_sequences: ['end'], stream: false,
}; // prettier-ignore

export const OLLAMA_CHAT = {
  model: MODEL,
  messages: [
    { role: 'user', content: 'a' },
    { role: 'assistant', content: '', thinking: 'b', tool_calls: [{ function: { name: 'add', arguments: { a: 1 } } }] },
    { role: 'tool', content: '1', tool_name: 'add' },
  ],
  tools: [{ type: 'function', function: { name: 'add', parameters: { type: 'object', properties: { a: { type: 'integer' } } } } }],
  stream: false,
  think: false,
  keep_alive: '5m',
  options: { num_predict: 2, temperature: 0, seed: 1, stop: ['x'] },
};
