import { z } from 'zod';

import { thinkingParameters } from '#agent/inference/thoughts.ts';
import {
  type ChatMessage,
  type GenerationRequest,
  NO_TOKEN_LIMIT,
  type SamplingOptions,
  type Thinking,
  type ToolUse,
} from '#contract/inference/generation.ts';
import { THOUGHT_CLOSE, THOUGHT_OPEN } from '#contract/inference/thought-text.ts';
import { callsAsText } from '#contract/inference/tool-text.ts';
import type { Cancellable, Host } from '#runtime/actor/host.ts';

import { type HttpClient, parse, ServedError } from '../http-engine/http-client.ts';
import type { Completion, CompletionEnd } from '../http-engine/served-engine.ts';

/**
 * An answer of any server that speaks OpenAI's chat completions or completions. It tells text and no tokens, so the answer has none
 * either: it cannot go on elsewhere, and what only tokens can do is refused.
 */

const Count = z.number().int().nonnegative();
const CallDelta = z.object({
  index: z.number().int().min(0).max(127).nullish(),
  id: z.string().nullish(),
  function: z.object({ name: z.string().nullish(), arguments: z.string().nullish() }).nullish(),
});
/** Servers have either name for it. */
const Thought = { reasoning_content: z.string().nullish(), reasoning: z.string().nullish() };
const Chunk = z.object({
  choices: z
    .array(
      z.object({
        text: z.string().nullish(),
        delta: z.object({ ...Thought, content: z.string().nullish(), tool_calls: z.array(CallDelta).nullish() }).nullish(),
        finish_reason: z.string().nullish(),
        /** vLLM's: the stop string or token that ended the completion. */
        stop_reason: z.unknown().optional(),
      }),
    )
    .max(1)
    .default([]),
  usage: z
    .object({
      prompt_tokens: Count,
      completion_tokens: Count.nullish(),
    })
    .nullish(),
  error: z.unknown().optional(),
});
type Chunk = z.infer<typeof Chunk>;

/** What no such server can be asked for; null: nothing of the kind is asked. */
export function unsupportedByUpstream(request: GenerationRequest): string | null {
  const { sampling, prompt, grammar, jsonSchema, toolUse } = request;
  const asked: [unknown, string][] = [
    [sampling.topK, 'top_k'],
    [sampling.minP, 'min_p'],
    [sampling.repetition, 'a repetition penalty'],
    [sampling.logprobs, 'log-probabilities'],
    [request.deterministic === true || undefined, 'a deterministic run'],
    [request.resume, 'an answer that began elsewhere'],
    [Array.isArray(prompt) || undefined, 'a prompt of tokens'],
    [grammar !== undefined && jsonSchema === undefined && toolUse === undefined ? grammar : undefined, 'a grammar without a schema'],
  ];
  const found = asked.find(([value]) => value !== undefined);
  return found === undefined ? null : `the upstream that serves this model cannot do ${found[1]}`;
}

function samplingOf({ temperature, topP, seed, stop, frequencyPenalty, presencePenalty, logitBias }: SamplingOptions): object {
  return {
    temperature,
    top_p: topP,
    seed,
    ...(stop.length === 0 ? {} : { stop }),
    ...(frequencyPenalty === undefined ? {} : { frequency_penalty: frequencyPenalty }),
    ...(presencePenalty === undefined ? {} : { presence_penalty: presencePenalty }),
    ...(logitBias === undefined ? {} : { logit_bias: Object.fromEntries(logitBias.map(({ token, bias }) => [token, bias])) }),
  };
}

function messageOf({ role, content, toolCalls = [], toolCallId }: ChatMessage): object {
  const calls = toolCalls.map(({ id, name, arguments: json }) => ({ id, type: 'function', function: { name, arguments: json } }));
  return {
    role,
    content: content === '' && calls.length > 0 ? null : content,
    ...(calls.length === 0 ? {} : { tool_calls: calls }),
    ...(toolCallId === undefined ? {} : { tool_call_id: toolCallId }),
  };
}

