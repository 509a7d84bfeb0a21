import type { ChatMessage, ToolCall } from '#contract/inference/generation.ts';
import { type DraftMessage, type Part, type Reading, withAttachments } from '#gateway/inference/request/attachments.ts';
import { type CallFields, withPairedCalls } from '#gateway/inference/request/call-history.ts';
import { CallId } from '#gateway/inference/request/schema-parts.ts';

import type { Message } from './schema.ts';

/** Translates `messages` into the contract's chat messages. */

const ROLE_FIELD = 'messages[].role';
const CALL_FIELDS: CallFields = {
  name: 'messages[].tool_calls[].function.name',
  callId: 'messages[].tool_calls',
  resultId: 'messages[].tool_call_id',
};

/** As in Ollama, the images of a message precede its text. @param path the place of `images` in the request */
export function partsOf(text: string, images: readonly string[], path: string): Part[] {
  const field = path.replace(/\[\d+\]/, '[]');
  const attached = images.map((data, at): Part => ({
    what: 'An image',
    field,
    path: `${path}[${at}]`,
    read: (reader) => reader.fromBase64(data, `${path}[${at}]`),
  }));
  return [...attached, text];
}

/** Granite's template in Ollama turns reasoning on by this message. */
export function asksToThink({ role, content }: Message): boolean {
  return role === 'control' && content === 'thinking';
}

/**
 * Most clients send no call ids. A result then belongs to the first unanswered call of its `tool_name`, or of any name. A message of
 * an unknown role becomes the user's, and begins with that role.
 *
 * @param renamed maps a client's tool name to the name that the model sees, where they differ
 * @throws BadImage
 */
export function conversationOf(messages: readonly Message[], reading: Reading, renamed: ReadonlyMap<string, string>): ChatMessage[] {
  const plain = (name: string): string => renamed.get(name) ?? name;
  let unanswered: ToolCall[] = [];
  const drafts = messages.flatMap((message, index): DraftMessage | [] => {
    if (asksToThink(message)) return [];
    const { thinking } = message;
    const role = message.role === 'developer' ? 'system' : message.role || 'user';
    const content = message.content ?? '';
    const images = message.images ?? [];
    if (role !== 'system' && role !== 'assistant') {
      const parts = partsOf(content, images, `messages[${index}].images`);
      if (role === 'user') return { role, parts };
      if (role !== 'tool') {
        if (!reading.ignored.includes(ROLE_FIELD)) reading.ignored.push(ROLE_FIELD);
        return { role: 'user', parts: [`[${role}]`, ...parts] };
      }
      const [call] = unanswered.splice(indexOfCall(unanswered, message.tool_call_id, plain(message.tool_name ?? '')), 1);
      return { role, parts, toolCallId: call?.id ?? CallId.parse(message.tool_call_id) };
    }
    if (images.length > 0) reading.ignored.push('messages[].images');
    if (role === 'system') return { role, parts: [content] };
    const toolCalls = (message.tool_calls ?? []).map(({ id, function: called }, at) => ({
      id: CallId.parse(id || `call_${index}_${at}`),
      name: plain(called.name),
      arguments: JSON.stringify(called.arguments ?? {}),
    }));
    unanswered = [...toolCalls];
    return { role, parts: [content], ...(thinking ? { thoughts: thinking } : {}), ...(toolCalls.length > 0 && { toolCalls }) };
  });
  const all = withAttachments(withPairedCalls(drafts, CALL_FIELDS, reading.ignored), reading, drafts);
  const last = all.at(-1);
  // Chat applications append an empty message for the reply.
  if (all.length > 1 && last?.role === 'assistant' && last.content === '') all.pop();
  return all;
}

function indexOfCall(calls: readonly ToolCall[], id: Message['tool_call_id'], name: string): number {
  const byId = calls.findIndex((call) => call.id === id);
  const byName = calls.findIndex((call) => call.name === name);
  return byId >= 0 ? byId : Math.max(0, byName);
}
