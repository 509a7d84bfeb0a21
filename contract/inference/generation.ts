import { z } from 'zod';

import { DataScope } from '../agent/erasure-link.ts';
import { Bytes } from '../primitives.ts';
import { ChatImage, MAX_IMAGES } from './chat-image.ts';
import { EFFORT_LEVELS } from './reasoning-effort.ts';
import { SamplingDefaults } from './sampling-defaults.ts';
import { SamplingOptions } from './sampling.ts';
import { Count, Prompt, Text, Token, TokenList } from './token-fields.ts';

/**
 * The messages with which a coordinator runs a model on an agent.
 *
 * A generation is one completion: tokens at positions 0, 1, 2 …, each reported exactly once and in order. It may start on one device and
 * continue on another, so positions, limits and counts always refer to the whole completion.
 */

export const GenerationId = z.uuid();

/** The maximum length of a JSON Schema, in characters. */
export const MAX_SCHEMA = 200_000;
const Schema = z.string().max(MAX_SCHEMA);
/** A larger grammar takes longer to compile than the completion takes. Each tool of a request adds two or three thousand characters. */
export const MAX_GRAMMAR = 500_000;
const Grammar = z.string().max(MAX_GRAMMAR);

export const MAX_TOOL_NAME = 200;
const FunctionName = z
  .string()
  .max(MAX_TOOL_NAME)
  .regex(/^[A-Za-z0-9_.-]+$/);
const CallId = z.string().min(1).max(100);

/** A call that the assistant made in an earlier message. `arguments` is JSON text. */
export const ToolCall = z.strictObject({ id: CallId, name: FunctionName, arguments: Text });
export type ToolCall = z.infer<typeof ToolCall>;

/** One message. Only assistant messages have `toolCalls` and `thoughts`; only tool messages have a `toolCallId`. */
export const ChatMessage = z.strictObject({
  role: z.enum(['system', 'user', 'assistant', 'tool']),
  content: Text,
  toolCalls: z.array(ToolCall).optional(),
  toolCallId: CallId.optional(),
  /** The assistant's reasoning in this message. Only with `thinking`; the chat template decides how much of it the model sees again. */
  thoughts: Text.optional(),
  /** In user and tool messages, ordered by position. */
  images: z.array(ChatImage).min(1).max(MAX_IMAGES).optional(),
});
export type ChatMessage = z.infer<typeof ChatMessage>;

/** A function that the model may call. `parameters` is a JSON Schema as text. */
export const ToolSpec = z.strictObject({
  name: FunctionName,
  description: Text.optional(),
  parameters: Schema,
  /** The whole schema is enforced. */
  strict: z.literal(true).optional(),
});
export type ToolSpec = z.infer<typeof ToolSpec>;

export const ToolChoice = z.union([z.enum(['auto', 'none', 'required']), z.strictObject({ name: FunctionName })]);
export type ToolChoice = z.infer<typeof ToolChoice>;

/**
 * The tools of a request. The engine adds them to the prompt with the chat template if that supports tools, and otherwise as
 * `toolInstructions` (tool-text.ts) in the system message. Calls are always reported as text in the format of tool-text.ts, which `grammar`
 * enforces; an engine that receives another format converts it.
 */
export const ToolUse = z.strictObject({
  tools: z.array(ToolSpec).min(1),
  choice: ToolChoice,
  /** Whether one completion may contain several calls. */
  parallel: z.boolean(),
  /** See `withRevisionMarks`. */
  freeArguments: z.literal(true).optional(),
});
export type ToolUse = z.infer<typeof ToolUse>;

/** The reasoning effort, as far as the chat template can control it. `auto`: the template's default; `on`: reasoning at any effort. */
export const Thinking = z.enum(['auto', 'none', 'on', ...EFFORT_LEVELS]);
export type Thinking = z.infer<typeof Thinking>;

/**
 * The output so far of a completion that started on another device. The engine evaluates the prompt and `tokens`, replays them through the
 * grammar, penalties, decoder and stop strings without reporting them, and continues at position `tokens.length`.
 */
export const Resume = z.strictObject({
  tokens: z.array(Token).max(1_000_000),
  /** The UTF-16 units of text already reported. The next text starts there, even if it belongs to one of `tokens`. */
  textLength: Count,
});

/** In characters of JSON. */
export const MAX_TEMPLATE_ARGUMENTS = 100_000;

/** The fields that an upstream may refuse or drop, so that it matters whether someone has asked for them. */
export const GivenField = z.enum([...SamplingDefaults.keyof().options, 'seed', 'repetitionWindow', 'parallelCalls', 'thinking']);
export type GivenField = z.infer<typeof GivenField>;

