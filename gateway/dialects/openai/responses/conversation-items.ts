import { z } from 'zod';

import { CacheHints, CallId, optional, Text, textWithin } from '../schema-parts.ts';
import { decodeThoughts } from './encoded-thoughts.ts';

/** The items of a Responses API conversation: messages, function calls, their outputs, and reasoning. */

const InputText = z.strictObject({
  type: z.enum(['input_text', 'output_text', 'text']),
  text: Text,
  annotations: z.array(z.unknown()).optional(),
  logprobs: z.unknown().optional(),
  // OpenAI's client puts what it has parsed beside the text, a null if it was nothing, and hands that back with the conversation.
  parsed: z.unknown().optional(),
  ...CacheHints,
});
export const Content = z.union([Text, z.array(InputText).min(1).max(1_000)]);
export const Namespace = textWithin(1, 64);
const Ids = { id: optional(textWithin(0, 200)), status: optional(textWithin(0, 40)) };
/** Of calls. No programs are run here that could make one. */
const Caller = { caller: optional(z.strictObject({ type: z.literal('direct') })) };
/** What was said in a conversation, in the order in which it was. */
export const Item = z.discriminatedUnion('type', [
  z.strictObject({
    type: z.literal('message').optional(),
    role: z.enum(['system', 'developer', 'user', 'assistant']),
    content: Content,
    // Whether more was to come. No template has a place for it, and Python's client writes a null there.
    phase: optional(z.enum(['commentary', 'final_answer'])),
    ...Ids,
  }),
  z.strictObject({
    type: z.literal('function_call'),
    call_id: CallId,
    name: textWithin(1, 64),
    arguments: Text,
    parsed_arguments: z.unknown().optional(),
    namespace: optional(Namespace),
    ...Caller,
    ...Ids,
  }),
  z.strictObject({ type: z.literal('function_call_output'), call_id: CallId, output: Content, ...Caller, ...Ids }),
  z.strictObject({
    type: z.literal('reasoning'),
    summary: z.array(z.strictObject({ type: z.literal('summary_text'), text: Text })).max(1_000),
    content: optional(z.array(z.strictObject({ type: z.literal('reasoning_text'), text: Text })).max(1_000)),
    encrypted_content: optional(
      z
        .string()
        .refine((text) => text === '' || decodeThoughts(text) !== null, 'was created by another server, and only that server can read it'),
    ),
    ...Ids,
  }),
]);
export type ConversationItem = z.infer<typeof Item>;
/** Items of an answer are as clients hand them back. */
export const ConversationItems = z.array(Item);
