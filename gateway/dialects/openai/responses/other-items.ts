import { z } from 'zod';

import { noteFor } from '#contract/inference/chat-image.ts';
import { isRecord } from '#contract/json-value.ts';
import { piecesOf, textsIn } from '#gateway/inference/request/unknown-text.ts';
import { unknownFieldFilter } from '#gateway/inference/request/unknown-fields.ts';

import { Effort } from '#gateway/inference/request/thinking-fields.ts';
import type { ConversationItem } from './conversation-items.ts';
import { Tool } from './response-tools.ts';

/**
 * Reads the input items that are no part of OpenAI's public API, such as those of Codex. None is refused, because the client would send it
 * again with every later request.
 */

export interface OtherItem {
  readonly items?: readonly ConversationItem[];
  /** Tools that the model may call besides those of the request. */
  readonly tools?: readonly z.infer<typeof Tool>[];
  /** Replaces the request's reasoning effort. */
  readonly effort?: z.infer<typeof Effort>;
  /** False if the item is listed in `x-corpgrid-ignored`, because at most its text has an effect. */
  readonly isUnderstood: boolean;
}

type Sent = Readonly<Record<string, unknown>>;

/** OpenAI's encrypted texts are Fernet tokens. With any other provider, Codex puts plain text into the same field. */
const CIPHERTEXT = /^gAAAA[\w-]+=*$/;
const Update = z.object({ reasoning: z.object({ effort: Effort }) });
const withoutUnknown = unknownFieldFilter(Tool);

const isCiphertext = (part: unknown): boolean => isRecord(part) && CIPHERTEXT.test(String(part['encrypted_content']));

const messagesOf = (role: 'system' | 'developer' | 'user' | 'assistant', texts: readonly string[]): ConversationItem[] =>
  piecesOf(texts.join('\n')).map((content) => ({ role, content }));

function agentMessage({ author, content }: Sent): OtherItem {
  const parts = [content].flat();
  const texts = parts.flatMap((part) =>
    isCiphertext(part) ? noteFor('An encrypted text') : textsIn(isRecord(part) ? [part, part['encrypted_content']] : part),
  );
  const heading = `[A message from ${textsIn(author)[0] ?? 'another agent'}:]`;
  return { items: messagesOf('user', [heading, ...texts]), isUnderstood: !parts.some(isCiphertext) };
}

function listedTools({ tools: given }: Sent): OtherItem {
  const all = [given ?? []].flat();
  const tools = all.flatMap((tool) => Tool.safeParse(withoutUnknown(tool, () => {})).data ?? []);
  return { tools, isUnderstood: tools.length === all.length };
}

export function readOtherItem(sent: Sent): OtherItem {
  const { type, role, encrypted_content: summary } = sent;
  if (type === 'agent_message') return agentMessage(sent);
  if (type === 'additional_tools' || type === 'tool_search_output') return listedTools(sent);
  if ((type === 'context_compaction' || type === 'compaction_summary') && typeof summary === 'string')
    return { items: [{ type: 'compaction', encrypted_content: summary }], isUnderstood: !isCiphertext(sent) };
  const update = type === 'configuration_update' ? Update.safeParse(sent).data : undefined;
  if (update !== undefined) return { effort: update.reasoning.effort, isUnderstood: true };
  const texts = textsIn(sent);
  if (role === 'system' || role === 'developer' || role === 'user' || role === 'assistant')
    return { items: messagesOf(role, texts), isUnderstood: false };
  // Without a heading, the model would take a tool's output for an instruction of the user.
  const heading = `[Not from the user, but from a tool or the client (${textsIn(type)[0]}):]`;
  return { items: texts.length === 0 ? [] : messagesOf('user', [heading, ...texts]), isUnderstood: false };
}
