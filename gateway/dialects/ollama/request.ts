import { isDeepStrictEqual } from 'node:util';

import type { GenerationRequest } from '#contract/inference/generation.ts';
import { NO_TOKEN_LIMIT, type SamplingOptions } from '#contract/inference/sampling.ts';
import { isRecord } from '#contract/json-value.ts';
import { type Completion, type RequestDefaults } from '#gateway/inference/dialect.ts';
import { withAttachments } from '#gateway/inference/request/attachments.ts';
import { refuse, unsupportedParameter } from '#gateway/inference/request/bad-request.ts';
import {
  checkedChatRequest,
  outputFieldsOf,
  reasoningFieldsOf,
  type RequestedOutput,
  type RequestedTool,
} from '#gateway/inference/request/chat-request.ts';
import { lenientParser } from '#gateway/inference/request/lenient-parser.ts';
import {
  checkUnapplied,
  inOptions,
  OF_OTHER_APIS,
  type RefusedFields,
  refusing,
  UNAPPLIED,
} from '#gateway/inference/request/refused-fields.ts';
import { controlTokensOf, samplingOf } from '#gateway/inference/request/schema-parts.ts';

import { type ContextMessage, messagesOfContext } from './context.ts';
import { asksToThink, conversationOf, partsOf } from './conversation.ts';
import { ChatBody, GenerateBody, Options } from './schema.ts';
import { plainToolNames } from './tool-names.ts';

/** Translates the requests of `/api/chat` and `/api/generate` into the grid's `GenerationRequest`. */

/** Ollama's `DefaultOptions`. The sampling settings of a model replace them. */
const DEFAULTS = { temperature: 0.8, topK: 40, topP: 0.9 };
const PLAIN_TEMPLATE = /^\{\{-?\s*\.Prompt\s*-?\}\}$/;
const NO_PARAMETERS = { type: 'object', properties: {} };

const OPTION_NAMES = Options.keyof().options;
const OF_OTHERS: RefusedFields = {
  ...UNAPPLIED,
  ...OF_OTHER_APIS,
  ...refusing('max_completion_tokens max_output_tokens', "Use 'options.num_predict'.", [-1]),
  response_format: ["Use 'format'.", [{ type: 'text' }]],
  repetition_penalty: ["Use 'options.repeat_penalty'.", [0, 1]],
  tool_choice: ['Use /v1/chat/completions.', ['auto']],
};
const REFUSED: RefusedFields = {
  ...OF_OTHERS,
  ...inOptions({ ...OF_OTHERS, ...refusing('system format think tools', "Move it out of 'options'.") }),
  ...refusing(OPTION_NAMES.join(' '), "Give it once, in 'options'.", [[]]),
  ...refusing('prompt suffix template', 'Use /api/generate.'),
  ...refusing('messages tools', 'Use /api/chat.'),
  images: ['Put them into a message.'],
  _debug_render_only: ['Use /v1/apply-template.'],
};
export const parseChatBody = lenientParser(ChatBody, REFUSED);
export const parseGenerateBody = lenientParser(GenerateBody, REFUSED);

/** Some clients put options beside `options`, where Ollama ignores them. One that contradicts `options` stays, and is refused. */
export function withOptionsInPlace(body: unknown): unknown {
  const given = isRecord(body) && (body['options'] ?? {});
  if (!isRecord(body) || !isRecord(given)) return body;
  const moved: string[] = OPTION_NAMES.filter((name) => body[name] != null && isDeepStrictEqual(given[name] ?? body[name], body[name]));
  const rest = Object.fromEntries(Object.entries(body).filter(([name]) => !moved.includes(name)));
  return { ...rest, options: { ...given, ...Object.fromEntries(moved.map((name) => [name, body[name]])) } };
}

/**
 * A request without input gets an empty result, which would hide that its input is in the field of another route.
 *
 * @param own the field in which this route takes its input
 * @throws BadChatRequest
 */
export function checkHasNoInput(body: unknown, own: string): void {
  const refused = refusing('prompt input messages images', `This route needs its input in '${own}'.`);
  if (isRecord(body)) for (const name of Object.keys(refused)) checkUnapplied(refused, name, body[name]);
}

type Body = ChatBody | GenerateBody;

export interface OllamaRequest extends Pick<Completion, 'schemaNotes'> {
  readonly model: string;
  readonly request: GenerationRequest;
  readonly stream: boolean;
  /** The fields that have no effect. */
  readonly ignored: readonly string[];
  /** A conversation that exceeds the context loses its oldest messages instead of being refused. */
  readonly dropsOldMessages: boolean;
  /** Maps the name under which the model sees a renamed tool back to the client's name. */
  readonly ownNames?: ReadonlyMap<string, string>;
  /** The conversation that the reply's `context` continues. */
  readonly history?: readonly ContextMessage[];
}

