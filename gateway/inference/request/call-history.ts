import { MAX_TOOL_NAME, type ToolCall } from '#contract/inference/generation.ts';

import type { DraftMessage } from './attachments.ts';

/**
 * Repairs the tool calls of a conversation. Clients keep calls that a model got wrong or that the user interrupted, and they drop old
 * messages from the front. Chat templates and upstream servers need valid names, and each call's result directly after the message with the call.
 */

/** A dialect's names for the repaired fields, for `x-corpgrid-ignored`. */
export interface CallFields {
  readonly name: string;
  /** The id of a call whose result was missing or misplaced. */
  readonly callId: string;
  /** The id of a result that names no open call. */
  readonly resultId: string;
}

const NO_RESULT = '[This call has no result. It may not have run.]';

/** A call, and the result that was found for it. */
interface Pair {
  readonly call: ToolCall;
  readonly group: CallGroup;
  isAnswered: boolean;
}

interface CallGroup {
  readonly message: DraftMessage;
  readonly pairs: Pair[];
  /** In the order in which the client sent them. */
  readonly results: DraftMessage[];
  /** Results directly after the message whose ids name no open call. */
  readonly strays: DraftMessage[];
}

/** A conversation that needs no repair stays as it is. @param ignored receives the repaired fields */
export function withPairedCalls(messages: readonly DraftMessage[], fields: CallFields, ignored: string[]): readonly DraftMessage[] {
  if (messages.every(({ role, toolCalls }) => role !== 'tool' && toolCalls === undefined)) return messages;
  const repaired = new Set<keyof CallFields>();
  const paired = groupsOf(messages, repaired).flatMap((group) => messagesOf(group, repaired));
  for (const field of repaired) ignored.push(fields[field]);
  return paired;
}

function groupsOf(messages: readonly DraftMessage[], repaired: Set<keyof CallFields>): CallGroup[] {
  const groups: CallGroup[] = [];
  /** The calls without a result by id, the next one last. Some clients use the same ids in every message, or one id for all calls. */
  const open = new Map<string | undefined, Pair[]>();
  for (const message of messages) {
    const last = groups.at(-1);
    if (message.role !== 'tool' || last === undefined) {
      const group: CallGroup = { message, pairs: [], results: [], strays: [] };
      for (const call of message.toolCalls ?? []) group.pairs.push({ call, group, isAnswered: false });
      for (const [id, pairs] of Map.groupBy(group.pairs, ({ call }) => call.id)) open.set(id, pairs.reverse());
      groups.push(group);
      continue;
    }
    const pair = open.get(message.toolCallId)?.pop();
    if (pair === undefined) {
      last.strays.push(message);
      continue;
    }
    pair.isAnswered = true;
    pair.group.results.push(message);
    if (pair.group !== last) repaired.add('callId');
  }
  return groups;
}

function messagesOf({ message, pairs, results, strays }: CallGroup, repaired: Set<keyof CallFields>): DraftMessage[] {
  const unanswered = pairs.filter(({ isAnswered }) => !isAnswered);
  if (strays.length > 0 || message.role === 'tool') repaired.add('resultId');
  if (unanswered.length > strays.length) repaired.add('callId');
  // A result with a wrong id, or with none, belongs to the next call that has no result.
  const added = unanswered.map(({ call }, at): DraftMessage => ({
    role: 'tool',
    parts: strays[at]?.parts ?? [NO_RESULT],
    toolCallId: call.id,
  }));
  const toolCalls = pairs.map(({ call }) => {
    const name = validName(call.name);
    if (name !== call.name) repaired.add('name');
    return { ...call, name };
  });
  const first = message.role === 'tool' ? asUserText(message) : { ...message, ...(toolCalls.length > 0 && { toolCalls }) };
  return [first, ...results, ...added, ...strays.slice(unanswered.length).map(asUserText)];
}

function asUserText({ parts }: DraftMessage): DraftMessage {
  return { role: 'user', parts: ['[The result of an earlier tool call:]', ...parts] };
}

/** A parser that missed the end of a name leaves the model's next tag in it, as in `add<|channel|>commentary`. */
function validName(name: string): string {
  const [beforeTag = ''] = name.slice(0, MAX_TOOL_NAME).split('<');
  return beforeTag.trim().replaceAll(/[^\w.-]/g, '_') || 'unknown';
}
