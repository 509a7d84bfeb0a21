import { z } from 'zod';

import { EFFORT_LEVELS } from '#contract/inference/reasoning-effort.ts';
import { JsonSchema, ModelName, optional, SamplingFields, Text } from '#gateway/inference/request/schema-parts.ts';

/** The requests of Ollama's API (`api/types.go`). Its Go client sends an empty string or null for a field without a value. */

const Images = optional(z.array(z.string()).max(1_000));

const Message = z.strictObject({
  role: optional(Text.toLowerCase()),
  content: optional(Text),
  thinking: optional(Text),
  images: Images,
  tool_calls: optional(
    z
      .array(
        z.strictObject({
          id: optional(Text),
          type: optional(z.string()),
          function: z.strictObject({ index: optional(z.int()), name: Text, arguments: optional(JsonSchema) }),
        }),
      )
      .max(1_000),
  ),
  tool_name: optional(Text),
  tool_call_id: optional(Text),
});
export type Message = z.output<typeof Message>;

const Tool = z.strictObject({
  type: optional(z.string()),
  function: z.strictObject({ name: Text, description: optional(Text), parameters: optional(JsonSchema) }),
});

const { logit_bias: _bias, repetition_penalty: _penalty, ...sampling } = SamplingFields;
/** Ollama truncates a fraction where it expects an integer, and llama.cpp treats a value beyond these bounds as the bound. */
const within = (least: number, most: number) => z.number().overwrite((value) => Math.min(most, Math.max(least, value)));
const integer = (least = -Infinity, most = Infinity) => optional(within(least, most).overwrite(Math.trunc));
/** Open WebUI sends them outside `options` too. */
const LimitFields = { num_predict: integer(), max_tokens: integer() };
export const Options = z.strictObject({
  ...sampling,
  temperature: optional(within(0, Infinity).max(2)),
  top_p: optional(within(0, 1)),
  min_p: optional(within(0, 1)),
  top_k: integer(0, 1_000_000),
  seed: integer(),
  repeat_last_n: integer(-1),
  ...LimitFields,
});
/** A duration such as `5m`, or seconds. */
const KeepAlive = optional(z.union([z.string().max(100), z.number()], 'expected a duration such as "5m", or seconds'));

const CompletionFields = {
  model: ModelName,
  stream: optional(z.boolean()),
  format: optional(z.union([z.enum(['', 'json']), JsonSchema], 'expected "json" or a JSON Schema')),
  options: optional(Options),
  ...LimitFields,
  system: optional(Text),
  think: optional(
    z.union(
      [z.boolean(), z.enum(EFFORT_LEVELS), z.int().min(-1)],
      `expected true, false, ${EFFORT_LEVELS.map((level) => `"${level}"`).join(', ')} or a number of tokens`,
    ),
  ),
  logprobs: optional(z.boolean()),
  top_logprobs: optional(z.int().min(0).max(20)),
  keep_alive: KeepAlive,
  truncate: optional(z.boolean()),
};

export const ChatBody = z.strictObject({
  ...CompletionFields,
  messages: optional(z.array(Message).max(10_000)),
  tools: optional(z.array(Tool)),
});
export type ChatBody = z.output<typeof ChatBody>;

export const GenerateBody = z.strictObject({
  ...CompletionFields,
  prompt: optional(Text),
  suffix: optional(Text),
  images: Images,
  raw: optional(z.boolean()),
  template: z.unknown().optional().describe('Only `{{ .Prompt }}`.'),
  context: z.unknown().optional().describe('The numbers from an earlier reply.'),
});
export type GenerateBody = z.output<typeof GenerateBody>;

export const EmbedBody = z.strictObject({
  model: ModelName,
  input: optional(z.union([Text, z.array(Text).max(65_536)])),
  truncate: optional(z.boolean()),
  dimensions: integer(0),
  options: z.unknown().optional().describe('Only `num_ctx`, at which inputs are truncated.'),
});

/** The request of `/api/embeddings`, which preceded `/api/embed`. */
export const EmbeddingsBody = z.strictObject({ model: ModelName, prompt: optional(Text), truncate: optional(z.boolean()) });

/** Older Ollama clients send `name`. */
export const ShowBody = z.strictObject({ model: optional(z.string().max(200)), name: optional(z.string().max(200)) });
