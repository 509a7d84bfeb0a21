import type { ChatMessage, ToolSpec } from '#contract/inference/generation.ts';
import { isRecord } from '#contract/json-value.ts';

/** Simpler forms of valid tools and conversations, for a template that raises an error about the original. */

/** Keeps one type per parameter, and moves the whole schema to the description. The grammar still follows the original. */
export function withFlatSchema(tool: ToolSpec): ToolSpec {
  const schema: unknown = JSON.parse(tool.parameters);
  const { properties, required } = isRecord(schema) ? schema : {};
  const flat = Object.entries(isRecord(properties) ? properties : {}).map(([key, value]) => [
    key,
    { type: mainType(value), description: '' },
  ]);
  return {
    ...tool,
    description: `${tool.description ?? ''} JSON Schema of the parameters: ${tool.parameters}`.trimStart(),
    parameters: JSON.stringify({
      type: 'object',
      properties: Object.fromEntries(flat) as unknown,
      required: Array.isArray(required) ? required : [],
    }),
  };
}

function mainType(schema: unknown): string {
  if (!isRecord(schema)) return 'string';
  const branches = [schema, schema['anyOf'], schema['oneOf']].flat().filter(isRecord);
  const type = branches.flatMap((branch) => branch['type']).find((each) => typeof each === 'string' && each !== 'null');
  return typeof type === 'string' ? type : '$ref' in schema ? 'object' : 'string';
}

type Content = Pick<ChatMessage, 'content' | 'images'>;

/** Concatenates texts. Each image keeps its place in its text. */
export function joinedContent(...parts: readonly Content[]): Content {
  let content = '';
  const images = parts.flatMap((part) => {
    const start = content.length;
    content += part.content;
    return (part.images ?? []).map((image) => ({ ...image, at: start + image.at }));
  });
  return images.length === 0 ? { content } : { content, images };
}

const RESULT_OPEN = '<tool_response>\n';
const RESULT_CLOSE = '\n</tool_response>';

export const resultText = (content: string): string => RESULT_OPEN + content + RESULT_CLOSE;

/** A tool's result as a message of the user. */
export function resultMessage(result: Content): ChatMessage {
  return { role: 'user', ...joinedContent({ content: RESULT_OPEN }, result, { content: RESULT_CLOSE }) };
}

/**
 * Makes the roles alternate, as the templates of Mistral and Gemma require: the user begins, every result follows its call, and only the
 * assistant follows a result. A user's text after a result, which coding agents send all the time, is appended to that result.
 */
export function withAlternatingRoles(messages: readonly ChatMessage[]): ChatMessage[] {
  const merged: ChatMessage[] = [];
  let callIds = new Set<string | undefined>();
  for (const given of messages) {
    const isOrphan = given.role === 'tool' && !callIds.has(given.toolCallId);
    const message = isOrphan ? resultMessage(given) : given;
    const { role, content, toolCalls = [] } = message;
    if (role === 'assistant') callIds = new Set(toolCalls.map(({ id }) => id));
    const last = merged.at(-1);
    if (last !== undefined && canMerge(last, message)) {
      const gap = last.content === '' || content === '' ? '' : role === 'user' && content.startsWith('<tool_response>') ? '\n' : '\n\n';
      merged[merged.length - 1] = { ...last, ...(role === 'assistant' && message), ...joinedContent(last, { content: gap }, message) };
    } else merged.push(message);
  }
  const first = merged[0]?.role === 'system' ? 1 : 0;
  return merged[first]?.role === 'user' ? merged : merged.toSpliced(first, 0, { role: 'user', content: '' });
}

function canMerge(last: ChatMessage, { role }: ChatMessage): boolean {
  if (role === 'assistant') return last.role === 'assistant' && (last.toolCalls ?? []).length === 0;
  return role === 'user' && (last.role === 'user' || last.role === 'tool');
}

/** Appends a text to the system message, which it creates if there is none. */
export function withSystemText(messages: readonly ChatMessage[], text: string): ChatMessage[] {
  const [first, ...rest] = messages;
  if (first?.role !== 'system') return [{ role: 'system', content: text }, ...messages];
  return [{ ...first, content: `${first.content}\n\n${text}` }, ...rest];
}

/** Puts the documents into the system message, for a template that does not render the variable `documents`. */
export function withDocuments(messages: readonly ChatMessage[], documents: unknown): readonly ChatMessage[] {
  if (!Array.isArray(documents) || documents.length === 0) return messages;
  return withSystemText(messages, ['Use these documents for your answer:', ...documents.map((each) => JSON.stringify(each))].join('\n'));
}
