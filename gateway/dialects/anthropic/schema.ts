import { z } from 'zod';

import { MAX_STOPS } from '#contract/inference/sampling.ts';
import {
  CallId,
  JsonSchema,
  ModelName,
  optional,
  orIgnored,
  ReasoningBudget,
  SamplingFields,
  Text,
  textWithin,
  ToolName,
} from '#gateway/inference/request/schema-parts.ts';
import { ThinkingFields } from '#gateway/inference/request/thinking-fields.ts';

/** The request bodies of the Messages API. Fields that these schemas lack are ignored and reported. */

const MAX_BLOCKS = 1_000;

const textOr = <Block extends z.ZodType>(block: Block) => z.union([Text, z.array(block).max(MAX_BLOCKS)]);

const TextBlock = z.strictObject({ type: z.literal('text'), text: Text });
export type TextBlock = z.infer<typeof TextBlock>;

const ImageBlock = z.strictObject({
  type: z.literal('image'),
  source: z.discriminatedUnion('type', [
    // The file's content decides its type.
    z.strictObject({ type: z.literal('base64'), media_type: optional(z.string()), data: z.string() }),
    z.strictObject({ type: z.literal('url'), url: z.string() }),
    z.looseObject({ type: z.literal('file') }),
  ]),
});

const citations = optional(z.strictObject({ enabled: optional(z.boolean()) }));

const DocumentBlock = z.strictObject({
  type: z.literal('document'),
  citations,
  title: optional(Text),
  context: optional(Text),
  source: z.discriminatedUnion('type', [
    z.strictObject({ type: z.literal('text'), media_type: optional(z.string()), data: Text }),
    z.strictObject({ type: z.literal('content'), content: textOr(z.discriminatedUnion('type', [TextBlock, ImageBlock])) }),
    // A PDF, or a file that the grid does not have.
    z.looseObject({ type: z.enum(['base64', 'url', 'file']) }),
  ]),
});

const KnownBlock = z.discriminatedUnion('type', [
  TextBlock,
  ImageBlock,
  DocumentBlock,
  z.strictObject({ type: z.literal('search_result'), source: Text, title: Text, content: z.array(TextBlock).max(MAX_BLOCKS), citations }),
  z.strictObject({ type: z.literal('tool_reference'), tool_name: Text }),
]);
const KNOWN_BLOCKS = KnownBlock.options.map(({ shape }) => shape.type.value);
const ContentBlock = orIgnored(KnownBlock, KNOWN_BLOCKS);
export type ContentBlock = z.infer<typeof ContentBlock>;

const UserBlock = orIgnored(
  z.discriminatedUnion('type', [
    ...KnownBlock.options,
    z.strictObject({
      type: z.literal('tool_result'),
      tool_use_id: CallId,
      content: optional(textOr(ContentBlock)),
      is_error: optional(z.boolean()),
    }),
  ]),
  [...KNOWN_BLOCKS, 'tool_result'],
);
export type UserBlock = z.infer<typeof UserBlock>;

const AssistantBlock = orIgnored(
  z.discriminatedUnion('type', [
    TextBlock,
    z.strictObject({ type: z.literal('thinking'), thinking: Text, signature: optional(z.string()) }),
    // Responses have `caller`, and clients send it back.
    z.strictObject({ type: z.literal('tool_use'), id: CallId, name: Text, input: z.unknown().optional(), caller: z.unknown().optional() }),
  ]),
  ['text', 'thinking', 'tool_use'],
);
export type AssistantBlock = z.infer<typeof AssistantBlock>;

/** Only custom tools are used. Any other tool runs on Anthropic's servers, or has a schema that only Anthropic's models know. */
const Tool = orIgnored(
  z.strictObject({
    type: optional(z.literal('custom')),
    name: ToolName,
    description: optional(Text),
    input_schema: JsonSchema,
    input_examples: optional(z.array(JsonSchema)),
    strict: optional(z.boolean()),
  }),
  ['custom'],
);

const ChangedTool = z.discriminatedUnion('type', [
  z.strictObject({ type: z.literal('tool_reference'), name: ToolName }),
  z.strictObject({ type: z.literal('tool_definition'), definition: Tool }),
]);
const ToolChange = z.strictObject({
  type: z.enum(['tool_addition', 'tool_removal']),
  tool: orIgnored(ChangedTool, ['tool_reference', 'tool_definition']),
});
const Effort = optional(z.enum(['low', 'medium', 'high', 'xhigh', 'max']));

const Message = z.discriminatedUnion('role', [
  z.strictObject({ role: z.literal('user'), content: textOr(UserBlock) }),
  z.strictObject({ role: z.literal('assistant'), content: textOr(AssistantBlock) }),
  z.strictObject({
    role: z.literal('system'),
    content: textOr(orIgnored(z.discriminatedUnion('type', [TextBlock, ToolChange]), ['text', ...ToolChange.shape.type.options])).default(
      '',
    ),
    clear_at: optional(z.enum(['next_user_message', 'never'])),
    output_config: optional(z.strictObject({ effort: Effort })),
  }),
]);

const ParallelToolFields = { disable_parallel_tool_use: optional(z.boolean()) };
const ToolChoice = z.discriminatedUnion('type', [
  z.strictObject({ type: z.enum(['auto', 'any', 'none']), ...ParallelToolFields }),
  z.strictObject({ type: z.literal('tool'), name: ToolName, ...ParallelToolFields }),
]);

const OutputFormat = z.strictObject({ type: z.literal('json_schema'), schema: JsonSchema });

/** The fields that determine the prompt: the body of `count_tokens`. */
export const PromptBody = z.strictObject({
  model: ModelName,
  messages: z.array(Message).min(1).max(10_000),
  system: optional(textOr(TextBlock)),
  tools: optional(z.array(Tool)),
  tool_choice: optional(ToolChoice),
  thinking: optional(
    z.strictObject({
      type: z.enum(['enabled', 'adaptive', 'between_tools', 'disabled']),
      display: optional(z.string()),
      budget_tokens: ReasoningBudget,
    }),
  ),
  output_config: optional(z.strictObject({ effort: Effort, format: optional(OutputFormat) })),
  /** The name of `output_config.format` in its beta. */
  output_format: optional(OutputFormat),
  chat_template_kwargs: ThinkingFields.chat_template_kwargs,
});
export type PromptBody = z.infer<typeof PromptBody>;

export const MessageBody = z.strictObject({
  ...PromptBody.shape,
  max_tokens: z.int().min(0),
  stream: optional(z.boolean()),
  stop_sequences: optional(z.array(textWithin(1, 200)).max(MAX_STOPS)),
  temperature: SamplingFields.temperature,
  top_p: SamplingFields.top_p,
  top_k: SamplingFields.top_k,
});
