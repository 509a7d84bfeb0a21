import type { ChatMessage } from '#contract/inference/generation.ts';
import { MAX_TEXT_LENGTH } from '#contract/inference/token-fields.ts';
import { refuse } from '#gateway/inference/request/bad-request.ts';

/**
 * The `context` of `/api/generate`, which clients hand back to continue a conversation. Ollama's holds token ids. This one holds the text,
 * so it also works for the model of an upstream, and the chat template renders the messages. A number has three bytes of UTF-8, and a
 * message ends with the number of its role: a client may therefore keep only the last numbers, as it does with tokens.
 */

export type ContextMessage = Pick<ChatMessage, 'role' | 'content'>;

const ROLES = ['system', 'user', 'assistant'] as const;
/** Above the ids of every vocabulary, so that a context from Ollama itself is recognized. */
const FIRST_TEXT = 2 ** 24;
const FIRST_ROLE = 2 * FIRST_TEXT;
const BYTES_PER_NUMBER = 3;
/** No UTF-8 text has this byte. */
const PADDING = 0xff;
/** As many messages as `/api/chat` takes. */
const MAX_MESSAGES = 10_000;
const FOREIGN_CONTEXT =
  'is not the context of a reply from this grid; send the conversation to /api/chat, or start it again without a context';

export function contextOf(messages: readonly ContextMessage[]): number[] {
  return messages.flatMap(({ role, content }) => {
    const bytes = Buffer.alloc(Math.ceil(Buffer.byteLength(content) / BYTES_PER_NUMBER) * BYTES_PER_NUMBER, PADDING);
    bytes.write(content);
    const text = Array.from(
      { length: bytes.length / BYTES_PER_NUMBER },
      (_, at) => FIRST_TEXT + bytes.readUIntBE(at * BYTES_PER_NUMBER, BYTES_PER_NUMBER),
    );
    return [...text, FIRST_ROLE + ROLES.findIndex((known) => known === role)];
  });
}

/** @throws BadChatRequest */
export function messagesOfContext(context: unknown): ContextMessage[] {
  if (!context || JSON.stringify(context) === '{}') return [];
  if (!Array.isArray(context)) return refuse('context', FOREIGN_CONTEXT);
  const bytes = Buffer.alloc(context.length * BYTES_PER_NUMBER);
  const messages: ContextMessage[] = [];
  let length = 0;
  for (const number of context as number[]) {
    if (!Number.isInteger(number) || number < FIRST_TEXT) refuse('context', FOREIGN_CONTEXT);
    if (number < FIRST_ROLE) {
      length = bytes.writeUIntBE(number - FIRST_TEXT, length, BYTES_PER_NUMBER);
      continue;
    }
    if (messages.length === MAX_MESSAGES) refuse('context', `has more than ${MAX_MESSAGES} messages; send only its last numbers`);
    const content = new TextDecoder('utf-8', { ignoreBOM: true }).decode(bytes.subarray(0, length).filter((byte) => byte !== PADDING));
    messages.push({ role: ROLES[number - FIRST_ROLE] ?? refuse('context', FOREIGN_CONTEXT), content: content.slice(-MAX_TEXT_LENGTH) });
    length = 0;
  }
  return length === 0 ? messages : refuse('context', FOREIGN_CONTEXT);
}
