import { readFileSync } from 'node:fs';
import path from 'node:path';
import { isDeepStrictEqual } from 'node:util';

import { describe, expect, it } from 'vitest';

import { parseMessageRequest } from '#gateway/dialects/anthropic/request.ts';
import * as ollama from '#gateway/dialects/ollama/request.ts';
import { parseAudioForm } from '#gateway/dialects/openai/audio-form.ts';
import { parseResponsesRequest } from '#gateway/dialects/openai/responses/schema-responses.ts';
import { parseCompletionRequest } from '#gateway/dialects/openai/schema-others.ts';
import { parseEmbeddingRequest, parseRerankRequest } from '#gateway/dialects/openai/schema-search.ts';
import { parseChatRequest } from '#gateway/dialects/openai/schema.ts';

/**
 * Each field of the published APIs changes what the grid does, gets an error that names it, or is on the manual's list of harmless fields.
 * Those of OpenAI and Anthropic are read from their SDKs, so that an update of one shows its new fields.
 */

type Body = Record<string, unknown>;

const read = (file: string): string => readFileSync(path.join(import.meta.dirname, '../../../..', file), 'utf8');
const words = (text: string, prefix = ''): string[] =>
  text
    .trim()
    .split(/\s+/)
    .map((name) => prefix + name);

function declared(file: string, name: string, prefix = ''): string[] {
  const [, members = ''] = new RegExp(`^export interface ${name}\\b.* \\{([^]*?)^\\}`, 'm').exec(read(`node_modules/${file}.d.ts`)) ?? [];
  const names = Array.from(members.matchAll(/^ {4}(\w+)\??:/gm), ([, field]) => prefix + field);
  if (names.length === 0) throw new Error(`${file} does not declare ${name}`);
  return names;
}
const openAi = (file: string, name: string, prefix?: string): string[] => declared(`openai/resources/${file}`, name, prefix);
const anthropic = (name: string, prefix?: string): string[] => declared('@anthropic-ai/sdk/resources/beta/messages/messages', name, prefix);

/** The request classes in vLLM's `entrypoints`, of October 2026. */
const VLLM = `use_beam_search top_k min_p repetition_penalty watermarking length_penalty stop_token_ids include_stop_str_in_output ignore_eos
  min_tokens skip_special_tokens spaces_between_special_tokens truncate_prompt_tokens truncation_side prompt_logprobs logprob_token_ids
  allowed_token_ids bad_words add_special_tokens structured_outputs priority request_id session_id return_tokens_as_token_ids return_token_ids
  return_weight_versions routed_experts_prompt_start return_token_offsets mm_payload return_mm_kwargs cache_salt kv_transfer_params
  ec_transfer_params vllm_xargs repetition_detection stream_interval thinking_token_budget response_format`;
const VLLM_CHAT = `include_reasoning echo add_generation_prompt continue_final_message documents chat_template chat_template_kwargs
  media_io_kwargs mm_processor_kwargs return_prompt_text`;
const VLLM_RESPONSES = `logit_bias include_reasoning top_k min_p skip_special_tokens include_stop_str_in_output presence_penalty
  frequency_penalty watermarking media_io_kwargs mm_processor_kwargs mm_payload enable_response_messages previous_input_messages
  structured_outputs repetition_penalty seed stop stop_token_ids ignore_eos vllm_xargs chat_template_kwargs`;
const VLLM_POOLING =
  'user truncate_prompt_tokens padding truncation_side request_id priority mm_processor_kwargs cache_salt use_activation';
const VLLM_AUDIO = `hotwords stream_include_usage stream_continuous_usage_stats vllm_xargs to_language use_beam_search n length_penalty
  watermarking top_p top_k min_p seed frequency_penalty repetition_penalty presence_penalty max_completion_tokens`;
/** Those of Cohere, Voyage, Jina and text-embeddings-inference. */
const PROVIDERS =
  'instruction activation input_type task prompt_name output_dimension output_dtype embedding_type normalized late_chunking';
