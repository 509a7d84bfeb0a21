import { parseExactJson } from '#contract/inference/exact-json.ts';
import type { ChatMessage, ToolCall, ToolSpec } from '#contract/inference/generation.ts';
import { toolInstructions } from '#contract/inference/tool-text.ts';
import { isRecord, parseJson } from '#contract/json-value.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';

import { HERMES } from './call-formats.ts';
import { argumentsOf, writeCalls } from './call-patterns.ts';
import type { Shield } from './control-names.ts';
import { joinedContent, resultMessage, resultText, withAlternatingRoles, withSystemText } from './template-fallbacks.ts';
import { assistantMessage, contentOf, type ServerTemplate, type TemplateTraits } from './template-traits.ts';

/** Converts a conversation to the variables of a chat template. What the template cannot render is written into the messages' text. */

export interface Conversation {
  readonly messages: readonly ChatMessage[];
  readonly tools: readonly ToolSpec[];
}

/** @param alternates make the roles alternate, for a template that raises an error otherwise */
export function templateVariables(conversation: Conversation, traits: TemplateTraits, shield: Shield, alternates: boolean): object {
  const { tools } = conversation;
  const messages = traits.calls === undefined ? withPlainResults(conversation.messages) : conversation.messages;
  const isListed = traits.calls !== undefined && traits.showsTools;
  const instructed = tools.length === 0 || isListed ? messages : withInstructions(messages, tools, traits);
  const given = withSystemRole(withOneCallPerMessage(instructed, traits), traits);
  const ordered = alternates ? withAlternatingRoles(given) : given;
  const names = new Map<string, string>();
  const separate = ordered.map((message): Record<string, unknown> => {
    for (const { id, name } of message.toolCalls ?? []) names.set(id, name);
    return templateMessage(message, names, traits, shield);
  });
  const converted = traits.shape.inlineResults ? withInlineResults(separate) : separate;
  const listed = (isListed ? tools : []).map(({ name, description = '', parameters }) =>
    shield.protect({ type: 'function', function: { name, description, parameters: parseExactJson(parameters) } }),
  );
  return {
    messages: !traits.showsResults || traits.calls === undefined ? joinedUsers(converted) : converted,
    ...(listed.length === 0 ? {} : { tools: listed }),
  };
}

/** The same repairs for a server, which applies the template itself and knows the syntax of its calls. */
export function serverMessages(conversation: Conversation, traits: ServerTemplate, alternates: boolean): ChatMessage[] {
  const { tools } = conversation;
  // A template that shows tools may have a syntax that only the server knows.
  const isGeneric = traits.calls === undefined && !(traits.showsTools && traits.showsResults);
  const hasResults = traits.showsResults && !isGeneric;
  const idOf = (id: string): string => (traits.shape?.shortIds === true ? shortId(id) : id);
  const messages = isGeneric ? withPlainResults(conversation.messages) : conversation.messages;
  const instructed = tools.length === 0 || traits.showsTools ? messages : withInstructions(messages, tools, traits);
  const given = withSystemRole(withOneCallPerMessage(instructed, traits), traits).map(({ toolCalls, ...message }): ChatMessage => {
    const { role, content, toolCallId } = message;
    if (role === 'tool') return hasResults ? { ...message, toolCallId: toolCallId && idOf(toolCallId) } : resultMessage(message);
    if (toolCalls === undefined) return message;
    if (traits.showsCalls) return { ...message, toolCalls: toolCalls.map((call) => ({ ...withObjectArguments(call), id: idOf(call.id) })) };
    return { ...message, content: withCalls(content, writeCalls(traits.calls ?? HERMES, toolCalls)) };
  });
  if (alternates) return withAlternatingRoles(given);
  return hasResults ? given : withJoinedUsers(given);
}

/** Mistral's templates refuse an id that is not nine letters or digits. */
function shortId(id: string): string {
  return /^[A-Za-z0-9]{9}$/.test(id) ? id : sha256Hex(new TextEncoder().encode(id)).slice(0, 9);
}

/** Servers refuse arguments that are not a JSON object, such as those of a call that the token limit has cut. */
function withObjectArguments(call: ToolCall): ToolCall {
  return isRecord(parseJson(call.arguments)) ? call : { ...call, arguments: JSON.stringify(argumentsOf(call.arguments)) };
}

const withCalls = (content: string, calls: string): string => (content === '' ? calls : `${content}\n${calls}`);

function templateMessage(
  message: ChatMessage,
  names: ReadonlyMap<string, string>,
  traits: TemplateTraits,
  shield: Shield,
): Record<string, unknown> {
  const { role, toolCalls = [], toolCallId = '' } = message;
  const { shape, calls: format } = traits;
  const content = shield.protect(message.content);
  const idOf = (id: string): string => (shape.shortIds ? shortId(id) : shield.protect(id));
  if (role === 'tool') {
    if (format === undefined || !traits.showsResults) return { role: 'user', content: contentOf(resultText(content), shape) };
    const name = names.get(toolCallId);
    return { role, content: contentOf(content, shape), ...(name === undefined ? {} : { name }), tool_call_id: idOf(toolCallId) };
  }
  if (role !== 'assistant') return { role, content: contentOf(content, shape) };
  const reasoning = shield.protect(message.thoughts);
  if (toolCalls.length > 0 && (format === undefined || !traits.showsCalls)) {
    const written = writeCalls(format ?? HERMES, shield.protect(toolCalls), parseExactJson);
    return { ...assistantMessage({ content: withCalls(content, written), reasoning }, shape) };
  }
  const calls = toolCalls.map(({ id, name, arguments: json }) => ({
    id: idOf(id),
    name,
    arguments: shield.protect(shape.textArguments ? json : argumentsOf(json, parseExactJson)),
  }));
  return { ...assistantMessage({ content, reasoning, calls }, shape) };
}

