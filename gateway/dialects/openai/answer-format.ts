import { z } from 'zod';

import type { ChatMessage } from '#contract/inference/generation.ts';
import { withInstruction, withSchemaInstruction } from '#gateway/inference/request/chat-request.ts';
import { Text, JsonSchema, optional, textWithin } from '#gateway/inference/request/schema-parts.ts';

/** The `response_format` field, which asks for JSON output, optionally with a schema. */
export const ResponseFormat = z.discriminatedUnion('type', [
  z.strictObject({ type: z.literal('text') }),
  // llama.cpp's clients put the schema beside the type.
  z.strictObject({ type: z.literal('json_object'), schema: optional(JsonSchema) }),
  z
    .strictObject({
      type: z.literal('json_schema'),
      schema: optional(JsonSchema),
      json_schema: optional(
        z.strictObject({
          name: optional(textWithin(0, 200)),
          description: optional(Text),
          schema: optional(JsonSchema),
          strict: optional(z.boolean()),
        }),
      ),
    })
    .refine((format) => (format.json_schema ?? format.schema) != null, { path: ['json_schema'] }),
]);
type Format = z.infer<typeof ResponseFormat> | null | undefined;

/** The JSON Schema that the output must follow. Undefined if any text is allowed. */
export function schemaOf(format: Format): unknown {
  if (format == null || format.type === 'text') return undefined;
  return (format.type === 'json_schema' ? format.json_schema?.schema : undefined) ?? format.schema ?? { type: 'object' };
}

/** Adds the schema in `json_schema`, with its name and description, to the prompt. */
export function withSchema(messages: readonly ChatMessage[], format: Format): ChatMessage[] {
  if (format?.type !== 'json_schema' || format.json_schema?.schema == null) return [...messages];
  const { description, schema } = format.json_schema;
  const name = format.json_schema.name ?? 'response';
  const about = description == null || description === '' ? name : `${name}: ${description}`;
  return withSchemaInstruction(messages, schema, about);
}

export const Verbosity = optional(z.enum(['low', 'medium', 'high']));

/** Only OpenAI's models are trained on this field, so others get it in words. */
export function withVerbosity(messages: ChatMessage[], verbosity: z.infer<typeof Verbosity>): ChatMessage[] {
  if (verbosity == null || verbosity === 'medium') return messages;
  return withInstruction(messages, verbosity === 'low' ? 'Keep your answers brief.' : 'Answer in detail.');
}