/** What llama-server 0.9 reads of a completion request. */
const LLAMA_CPP = `adaptive_decay adaptive_target backend_sampling cache_prompt dry_allowed_length dry_base dry_multiplier dry_penalty_last_n
  dry_sequence_breakers dynatemp_exponent dynatemp_range grammar grammar_lazy grammar_triggers id_slot json_schema lora max_completion_tokens
  min_keep mirostat mirostat_eta mirostat_tau n_cache_reuse n_cmpl n_discard n_indent n_keep n_predict n_probs post_sampling_probs
  preserved_tokens reasoning_budget_message reasoning_budget_tokens reasoning_format repeat_last_n repeat_penalty response_fields
  return_progress return_tokens samplers sse_ping_interval t_max_predict_ms timings_per_token top_n_sigma typical_p verbose xtc_probability
  xtc_threshold`;
/** Ollama's `api/types.go`, and the options that its clients still send. */
const OLLAMA = [
  ...words('model stream format keep_alive think truncate shift logprobs top_logprobs _debug_render_only'),
  ...words(
    `num_keep seed num_predict top_k top_p min_p typical_p repeat_last_n temperature repeat_penalty presence_penalty frequency_penalty stop
    num_ctx num_batch num_gpu main_gpu use_mmap num_thread draft_num_predict mirostat mirostat_eta mirostat_tau tfs_z`,
    'options.',
  ),
];

const MESSAGES = [{ role: 'user', content: 'hi' }];
const SCHEMA = { type: 'object', required: ['a'] };
const FORMAT = { type: 'json_schema', name: 'a', schema: SCHEMA };
const FUNCTION = { name: 'f', parameters: SCHEMA };
const TOOLS = [{ type: 'function', function: FUNCTION }];

/** Valid values that are not neutral. Any other field gets the number 3. */
const VALUES: Body = {
  ...Object.fromEntries(words('model input prompt suffix system instructions query instruction user stop').map((name) => [name, 'other'])),
  ...Object.fromEntries(words('temperature top_p min_p frequency_penalty presence_penalty').map((name) => [name, 0.5])),
  ...Object.fromEntries(words('stream logprobs echo think raw background continue_final_message').map((name) => [name, true])),
  ...Object.fromEntries(words('parallel_tool_calls store truncate add_generation_prompt skip_special_tokens').map((name) => [name, false])),
  messages: [{ role: 'user', content: 'other' }],
  logit_bias: { 5: 1 },
  metadata: { a: 'b' },
  modalities: ['audio'],
  reasoning_effort: 'low',
  effort: 'low',
  summary: 'auto',
  verbosity: 'low',
  response_format: { type: 'json_object' },
  service_tier: 'flex',
  stream_options: { include_usage: true },
  tools: TOOLS,
  tool_choice: 'required',
  web_search_options: {},
  documents: ['other'],
  chat_template_kwargs: { a: 1 },
  truncation_side: 'left',
  encoding_format: 'base64',
  stop_sequences: ['other'],
};
/** What a field needs beside it to have an effect. */
const BESIDE: Record<string, Body> = {
  top_logprobs: { logprobs: true },
  repeat_last_n: { repeat_penalty: 1.5 },
  'options.repeat_last_n': { options: { repeat_penalty: 1.5 } },
  stream_options: { stream: true },
  truncation_side: { truncate: true },
};

/** Without effect in an API that refuses what they depend on. */
const NEEDS_OTHERS = new Set(words('top_logprobs repeat_last_n modalities add_special_tokens'));

interface Endpoint {
  readonly name: string;
  readonly fields: readonly string[];
  readonly parse: (body: Body) => object;
  readonly base: Body;
  readonly values?: Body;
  readonly beside?: typeof BESIDE;
}

