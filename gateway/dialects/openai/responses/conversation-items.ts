import { z } from 'zod';

import { CallId, optional, Text, textWithin } from '#gateway/inference/request/schema-parts.ts';
import { unknownFieldFilter } from '#gateway/inference/request/unknown-fields.ts';

import { Arguments } from '../schema-tools.ts';

/** The items of a Responses API conversation: messages, function calls, their outputs, reasoning, and summaries. */

const InputText = z.strictObject({ type: z.enum(['input_text', 'output_text', 'text']), text: Text });
const InputImage = z.strictObject({ type: z.literal('input_image'), image_url: optional(z.string()) });
const Refusal = z.strictObject({ type: z.literal('refusal'), refusal: Text });
/** No engine reads these kinds of content. */
const Unread = z.looseObject({ type: z.enum(['input_file', 'input_audio']) });
export const Content = z.union([Text, z.array(z.discriminatedUnion('type', [InputText, InputImage, Refusal, Unread])).max(1_000)]);
const Ids = { id: optional(Text), status: optional(textWithin(0, 40)) };
const Called = { call_id: CallId, name: Text, namespace: optional(Text), ...Ids };
export const Item = z.discriminatedUnion('type', [
  z.strictObject({
    type: z.literal('message').optional(),
    role: z.enum(['system', 'developer', 'user', 'assistant']),
    content: Content,
    name: optional(textWithin(0, 1_000)),
    ...Ids,
  }),
  z.strictObject({ type: z.literal('function_call'), arguments: Arguments, ...Called }),
  z.strictObject({ type: z.literal('custom_tool_call'), input: Text, ...Called }),
  z.strictObject({ type: z.literal('function_call_output'), call_id: CallId, output: Content, ...Ids }),
  z.strictObject({ type: z.literal('custom_tool_call_output'), call_id: CallId, output: Content, ...Ids }),
  z.strictObject({
    type: z.literal('reasoning'),
    summary: optional(z.array(z.strictObject({ type: z.literal('summary_text'), text: Text })).max(1_000)),
    content: optional(z.array(z.strictObject({ type: z.enum(['reasoning_text', 'text']), text: Text })).max(1_000)),
    encrypted_content: optional(z.string()),
    ...Ids,
  }),
  z.strictObject({ type: z.literal('compaction'), encrypted_content: z.string(), ...Ids }),
]);
export type ConversationItem = z.infer<typeof Item>;

const Items = z.array(Item);
const withoutUnknown = unknownFieldFilter(Items);

/** The output of a response as the items that a client would send back, or undefined if a request could not contain them. */
export function itemsOf(output: unknown): ConversationItem[] | undefined {
  return Items.safeParse(withoutUnknown(output, () => {})).data;
}
