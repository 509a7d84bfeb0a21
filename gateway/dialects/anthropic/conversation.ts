import type { ChatMessage, ToolCall } from '#contract/inference/generation.ts';
import { decodeReasoning } from '#gateway/inference/encoded-reasoning.ts';
import { type DraftMessage, type Part, type Reading, withAttachments } from '#gateway/inference/request/attachments.ts';
import { refuse, unsupportedParameter } from '#gateway/inference/request/bad-request.ts';
import { type CallFields, withPairedCalls } from '#gateway/inference/request/call-history.ts';
import { textsIn } from '#gateway/inference/request/unknown-text.ts';

import type { AssistantBlock, ContentBlock, PromptBody, TextBlock, UserBlock } from './schema.ts';

/** Translates `system` and `messages` into the contract's chat messages. */

/** Claude Code begins its system prompt with this line, which changes with every request and would defeat the prompt cache. */
const BILLING_LINE = /^x-anthropic-billing-header:(?: *\w+=[^;\n]*;)*\s*/;
/** The client also adds a line with its token budget for every request, to the system prompt or as a system message. */
const BUDGET_LINE = /\n{0,2}^<total_tokens>\w+ tokens left<\/total_tokens>$/gm;

const BLOCK = 'messages[].content[]';
const CALL_FIELDS: CallFields = { name: `${BLOCK}.name`, callId: `${BLOCK}.id`, resultId: `${BLOCK}.tool_use_id` };

/** Consecutive messages of one role form one group. */
type MessageGroup =
  | { readonly role: 'system'; readonly texts: string[] }
  | { readonly role: 'user'; readonly results: DraftMessage[]; readonly parts: Part[] }
  | { readonly role: 'assistant'; readonly texts: string[]; readonly thoughts: string[]; readonly calls: ToolCall[] };

/**
 * A last message of the assistant stays last; the engine continues it.
 *
 * @throws GridError BAD_REQUEST that names the field
 */
export function conversationOf({ system, messages }: Pick<PromptBody, 'system' | 'messages'>, reading: Reading): ChatMessage[] {
  const { ignored } = reading;
  const groups: MessageGroup[] = [{ role: 'system', texts: systemTexts(blocksOf(system ?? []), ignored) }];
  for (const [index, { role, content }] of messages.entries()) {
    const path = `messages[${index}].content`;
    const last = groups.at(-1);
    const group = last?.role === role ? last : emptyGroup(role);
    if (group !== last) groups.push(group);
    // The schema has matched the blocks to the role.
    for (const [at, block] of blocksOf<Exclude<typeof content, string>[number]>(content).entries()) {
      if (group.role === 'system' && 'ignoredType' in block) ignored.push(`messages[].content[].type=${block.ignoredType}`);
      else if (group.role === 'system') group.texts.push(withoutBudget((block as TextBlock).text, ignored));
      else if (group.role === 'user') addUserBlock(group, block as UserBlock, `${path}[${at}]`);
      else addAssistantBlock(group, block as AssistantBlock, ignored);
    }
  }
  refuseCitations(messages);
  const drafts = groups.flatMap(messagesOf);
  const all = withAttachments(withPairedCalls(drafts, CALL_FIELDS, ignored), reading, drafts);
  const last = all.at(-1);
  // An empty prefill is dropped.
  if (last?.role === 'assistant' && last.content === '') all.pop();
  if (all.every(({ role }) => role === 'system')) refuse('messages', 'expected a message of the user');
  return all;
}

/** @throws BadChatRequest if a block since the model's last reply asks for citations */
function refuseCitations(messages: PromptBody['messages']): void {
  function check(blocks: string | readonly UserBlock[], path: string): void {
    for (const [at, block] of blocksOf(blocks).entries()) {
      if ('citations' in block && block.citations?.enabled === true)
        throw unsupportedParameter(`${path}[${at}].citations`, 'Ask the model to quote its sources.');
      if ('tool_use_id' in block) check(block.content ?? [], `${path}[${at}].content`);
    }
  }
  const lastUser = messages.findLastIndex(({ role }) => role === 'user');
  for (const [at, { role, content }] of [...messages.entries()].slice(0, lastUser + 1).reverse()) {
    if (role === 'assistant') return;
    if (role === 'user') check(content, `messages[${at}].content`);
  }
}