const seed = (): number => 1;
const defaults = { created: 0, newSeed: seed };
const kept = { isKept: true, upTo: () => ({ previous: null, items: [{ role: 'user' as const, content: 'earlier' }] }) };
const ENDPOINTS: Endpoint[] = [
  {
    name: '/v1/chat/completions',
    fields: [...openAi('chat/completions/completions', 'ChatCompletionCreateParamsBase'), ...words(`${VLLM} ${VLLM_CHAT} ${LLAMA_CPP}`)],
    parse: (body) => parseChatRequest(body, seed),
    base: { messages: MESSAGES, tools: [{ type: 'function', function: { name: 'g' } }] },
  },
  {
    name: '/v1/completions',
    fields: [...openAi('completions', 'CompletionCreateParamsBase'), ...words(`${VLLM} prompt_embeds ${LLAMA_CPP}`)],
    parse: (body) => parseCompletionRequest(body, seed),
    base: { prompt: 'hi' },
    values: { logprobs: 3, add_special_tokens: false },
  },
  {
    name: '/v1/responses',
    fields: [
      ...openAi('responses/responses', 'ResponseCreateParamsBase').filter((name) => name !== 'text' && name !== 'reasoning'),
      ...openAi('responses/responses', 'ResponseTextConfig', 'text.'),
      ...openAi('shared', 'Reasoning', 'reasoning.'),
      ...words(VLLM_RESPONSES),
    ],
    parse: (body) => {
      const { chat, echo: _echo, ...rest } = parseResponsesRequest(body, seed, kept as never);
      return { ...chat, ...rest };
    },
    beside: { ...BESIDE, top_logprobs: {} },
    base: { input: 'hi', tools: [{ type: 'function', name: 'g' }] },
    values: { tools: [{ type: 'function', ...FUNCTION }], format: FORMAT, include: ['message.output_text.logprobs'], truncation: 'auto', previous_response_id: 'r' }, // prettier-ignore
  },
  {
    name: '/v1/embeddings',
    fields: [...openAi('embeddings', 'EmbeddingCreateParams'), ...words(`${VLLM_POOLING} ${PROVIDERS} add_special_tokens messages embed_dtype endianness embd_normalize`)], // prettier-ignore
    parse: parseEmbeddingRequest,
    base: { input: 'hi' },
  },
  {
    name: '/v1/rerank',
    fields: words(
      `${VLLM_POOLING} query documents top_n max_tokens_per_query max_tokens_per_doc rank_fields instruction chat_template_kwargs`,
    ),
    parse: parseRerankRequest,
    base: { query: 'hi', documents: ['a'] },
  },
  {
    name: '/v1/audio/transcriptions',
    fields: [...openAi('audio/transcriptions', 'TranscriptionCreateParamsBase').filter((name) => name !== 'file'), ...words(VLLM_AUDIO)],
    parse: (body) => parseAudioForm(Object.entries(body).map(([name, value]) => [name, String(value)]), false), // prettier-ignore
    base: { response_format: 'verbose_json' },
    values: { language: 'de', response_format: 'srt', timestamp_granularities: 'word' },
  },
  {
    name: '/v1/messages',
    fields: [
      ...anthropic('MessageCreateParamsBase').filter((name) => name !== 'output_config'),
      ...anthropic('BetaOutputConfig', 'output_config.'),
    ],
    parse: (body) => parseMessageRequest(body, seed),
    base: { messages: MESSAGES, max_tokens: 9, thinking: { type: 'adaptive' }, tools: [{ name: 'g', input_schema: {} }] },
    values: {
      tools: [{ name: 'f', input_schema: SCHEMA }],
      tool_choice: { type: 'any' },
      thinking: { type: 'disabled' },
      thread: { type: 'continue' },
      format: FORMAT,
      output_format: FORMAT,
    },
  },
  {
    name: '/api/chat',
    fields: [...OLLAMA, 'messages', 'tools'],
    parse: (body) => ollama.parseChatRequest(body, defaults),
    base: { messages: MESSAGES },
    values: { stream: false, format: 'json' },
  },
  {
    name: '/api/generate',
    fields: [...OLLAMA, ...words('prompt suffix system template context raw images')],
    parse: (body) => ollama.parseGenerateRequest(body, { ...defaults, images: 'text only' }),
    base: { prompt: 'hi' },
    values: { stream: false, format: 'json', context: [1, 2], images: ['AAAA'], template: '{{ .System }}' },
  },
];