function toolsOf({ tools, choice, parallel }: ToolUse): object {
  return {
    tools: tools.map(({ name, description, parameters }) => ({
      type: 'function',
      function: { name, ...(description === undefined ? {} : { description }), parameters: JSON.parse(parameters) as unknown },
    })),
    tool_choice: typeof choice === 'string' ? choice : { type: 'function', function: { name: choice.name } },
    parallel_tool_calls: parallel,
  };
}

/** All know the effort, if any; those that think only when they are told to have a switch in their template. */
function thinkingOf(thinking: Thinking): object {
  if (thinking === 'auto') return {};
  return thinking === 'on' ? { chat_template_kwargs: thinkingParameters(thinking) } : { reasoning_effort: thinking };
}

/** Where a request goes and what it says there. */
export function upstreamCall(model: string, request: GenerationRequest): { path: string; body: object } {
  const { messages = [], prompt, suffix, sampling, toolUse, jsonSchema } = request;
  const common = { model, stream: true, stream_options: { include_usage: true }, ...samplingOf(sampling) };
  const schema = jsonSchema === undefined ? undefined : (JSON.parse(jsonSchema) as unknown);
  if (prompt !== undefined) {
    if (schema !== undefined) throw new ServedError('UNSUPPORTED', 'the upstream that serves this model holds only chats to a schema');
    return { path: '/completions', body: { ...common, max_tokens: sampling.maxTokens, prompt, ...(suffix !== undefined && { suffix }) } };
  }
  // Servers such as vLLM refuse a limit beyond the context. Without one the answer has all the room there is; only completions get 16 tokens then.
  const limit = sampling.maxTokens === NO_TOKEN_LIMIT ? {} : { max_tokens: sampling.maxTokens };
  const format = { type: 'json_schema', json_schema: { name: 'answer', strict: true, schema } };
  return {
    path: '/chat/completions',
    body: {
      ...common,
      ...limit,
      messages: messages.map(messageOf),
      ...thinkingOf(request.thinking ?? 'auto'),
      ...(toolUse === undefined ? {} : toolsOf(toolUse)),
      ...(schema === undefined ? {} : { response_format: format }),
    },
  };
}

interface Call {
  readonly id: string | null | undefined;
  name: string;
  arguments: string;
}

/** The calls of one answer, which come in pieces. */
class Calls {
  readonly #calls: Call[] = [];
  /** The last one of each index. */
  readonly #at = new Map<number, Call>();
  #size = 0;