/** A request for one completion. It has exactly one of `messages` and `prompt`. */
const requestFields = {
  /**
   * The prompt comes from the model's own chat template, and tool calls are constrained and parsed in the model's own syntax. The agent
   * builds that grammar from `toolUse` and `jsonSchema`, and ignores `grammar` if there are tools. The reported text keeps the common forms
   * of tool-text.ts and reasoning-text.ts.
   */
  messages: z.array(ChatMessage).min(1).max(10_000).optional(),
  /** Text or tokens, evaluated without a chat template. Text gets the model's begin token if the model expects one. */
  prompt: z.union([Text, Prompt]).optional(),
  /** Parses the names of control tokens in `prompt` as those tokens. */
  controlTokens: z.boolean().optional(),
  /** The text after the completion, which fills the gap between it and a text `prompt`. */
  suffix: Text.optional(),
  sampling: SamplingOptions,
  toolUse: ToolUse.optional(),
  /** A llama.cpp GBNF grammar that the completion must match. An end token is allowed only where the grammar can end. */
  grammar: Grammar.optional(),
  /** The JSON Schema that `grammar` was built from, for engines that accept only schemas. */
  jsonSchema: Schema.optional(),
  /** The client's schema, if `jsonSchema` is only a part of it. The coordinator checks the reply against it. */
  wholeSchema: Schema.optional(),
  /**
   * If set, reasoning is marked as in reasoning-text.ts, and stop strings and the grammar apply only to the text after it. If absent, the
   * text is the model's raw output, and they apply to all of it.
   */
  thinking: Thinking.optional(),
  /** More variables for the chat template, as a JSON object. */
  templateArguments: z.string().max(MAX_TEMPLATE_ARGUMENTS).optional(),
  /** After this many tokens the engine closes the reasoning, and the answer follows. */
  reasoningBudget: Count.min(1).optional(),
  /** The template variable `documents` must reach the model, even if the template ignores it. */
  needsDocuments: z.literal(true).optional(),
  /** For an upstream: the fields that the client or an admin has set, even to a neutral value. */
  givenFields: z.array(GivenField).optional(),
  /** Replaces the chat template in the model's file. */
  template: Text.optional(),
  /** Runs alone in its batch: the same request gives the same bytes on the same build. */
  deterministic: z.boolean().optional(),
  /** Higher first, default 0. */
  priority: z.number().int().min(-10).max(10).optional(),
  resume: Resume.optional(),
  /** For this field and the next four, see `withRevisionMarks`. */
  replyRevision: z.literal(2).optional(),
  chatRevision: z.literal(2).optional(),
  nativeTemplate: z.literal(true).optional(),
  plainResults: z.literal(true).optional(),
  continuesPrompt: z.literal(true).optional(),
};

/** The request as the engine sees it, without ids or tenant. */
export const GenerationRequest = z.strictObject(requestFields);
export type GenerationRequest = z.infer<typeof GenerationRequest>;

/** Whether the text continues `prompt`. It then keeps a space at its start, which a SentencePiece vocabulary otherwise drops. */
export function continuesPrompt({ prompt = '' }: Pick<GenerationRequest, 'prompt'>): boolean {
  return prompt.length > 0;
}

/** The maximum length of a `note`, in characters. */
export const MAX_NOTE = 100_000;

/**
 * The tenant of the prompt. Its cache is reused only for that tenant, because the cached token count and the response time would let
 * another tenant confirm a guessed prompt.
 */
export const PromptTenant = z.string().max(200).optional();

/** The device pools of the job that sent the prompt, for its erasure. */
export const PromptPools = DataScope.shape.pools;

/** An earlier attempt waited for minutes until its engine failed. */
export const FollowsHang = z.literal(true).optional();

export const GenerateMessage = z.strictObject({
  type: z.literal('generate'),
  generation: GenerationId,
  model: z.string().min(1).max(120),
  ...requestFields,
  tenant: PromptTenant,
  pools: PromptPools,
  followsHang: FollowsHang,
  /** Opaque data that the coordinator needs back after its own restart. The agent keeps it with the generation's log. */
  note: z.string().max(MAX_NOTE).optional(),
  /** Asks for a signed statement with the end message. */
  receipt: z.literal(true).optional(),
  /** Asks for `generationEnding` if the statement takes further computation. */
  announceEnd: z.literal(true).optional(),
  /** Permits speculative decoding, and asks for its counts with the end. */
  drafts: z.literal(true).optional(),
});

export type PromptScope = Pick<z.infer<typeof GenerateMessage>, 'tenant' | 'pools'>;

/**
 * From a coordinator that has lost its state of the generation. The agent resends the note and the log from the first token, and continues.
 * For an unknown generation it sends an end with `NOT_READY`.
 */
export const ReattachMessage = z.strictObject({ type: z.literal('reattach'), generation: GenerationId });

/** The reply to `reattach`, sent before the tokens. It has all that another device needs to continue if this one is lost. */
export const ReattachedMessage = z.strictObject({
  type: z.literal('reattached'),
  generation: GenerationId,
  model: z.string().min(1).max(120),
  request: GenerationRequest,
  note: z.string().max(MAX_NOTE),
});

const Likelihood = { token: Token, logprob: z.number().max(0), bytes: Bytes.refine((bytes) => bytes.length <= 1024, 'too long') };

/** How likely a token was, before temperature and the rest of sampling. `bytes` is its text, which may be a part of a character. */
export const TokenLogprob = z.strictObject({ ...Likelihood, top: z.array(z.strictObject(Likelihood)).max(20) });
export type TokenLogprob = z.infer<typeof TokenLogprob>;

/**
 * `from` is the position of the first of `tokens`. The text lags behind within a character or a possible stop string. A message with
 * no tokens, text or log-probabilities is a keep-alive.
 */
export const TokensMessage = z.strictObject({
  type: z.literal('tokens'),
  generation: GenerationId,
  from: Count,
  tokens: TokenList,
  text: Text,
  /** One for each of `tokens`, when they were asked for. An upstream reports them without `tokens`. */
  logprobs: z.array(TokenLogprob).max(10_000).optional(),
  /** The length of a chat's prompt, in a keep-alive before the first tokens. Not every engine knows it by then. */
  promptTokens: Count.optional(),
});