function blocksOf<Block>(content: string | readonly Block[]): readonly (Block | TextBlock)[] {
  return typeof content === 'string' ? [{ type: 'text', text: content }] : content;
}

function systemTexts(blocks: readonly TextBlock[], ignored: string[]): string[] {
  return blocks.map((block) => {
    const text = withoutBudget(block.text, ignored);
    if (!BILLING_LINE.test(text)) return text;
    ignored.push('system[].x-anthropic-billing-header');
    return text.replace(BILLING_LINE, '');
  });
}

function withoutBudget(text: string, ignored: string[]): string {
  const rest = text.replace(BUDGET_LINE, '');
  const field = 'system[].total_tokens';
  if (rest !== text && !ignored.includes(field)) ignored.push(field);
  return rest;
}

function emptyGroup(role: MessageGroup['role']): MessageGroup {
  if (role === 'system') return { role, texts: [] };
  return role === 'user' ? { role, results: [], parts: [] } : { role, texts: [], thoughts: [], calls: [] };
}

function messagesOf(group: MessageGroup): DraftMessage[] {
  if (group.role === 'system') {
    const content = group.texts.filter((text) => text !== '').join('\n\n');
    return content === '' ? [] : [{ role: 'system', parts: [content] }];
  }
  if (group.role === 'user') {
    // Templates expect the results directly after the calls.
    const { results, parts } = group;
    return results.length > 0 && parts.length === 0 ? results : [...results, { role: 'user', parts }];
  }
  const thoughts = group.thoughts.filter((text) => text !== '').join('\n\n');
  const { texts, calls } = group;
  return [
    { role: 'assistant', parts: [texts.join('')], ...(thoughts !== '' && { thoughts }), ...(calls.length > 0 && { toolCalls: calls }) },
  ];
}

function addUserBlock(group: Extract<MessageGroup, { role: 'user' }>, block: UserBlock, path: string): void {
  if ('ignoredType' in block || block.type !== 'tool_result') return void group.parts.push(...partsOf(block, path));
  const parts = blocksOf(block.content ?? []).flatMap((inner, at) => partsOf(inner, `${path}.content[${at}]`));
  // Chat templates have no field for a failed call.
  const marked = block.is_error === true ? ['Error:', ...parts] : parts;
  group.results.push({ role: 'tool', toolCallId: block.tool_use_id, parts: marked });
}

function addAssistantBlock(group: Extract<MessageGroup, { role: 'assistant' }>, block: AssistantBlock, ignored: string[]): void {
  if ('ignoredType' in block) {
    ignored.push(`messages[].content[].type=${block.ignoredType}`);
    for (const text of textsIn(block.sent)) group.texts.push(`\n${text}\n`);
  } else if (block.type === 'text') group.texts.push(block.text);
  else if (block.type === 'thinking') group.thoughts.push(block.thinking || (decodeReasoning(block.signature ?? '') ?? ''));
  else group.calls.push({ id: block.id, name: block.name, arguments: JSON.stringify(block.input ?? {}) });
}

function partsOf(block: ContentBlock, path: string): Part[] {
  if ('ignoredType' in block) {
    const texts = textsIn(block.sent);
    return [...texts, { what: 'An attachment', field: `${BLOCK}.type=${block.ignoredType}`, ...(texts.length === 0 && { path }) }];
  }
  switch (block.type) {
    case 'text':
      return [block.text];
    case 'image': {
      const { source } = block;
      const at = `${path}.source`;
      const image = { what: 'An image', field: `${BLOCK}.type=image`, path };
      if (source.type === 'file') return [image];
      return [
        { ...image, read: (images) => (source.type === 'url' ? images.fromUrl(source.url, at) : images.fromBase64(source.data, at)) },
      ];
    }
    case 'document': {
      const { title, context, source } = block;
      const heading = [title ?? [], context ?? []].flat();
      if (source.type === 'text') return [...heading, source.data];
      if (source.type !== 'content') return [...heading, { what: 'A document', field: `${BLOCK}.type=document`, path }];
      return [...heading, ...blocksOf(source.content).flatMap((part, at) => partsOf(part, `${path}.source.content[${at}]`))];
    }
    case 'search_result':
      return [`${block.title} (${block.source})`, ...block.content.map(({ text }) => text)];
    case 'tool_reference':
      return [`The tool ${block.tool_name} is available.`];
  }
}
