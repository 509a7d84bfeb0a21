import { z } from 'zod';

import type { ChatMessage } from '#contract/inference/generation.ts';

import { Description, JsonSchema, optional, textWithin } from './schema-parts.ts';

/** `response_format`: that an answer is JSON, and of which form. */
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
          description: optional(Description),
          schema: optional(JsonSchema),
          strict: optional(z.boolean()),
        }),
      ),
    })
    .refine((format) => (format.json_schema ?? format.schema) != null, { path: ['json_schema'] }),
]);
type Format = z.infer<typeof ResponseFormat> | null | undefined;

/** Undefined: any text. */
export function schemaOf(format: Format): unknown {
  if (format == null || format.type === 'text') return undefined;
  return (format.type === 'json_schema' ? format.json_schema?.schema : undefined) ?? format.schema ?? { type: 'object' };
}

/**
 * Tells the model which form is wanted: the grammar holds it to most of that, and says nothing of what the members are for. It stands at the end
 * of the first message that is no answer, so that the next turn of the conversation begins alike, and no template sees a role that it would not have.
 */
export function withSchema(messages: readonly ChatMessage[], format: Format): ChatMessage[] {
  if (format?.type !== 'json_schema' || format.json_schema?.schema == null) return [...messages];
  const { description, schema } = format.json_schema;
  const name = format.json_schema.name ?? 'response';
  const about = description == null || description === '' ? name : `${name}: ${description}`;
  const wanted = `Answer with JSON that follows this schema (${about}):\n${JSON.stringify(schema)}`;
  const told = messages.findIndex(({ role }) => role === 'system' || role === 'user');
  if (told < 0) return [{ role: 'system', content: wanted }, ...messages];
  const withIt = (content: string): string => (content === '' ? wanted : `${content}\n\n${wanted}`);
  return messages.map((message, at) => (at === told ? { ...message, content: withIt(message.content) } : message));
}