const [, listed = ''] = /^### Harmless fields$([^]*?)^#/m.exec(read('docs/reference/openai-api.md')) ?? [];
const HARMLESS = new Set(listed.split('\n').flatMap((line) => Array.from(line.split(' | ')[0]?.matchAll(/`([^`]+)`/g) ?? [], ([, name]) => name))); // prettier-ignore

function outcomeOf({ parse, base, values, beside = BESIDE }: Endpoint, field: string): 'effect' | 'error' | 'none' {
  const [outer = '', inner] = field.split('.');
  const name = inner ?? outer;
  const value = values?.[name] ?? VALUES[name] ?? 3;
  const without = { model: 'm', ...base, ...beside[field] } as Body;
  const meaningOf = (body: Body): object => ({ ...parse(body), ignored: [] });
  const before = meaningOf(without);
  try {
    const after = meaningOf({ ...without, [outer]: inner === undefined ? value : { ...(without[outer] as Body), [inner]: value } });
    return isDeepStrictEqual(after, before) ? 'none' : 'effect';
  } catch (error) {
    // A sample of the wrong type would show nothing.
    expect(error).not.toMatchObject({ openAiCode: 'invalid_type' });
    expect((error as Error).message).toContain(name);
    return 'error';
  }
}

describe.each(ENDPOINTS)('$name', (endpoint) => {
  it('applies or refuses each published field that is not harmless', () => {
    const dropped = endpoint.fields.filter((field) => outcomeOf(endpoint, field) === 'none');
    expect(dropped.filter((field) => !HARMLESS.has(field.replace(/^options\./, '')))).toEqual([]);
  });
});

it.each(['/v1/chat/completions', '/v1/responses', '/v1/messages', '/api/chat', '/api/generate'])(
  '%s drops no field that the chat API defines',
  (name) => {
    const [chat] = ENDPOINTS;
    const endpoint = ENDPOINTS.find((each) => each.name === name) as Endpoint;
    const fields = [...(chat?.fields ?? []), ...words('system instructions max_output_tokens stop_sequences options.num_predict')];
    const dropped = fields.filter((field) => !endpoint.fields.includes(field) && !HARMLESS.has(field) && !NEEDS_OTHERS.has(field));
    const own = { ...endpoint, values: {} };
    expect(dropped.filter((field) => (name.includes('chat') || !field.includes('.')) && outcomeOf(own, field) === 'none')).toEqual([]);
  },
);

describe('a refused field', () => {
  const chat = (fields: Body): readonly string[] => parseChatRequest({ model: 'm', messages: MESSAGES, ...fields }, seed).ignored;

  it.each([
    [{ regex: 'a+' }, 'regex'],
    [{ lora_path: 'sql' }, 'lora_path'],
    [{ response_format: { type: 'json_schema', json_schema: { properties: { a: {} } } } }, 'json_schema.properties'],
  ])('is also one of SGLang, or a misplaced schema: %j', (fields, name) => expect(() => chat(fields)).toThrow(name));

  it('is accepted with its neutral value', () => {
    const neutral = { bad_words: [], mirostat: 0, typical_p: 1, top_n_sigma: -1, n_predict: -1, ignore_eos: false }; // prettier-ignore
    expect(chat({ ...neutral, web_search_options: null })).toEqual(Object.keys(neutral));
  });

  it.each([{ web_search_options: {} }, { prompt_logprobs: 0 }, { skip_special_tokens: false }])(
    'is refused if an empty value asks for something: %j',
    (fields) => expect(() => chat(fields)).toThrow(`'${Object.keys(fields).join()}' is not supported`),
  );
});
