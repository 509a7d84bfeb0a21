import type { GenerationRequest } from '#contract/inference/generation.ts';

import { AnswerReader } from './answer-reader.ts';
import { mayCallTools } from './request/chat-request.ts';
import { schemaViolation } from './schema-violation.ts';

/** Whether a reply to this request has a schema to fit. Agents answer invalid arguments of a tool that is not strict, and the model corrects them. */
export function hasSchemas(request: GenerationRequest): boolean {
  return request.jsonSchema !== undefined || (mayCallTools(request) && request.toolUse?.tools.some(({ strict }) => strict) === true);
}

/**
 * Says how a finished reply violates the request's schema or that of a strict tool, or returns undefined. A grammar cannot enforce every
 * keyword, and a server may enforce none.
 */
export function replyViolation(request: GenerationRequest, text: string): string | undefined {
  const { jsonSchema, wholeSchema = jsonSchema, toolUse, thinking } = request;
  const reader = new AnswerReader({ thoughts: thinking !== undefined, calls: mayCallTools(request) });
  const calls: { readonly name: string; json: string }[] = [];
  let content = '';
  for (const part of [...reader.push(text), ...reader.end()]) {
    const last = calls.at(-1);
    if (part.type === 'call') calls.push({ name: part.name, json: '' });
    else if (part.type === 'content') content += part.text;
    else if (part.type === 'arguments' && last !== undefined) last.json += part.text;
  }
  function check(subject: string, json: string, schema: string | undefined): string | undefined {
    const violation = schema && schemaViolation(json, schema);
    return violation && `${subject} violates its schema (${violation})`;
  }
  if (calls.length === 0) return check("the model's reply", content, wholeSchema);
  const strictSchemaOf = (name: string): string | undefined => toolUse?.tools.find((tool) => tool.name === name && tool.strict)?.parameters;
  return calls
    .values()
    .map(({ name, json }) => check(`the call of the strict tool ${name}`, json, strictSchemaOf(name)))
    .find(Boolean);
}
