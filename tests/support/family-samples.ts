import type { ModelChat } from '#agent/inference/chat/model-chat.ts';
import { callPatterns, openingsOf, partsOf, withName } from '#agent/inference/chat/call-patterns.ts';
import type { ChatMessage, ToolSpec } from '#contract/inference/generation.ts';

/** A conversation with tools, and the reply that a model's own template shows for it. */

const described = (schema: object): object => ({ ...schema, description: 'A parameter.' });

export const SAMPLE_TOOLS: ToolSpec[] = [
  {
    name: 'write',
    description: 'Writes a file.',
    parameters: JSON.stringify({
      type: 'object',
      properties: {
        append: described({ type: 'boolean' }),
        line: described({ type: 'integer' }),
        options: described({ type: 'object', properties: { tags: described({ type: 'array', items: { type: 'string' } }) } }),
        path: described({ type: 'string' }),
        text: described({ type: 'string' }),
      },
      required: ['path', 'text'],
    }),
  },
  { name: 'write_log', description: 'Writes the log.', parameters: '{"type":"object","properties":{},"additionalProperties":false}' },
];

export const SAMPLE_CALLS = [
  {
    name: 'write',
    arguments: { append: true, line: 17, options: { tags: ['a', 'b'] }, path: '007', text: 'if (a < b) {\n  say("é 🙂");\n}' },
  },
  { name: 'write_log', arguments: {} },
];

export const SAMPLE_QUESTION: ChatMessage = { role: 'user', content: 'Write it down.' };

export interface SampleReply {
  readonly text: string;
  readonly reasoning: string;
  readonly calls: typeof SAMPLE_CALLS;
}

/** Cuts the calls out of the prompt that follows them, and puts reasoning before them where the model can have some. */
export function sampleReply(chat: ModelChat): SampleReply {
  const { calls: format, reasoning } = chat.traits;
  if (format === undefined) throw new Error('the template has no known call format');
  const calls = SAMPLE_CALLS.slice(0, format.separator === undefined ? 1 : 2);
  const toolCalls = calls.map(({ name, arguments: given }, index) => ({ id: `call0000${index}`, name, arguments: JSON.stringify(given) }));
  const results = toolCalls.map(({ id }): ChatMessage => ({ role: 'tool', content: 'THE RESULT', toolCallId: id }));
  const toolUse = { tools: SAMPLE_TOOLS, choice: 'auto', parallel: true } as const;
  const { texts } = chat.prompt({ messages: [SAMPLE_QUESTION, { role: 'assistant', content: '', toolCalls }, ...results], toolUse });
  const prompt = texts.map(({ text }) => text).join('');
  const turn = prompt.slice(prompt.indexOf(SAMPLE_QUESTION.content), prompt.indexOf('THE RESULT'));
  const start = Math.min(
    ...openingsOf(format)
      .map(({ trigger }) => turn.indexOf(withName(trigger, 'write')))
      .filter((at) => at >= 0),
  );
  const last = partsOf(callPatterns(format)[0] + (format.close ?? '')).at(-1) ?? '';
  const closing = last === '$arguments' ? '}' : last;
  const lastName = turn.indexOf(calls.length === 1 ? '🙂' : 'write_log', start);
  const written = turn.slice(start, turn.indexOf(closing, lastName) + closing.length);
  const whole = closing === '}' ? turn.slice(start, start + balancedLength(turn.slice(start), calls.length)) : written;
  const { place } = chat.prompt({ messages: [SAMPLE_QUESTION], toolUse });
  if (reasoning === undefined || place === 'closed') return { text: whole, reasoning: '', calls };
  const thought = `${place === 'open' ? '' : reasoning.open}\nI need a tool.\n${reasoning.close}${reasoning.resume ?? ''}`;
  return { text: thought + whole, reasoning: 'I need a tool.', calls };
}

/** The length up to the end of the last of `count` JSON objects. The braces in the sample's strings are balanced. */
function balancedLength(text: string, count: number): number {
  let [depth, left] = [0, count];
  for (const { 0: brace, index } of text.matchAll(/[{}]/g)) {
    depth += brace === '{' ? 1 : -1;
    if (depth === 0 && --left === 0) return index + 1;
  }
  return text.length;
}