  add(deltas: readonly z.infer<typeof CallDelta>[]): void {
    for (const { index, id, function: call } of deltas) {
      const { name, arguments: json } = { name: call?.name ?? '', arguments: call?.arguments ?? '' };
      let known = index == null ? this.#calls.at(-1) : this.#at.get(index);
      // Ollama has one index for all calls and Gemini none; vLLM has had another id for each piece, but the name only in the first.
      if (known === undefined || (name !== '' && (index == null || (id && id !== known.id)))) {
        known = { id, name: '', arguments: '' };
        this.#calls.push(known);
        if (index != null) this.#at.set(index, known);
      }
      known.name += name;
      known.arguments += json;
      this.#size += name.length + json.length;
      if (this.#size > 1_000_000) throw new ServedError('UPSTREAM', 'the server sent calls of more than 1,000,000 characters');
    }
  }

  text(): string {
    const calls = this.#calls.filter((call) => call.name !== '');
    return callsAsText(calls.map(({ name, arguments: json }) => ({ name, arguments: json === '' ? '{}' : json })));
  }
}

type Choice = Chunk['choices'][number];

function answerOf({ delta, text }: Choice): string {
  return delta?.content ?? text ?? '';
}

/** The stop string that ended the completion, if the request wants it in the text and the server names it. */
function includedStop({ stop, includeStop }: SamplingOptions, { stop_reason: reason }: Choice): string {
  return includeStop === true ? (stop.find((text) => text === reason) ?? '') : '';
}

/** Thoughts in the common form, before the answer. What is thought behind its first word is left out: it would be taken for a part of it. */
function withThoughts(): (choice: Choice) => string {
  let place: 'before' | 'thought' | 'answer' = 'before';
  return (choice) => {
    const answer = answerOf(choice);
    const thought = place === 'answer' ? '' : (choice.delta?.reasoning_content ?? choice.delta?.reasoning ?? '');
    const opened = thought !== '' && place === 'before' ? THOUGHT_OPEN : '';
    if (opened !== '') place = 'thought';
    const isCall = (choice.delta?.tool_calls ?? []).length > 0 || choice.finish_reason === 'tool_calls';
    const closed = place === 'thought' && (answer !== '' || isCall) ? THOUGHT_CLOSE : '';
    if (answer !== '' || closed !== '') place = 'answer';
    return opened + thought + closed + answer;
  };
}

/** Behind its end comes only the count of an answer. Not all servers send one, or say that nothing more comes. */
const COUNT_MS = 1_000;

/** Servers say these of an answer that they could not finish. */
const BROKEN_OFF: ReadonlySet<string> = new Set(['error', 'abort']);

export interface UpstreamModel {
  readonly host: Pick<Host, 'scheduler'>;
  readonly http: HttpClient;
  /** As the upstream calls it. */
  readonly model: string;
}

export async function completeByUpstream(
  { host, http, model }: UpstreamModel,
  { request, batcher, take, heard, signal }: Completion,
): Promise<CompletionEnd> {
  const unsupported = unsupportedByUpstream(request);
  if (unsupported !== null) throw new ServedError('UNSUPPORTED', unsupported);
  const { path, body } = upstreamCall(model, request);
  const calls = new Calls();
  const written = request.thinking === undefined ? answerOf : withThoughts();
  let pieces = 0;
  let finish: string | undefined;
  let usage: Chunk['usage'];
  const enough = new AbortController();
  let patience: Cancellable | undefined;
  try {
    for await (const data of http.events(path, body, AbortSignal.any([signal, enough.signal]), heard)) {
      heard();
      if (data === '[DONE]') break;
      const chunk = parse(Chunk, data);
      if (chunk.error !== undefined && chunk.error !== null) throw new ServedError('UPSTREAM', JSON.stringify(chunk.error).slice(0, 500));
      usage = chunk.usage ?? usage;
      for (const choice of chunk.choices) {
        const text = written(choice) + includedStop(request.sampling, choice);
        calls.add(choice.delta?.tool_calls ?? []);
        if (text !== '') {
          await take();
          pieces += 1;
          batcher.addText(text);
          batcher.flush();
        }
        // Some say an empty one with each word.
        if (choice.finish_reason) finish = choice.finish_reason;
        if (signal.aborted) return { outcome: 'cancelled', promptTokens: usage?.prompt_tokens ?? 0, completionTokens: pieces };
      }
      if (finish === undefined) continue;
      // A count from before the end may be one of the answer so far.
      if (chunk.usage) break;
      patience ??= host.scheduler.after(COUNT_MS, () => enough.abort());
    }
  } catch (error) {
    // What breaks off behind the end takes nothing from the answer.
    if (finish === undefined || signal.aborted) throw error;
  } finally {
    patience?.cancel();
  }
  if (finish === undefined) throw new ServedError('UPSTREAM', 'the stream ended before the answer did');
  if (BROKEN_OFF.has(finish)) throw new ServedError('UPSTREAM', `the server broke the answer off (${finish})`);
  if (finish === 'content_filter') throw new ServedError('CONTENT_FILTER', 'the upstream refuses the content');
  batcher.addText(calls.text());
  return {
    outcome: finish === 'length' ? 'length' : 'stop',
    promptTokens: usage?.prompt_tokens ?? 0,
    // Servers that do not count send about a token in each piece.
    completionTokens: usage?.completion_tokens || pieces,
    // Not its own count: it keeps the prompts of all tenants together.
    cachedTokens: 0,
  };
}
