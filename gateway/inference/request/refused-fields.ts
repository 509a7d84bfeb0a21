import { isDeepStrictEqual } from 'node:util';

import { unsupportedParameter } from './bad-request.ts';

/** Fields that an API defines, that would change the answer, and that the grid does not apply. Each dialect adds its own. */

/**
 * What to do instead, and the values that ask for nothing. Without such values, those are false, 0, and empty strings, lists and objects.
 */
type Rule = readonly [advice: string, neutral?: readonly unknown[]];
/** By path without indices, such as `messages[].audio`. */
export type RefusedFields = Readonly<Record<string, Rule>>;

export const LEAVE_OUT = 'Leave it out.';
const USE_SAMPLERS = "Use 'temperature', 'top_k', 'top_p', 'min_p' or the penalties.";

/** @param names separated by whitespace */
export function refusing(names: string, ...rule: Rule): RefusedFields {
  return Object.fromEntries(names.split(/\s+/).map((name) => [name, rule]));
}

/** The fields that turn on a sampler of llama.cpp. Its other settings, such as `mirostat_tau`, have no effect without them. */
export const SAMPLERS: RefusedFields = {
  ...refusing('mirostat dry_multiplier xtc_probability dynatemp_range samplers', USE_SAMPLERS),
  ...refusing('typical_p tfs_z min_keep', USE_SAMPLERS, [0, 1]),
  ...refusing('top_n_sigma adaptive_target', USE_SAMPLERS, [-1, 0]),
};

/** The same fields in Ollama's `options`. */
export function inOptions(refused: RefusedFields): RefusedFields {
  return Object.fromEntries(Object.entries(refused).map(([name, rule]) => [`options.${name}`, rule]));
}

const USE_TOOLS = "Use 'tools' and 'tool_calls'.";
const OWN_TEMPLATE = "The grid applies the model's own chat template; send a prompt of your own to /v1/completions.";
const USE_LIMITS = "A completion ends at the model's end token, at a string in 'stop', or at 'max_tokens'.";

/** The fields of OpenAI, vLLM, SGLang and llama.cpp that no route applies to a completion. */
export const UNAPPLIED: RefusedFields = {
  ...SAMPLERS,
  ...refusing('functions messages[].function_call', USE_TOOLS),
  function_call: [USE_TOOLS, ['none', 'auto']],
  ...refusing('audio messages[].audio', 'Chat has no audio here; send a recording to /v1/audio/transcriptions.'),
  'messages[].images': ["Send images as content parts of the type 'image_url'."],
  moderation: ['The grid does not moderate content.'],
  web_search_options: ['The grid does not search the web; offer a function that does.', []],
  ...refusing(
    'grammar json_schema format structured_outputs structural_tag guided_json guided_regex guided_choice guided_grammar regex ebnf',
    "Send a chat request whose 'response_format' has a JSON Schema.",
  ),
  ...refusing('chat_template continue_final_message echo', OWN_TEMPLATE),
  ...refusing('add_generation_prompt', OWN_TEMPLATE, [true]),
  ...refusing('bad_words allowed_token_ids logits_processors', "Use 'logit_bias' with the ids from /v1/tokenize."),
  ...refusing('ignore_eos min_tokens stop_token_ids include_stop_str_in_output repetition_detection n_indent', USE_LIMITS),
  ...refusing('n_predict num_predict t_max_predict_ms', USE_LIMITS, [-1]),
  ...refusing('n_probs post_sampling_probs logprob_token_ids', "Use 'logprobs'."),
  prompt_logprobs: ["Only a pulled model scores a prompt: send it to /v1/completions with 'echo' and 'logprobs'.", []],
  ...refusing(
    'return_tokens return_token_ids return_tokens_as_token_ids return_prompt_text',
    'Use /v1/tokenize or /v1/apply-template for the tokens or the text of a prompt.',
  ),
  ...refusing('n_cmpl best_of', "Use 'n'.", [1]),
  ...refusing('lora lora_path', 'Pull the adapter as a model with --base, and name that model.'),
  'messages[].tools': [USE_TOOLS],
  ...refusing(
    ['properties', 'items', 'anyOf', 'enum', '$ref'].map((keyword) => `response_format.json_schema.${keyword}`).join(' '),
    "Put the schema into 'response_format.json_schema.schema'.",
  ),
  ...refusing('use_beam_search watermarking vllm_xargs prompt_embeds preserved_tokens reasoning_budget_message', LEAVE_OUT),
  ...refusing('mm_processor_kwargs media_io_kwargs mm_payload', LEAVE_OUT),
  skip_special_tokens: [LEAVE_OUT, [true]],
  reasoning_format: ["Reasoning is always returned in 'reasoning_content'.", ['auto', 'deepseek']],
  truncate_prompt_tokens: ['The grid does not truncate this input; shorten it.', [-1]],
  conversation: ["This grid does not store conversations: set 'previous_response_id', or send the whole conversation."],
};

const OTHER_ROUTE = "It belongs to another API; use this API's own field, or that API's route.";

/** The fields that one of the chat, Responses and Messages APIs applies. Those whose schemas lack one refuse it. */
export const OF_OTHER_APIS: RefusedFields = {
  ...refusing('system instructions documents previous_response_id stop stop_sequences text output_config output_format', OTHER_ROUTE),
  ...refusing('reasoning reasoning_effort min_p frequency_penalty presence_penalty repeat_last_n', OTHER_ROUTE),
  ...refusing('messages logit_bias logprobs deterministic chat_template_kwargs', OTHER_ROUTE),
  ...refusing('max_tokens max_completion_tokens max_output_tokens seed', OTHER_ROUTE, [-1]),
  ...refusing('thinking_token_budget thinking_budget thinking_budget_tokens reasoning_budget reasoning_budget_tokens', OTHER_ROUTE, [-1]),
  ...refusing('enable_thinking think thinking', OTHER_ROUTE, []),
  ...refusing('n quorum repeat_penalty repetition_penalty', OTHER_ROUTE, [0, 1]),
  response_format: [OTHER_ROUTE, [{ type: 'text' }]],
  verbosity: [OTHER_ROUTE, ['medium']],
  parallel_tool_calls: [OTHER_ROUTE, [true]],
};

function isEmpty(value: unknown): boolean {
  return typeof value === 'object' && value !== null ? Object.keys(value).length === 0 : !value;
}

/** @param param the field's place in the request @throws BadChatRequest if the field is refused with this value */
export function checkUnapplied(refused: RefusedFields, name: string, value: unknown, param = name): void {
  const [advice, neutral] = (Object.hasOwn(refused, name) && refused[name]) || [];
  if (advice !== undefined && !(neutral?.some((one) => isDeepStrictEqual(one, value)) ?? isEmpty(value)))
    throw unsupportedParameter(param, advice);
}