/**
 * Rewrites tool results as plain messages. A model that was not trained on tool results repeats their tags or its call, unless the message
 * asks it for an answer.
 */
function withPlainResults(messages: readonly ChatMessage[]): ChatMessage[] {
  return messages.map((message, index) => {
    if (message.role !== 'tool') return message;
    const precedesReply = (messages[index + 1]?.role ?? 'assistant') === 'assistant';
    const request = precedesReply ? '\n\nIf this is enough, tell me the answer in your own words.' : '';
    return { role: 'user', ...joinedContent({ content: 'The result is:\n' }, message, { content: request }) };
  });
}

function withInstructions(messages: readonly ChatMessage[], tools: readonly ToolSpec[], { calls }: ServerTemplate): ChatMessage[] {
  const instructions = toolInstructions(tools, calls && writeCalls(calls, [{ name: 'name', arguments: '{}' }]));
  return withSystemText(messages, instructions);
}

/** The templates of families without parallel calls drop or refuse a message's other calls, so each call is followed by its result. */
function withOneCallPerMessage(messages: readonly ChatMessage[], { calls: format }: ServerTemplate): readonly ChatMessage[] {
  if (format === undefined || format.separator !== undefined) return messages;
  const moved = new Set<ChatMessage>();
  return messages.flatMap((message, index) => {
    const { toolCalls = [] } = message;
    if (moved.has(message)) return [];
    if (toolCalls.length <= 1) return [message];
    const following = messages.slice(index + 1, index + 1 + toolCalls.length);
    return toolCalls.flatMap((call, at): ChatMessage[] => {
      const result = following.find((other) => other.toolCallId === call.id && !moved.has(other));
      if (result !== undefined) moved.add(result);
      return [
        { ...(at === 0 ? message : { role: 'assistant', content: '' }), toolCalls: [call] },
        ...(result === undefined ? [] : [result]),
      ];
    });
  });
}

/** A system message that the template would drop or refuse becomes the user's. */
function withSystemRole(messages: readonly ChatMessage[], { showsSystem, showsLaterSystem }: ServerTemplate): ChatMessage[] {
  const instructed = messages.map((message, index): ChatMessage =>
    message.role === 'system' && index > 0 && !showsLaterSystem ? { ...message, role: 'user' } : message,
  );
  const [first, second, ...rest] = instructed;
  if (showsSystem || first?.role !== 'system') return instructed;
  if (second?.role !== 'user') return [{ ...first, role: 'user' }, ...instructed.slice(1)];
  return [{ ...second, ...joinedContent({ content: `${first.content}\n` }, second) }, ...rest];
}

/** Moves tool results into the assistant's message that made the calls, together with the answer that follows them. */
function withInlineResults(messages: readonly Record<string, unknown>[]): Record<string, unknown>[] {
  const joined: Record<string, unknown>[] = [];
  for (const message of messages) {
    const { role, name, content } = message;
    const before = joined.at(-1) ?? {};
    const results = (before['tool_responses'] ?? []) as readonly object[];
    if (role === 'tool' && 'tool_calls' in before) before['tool_responses'] = [...results, { name, response: content }];
    else if (role === 'assistant' && results.length > 0 && before['content'] === '' && !('tool_calls' in message))
      before['content'] = content;
    else joined.push(message);
  }
  return joined;
}

const gapBefore = (text: string): string => (text.startsWith('<tool_response>') ? '\n' : '\n\n');

/** As `joinedUsers`, for the messages of a server. */
function withJoinedUsers(messages: readonly ChatMessage[]): ChatMessage[] {
  const joined: ChatMessage[] = [];
  for (const message of messages) {
    const before = joined.at(-1);
    if (before?.role !== 'user' || message.role !== 'user') joined.push(message);
    else joined[joined.length - 1] = { role: 'user', ...joinedContent(before, { content: gapBefore(message.content) }, message) };
  }
  return joined;
}

function joinedUsers(messages: readonly Record<string, unknown>[]): Record<string, unknown>[] {
  const joined: Record<string, unknown>[] = [];
  for (const message of messages) {
    const before = joined.at(-1);
    const first = before?.['content'];
    const second = message['content'];
    if (before?.['role'] !== 'user' || message['role'] !== 'user') joined.push(message);
    else if (typeof first !== 'string' || typeof second !== 'string') before['content'] = [first, second].flat();
    else before['content'] = first + gapBefore(second) + second;
  }
  return joined;
}