/** @throws GridError that names the first field that is invalid or not supported */
export function parseChatRequest(body: unknown, { newSeed, images = 'accepted' }: RequestDefaults): OllamaRequest {
  const { data, ignored } = parseChatBody(body);
  const offered = data.tools ?? [];
  const given = data.messages ?? [];
  const renamed = plainToolNames(offered.map((tool) => tool.function.name));
  const seen = new Set<string>();
  const tools = offered.flatMap(({ function: { name, description, parameters } }, index): RequestedTool | [] => {
    // Ollama, too, reads a call by the first tool of its name.
    if (seen.has(name)) return [];
    seen.add(name);
    const param = `tools[${index}].function`;
    const plain = renamed.get(name);
    const named = plain === undefined ? { name, description } : { name: plain, description: `${name}: ${description ?? ''}` };
    return { param, schemaParam: `${param}.parameters`, ...named, parameters: parameters ?? NO_PARAMETERS, isStrict: false };
  });
  if (tools.length < offered.length) ignored.push('tools[]');
  const messages = conversationOf(given, { images, ignored }, renamed);
  const { system } = data;
  // Open WebUI repeats the system message in this field.
  if (system && !messages.some(({ role, content }) => role === 'system' && content.includes(system)))
    messages.unshift({ role: 'system', content: system });
  const reasoning = { ...reasoningOf(data), ...(given.some(asksToThink) && { thinking: 'on' as const }) };
  const ownNames = new Map(Array.from(renamed, ([name, plain]) => [plain, name]));
  return { ...translate(data, { messages, ...reasoning }, { tools, newSeed, ignored }), ownNames };
}

/** @throws as `parseChatRequest` */
export function parseGenerateRequest(body: unknown, { newSeed, kind, images = 'accepted' }: RequestDefaults): OllamaRequest {
  const { data, ignored } = parseGenerateBody(body);
  const prompt = data.prompt ?? '';
  const suffix = data.suffix ?? '';
  const system = data.system ?? '';
  const attached = data.images ?? [];
  const rest = { tools: [], newSeed, ignored };
  const isRaw = data.raw === true;
  const isPlain = typeof data.template === 'string' && PLAIN_TEMPLATE.test(data.template);
  if (data.template && !isPlain)
    throw unsupportedParameter('template', "The grid applies the model's own chat template; send a prompt of your own with 'raw'.");
  const earlier = messagesOfContext(data.context);
  if (isRaw && (system !== '' || earlier.length > 0))
    refuse(system === '' ? 'context' : 'system', "cannot be combined with 'raw'; put it into the prompt");
  const asked: ContextMessage = { role: 'user', content: prompt };
  if (!isRaw && !isPlain && suffix === '' && kind !== 'text') {
    const user = withAttachments([{ role: 'user', parts: partsOf(prompt, attached, 'images') }], { images, ignored });
    const before: ContextMessage[] =
      system === '' ? earlier : [{ role: 'system', content: system }, ...earlier.filter(({ role }) => role !== 'system')];
    return { ...translate(data, { messages: [...before, ...user], ...reasoningOf(data) }, rest), history: [...before, asked] };
  }
  const [chatField] = Object.entries({ images: attached.length > 0, system, think: data.think }).find(([, isSet]) => isSet) ?? [];
  if (chatField !== undefined)
    refuse(chatField, "needs a model with a chat template, and cannot be combined with 'raw', 'suffix' or 'template'; leave it out");
  if (isRaw && suffix !== '') refuse('suffix', "cannot be combined with 'raw'; put it into the prompt");
  const text = [...earlier, asked].map(({ content }) => content).join('');
  const input = suffix === '' ? { prompt: text, ...controlTokensOf(text) } : { prompt: text, suffix };
  return { ...translate(data, input, rest), ...(!isRaw && { history: [...earlier, asked] }) };
}

function translate(
  body: Body,
  input: Omit<GenerationRequest, 'sampling'>,
  { tools, newSeed, ignored }: Pick<RequestedOutput, 'tools'> & Pick<RequestDefaults, 'newSeed'> & { readonly ignored: string[] },
): OllamaRequest {
  const { model, format, stream } = body;
  if (body.keep_alive != null) ignored.push('keep_alive');
  const schema = format === 'json' ? { type: 'object' } : format || undefined;
  const output: RequestedOutput = { tools, choice: 'auto', parallel: true, format: { param: 'format', schema, isStrict: false } };
  const { schemaNotes, ...fields } = { ...input, sampling: optionsOf(body, newSeed), ...outputFieldsOf(output, ignored) };
  const request = checkedChatRequest(fields, output);
  return { model, request, schemaNotes, stream: stream ?? true, ignored, dropsOldMessages: body.truncate !== false };
}

function optionsOf(body: Body, randomSeed: () => number): SamplingOptions {
  const { options, logprobs, top_logprobs: alternatives } = body;
  const limits = [body, options].flatMap((place) => [place?.num_predict ?? 0, place?.max_tokens ?? 0]).filter((limit) => limit > 0);
  const { seed, temperature, top_k: topK, top_p: topP, ...others } = options ?? {};
  const fields = {
    ...others,
    temperature: temperature ?? DEFAULTS.temperature,
    top_k: topK ?? DEFAULTS.topK,
    top_p: topP ?? DEFAULTS.topP,
    seed: seed === -1 ? null : seed,
  };
  return samplingOf(fields, {
    maxTokens: Math.min(NO_TOKEN_LIMIT, ...limits),
    logprobs: logprobs === true ? (alternatives ?? 0) : undefined,
    randomSeed,
  });
}

function reasoningOf({ think }: Body): ReturnType<typeof reasoningFieldsOf> {
  if (typeof think === 'boolean') return { thinking: think ? 'on' : 'none' };
  return typeof think === 'number' ? reasoningFieldsOf('on', think) : { thinking: think ?? 'auto' };
}
