import type { ImageInput } from '#contract/inference/chat-image.ts';
import type { GenerationRequest } from '#contract/inference/generation.ts';
import { parseMessageRequest } from '#gateway/dialects/anthropic/request.ts';
import { parseResponsesRequest } from '#gateway/dialects/openai/responses/schema-responses.ts';
import { parseChatRequest } from '#gateway/dialects/openai/schema.ts';
import { png } from '#tests/support/png.ts';

/** The parts of a conversation in each API. */

const DATA = png([255, 0, 0]).toString('base64');
export const PICTURE = `data:image/png;base64,${DATA}`;

export interface Parsed {
  readonly request: GenerationRequest;
  readonly ignored: readonly string[];
}

export interface Api {
  readonly name: string;
  parse(messages: readonly object[], images?: ImageInput, tools?: readonly object[]): Parsed;
  call(id: string, name?: string): object;
  result(id: string, content: unknown): object;
  image(url: string): object;
  tool(name: string, description: string, schema: object): object;
  readonly pdf: object;
  readonly fields: Readonly<Record<'image' | 'pdf' | 'name' | 'callId' | 'resultId' | 'schema', string>>;
}

export const CHAT: Api = {
  name: 'Chat Completions',
  parse: (messages, images, tools) => parseChatRequest({ model: 'm', messages, tools }, () => 1, images),
  call: (id, name = 'f') => ({ role: 'assistant', tool_calls: [{ id, type: 'function', function: { name, arguments: '{}' } }] }),
  result: (id, content) => ({ role: 'tool', tool_call_id: id, content }),
  image: (url) => ({ type: 'image_url', image_url: { url } }),
  tool: (name, description, parameters) => ({ type: 'function', function: { name, description, parameters } }),
  pdf: { type: 'file', file: { filename: 'a.pdf', file_data: 'data:application/pdf;base64,JVBERg==' } },
  fields: {
    image: 'messages[].content[].type=image_url',
    pdf: 'messages[].content[].type=file',
    name: 'messages[].tool_calls[].function.name',
    callId: 'messages[].tool_calls[].id',
    resultId: 'messages[].tool_call_id',
    schema: 'tools[].function.parameters',
  },
};

export const RESPONSES: Api = {
  name: 'Responses',
  parse(input, images, tools) {
    const { chat, ignored } = parseResponsesRequest({ model: 'm', input, tools }, () => 1, undefined, images);
    return { request: chat.request, ignored };
  },
  call: (id, name = 'f') => ({ type: 'function_call', call_id: id, name, arguments: '{}' }),
  result: (id, output) => ({ type: 'function_call_output', call_id: id, output }),
  image: (url) => ({ type: 'input_image', image_url: url }),
  tool: (name, description, parameters) => ({ type: 'function', name, description, parameters }),
  pdf: { type: 'input_file', filename: 'a.pdf', file_data: 'data:application/pdf;base64,JVBERg==' },
  fields: {
    image: 'input[].content[].type=input_image',
    pdf: 'input[].content[].type=input_file',
    name: 'input[].name',
    callId: 'input[].call_id',
    resultId: 'input[].call_id',
    schema: 'tools[].parameters',
  },
};

export const MESSAGES: Api = {
  name: 'Messages',
  parse: (messages, images, tools) => parseMessageRequest({ model: 'm', max_tokens: 9, messages, tools }, () => 1, images),
  call: (id, name = 'f') => ({ role: 'assistant', content: [{ type: 'tool_use', id, name, input: {} }] }),
  result: (id, content) => ({ role: 'user', content: [{ type: 'tool_result', tool_use_id: id, content }] }),
  image: (url) => ({ type: 'image', source: url === PICTURE ? { type: 'base64', data: DATA } : { type: 'url', url } }),
  tool: (name, description, schema) => ({ name, description, input_schema: schema }),
  pdf: { type: 'document', source: { type: 'base64', media_type: 'application/pdf', data: 'JVBERg==' } },
  fields: {
    image: 'messages[].content[].type=image',
    pdf: 'messages[].content[].type=document',
    name: 'messages[].content[].name',
    callId: 'messages[].content[].id',
    resultId: 'messages[].content[].tool_use_id',
    schema: 'tools[].input_schema',
  },
};

export const user = (content: unknown): object => ({ role: 'user', content });
export const REPLY = { role: 'assistant', content: 'Yes.' };
