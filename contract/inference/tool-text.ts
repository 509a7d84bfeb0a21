import type { ToolCall, ToolSpec } from './generation.ts';

/**
 * The form in which agents report tool calls, whatever the model's own syntax. It is that of Hermes and Qwen 2.5:
 *
 *   <tool_call>
 *   {"name": "add", "arguments": {"a": 1, "b": 2}}
 *   </tool_call>
 *
 * Coordinators parse it. It is also the generic format, which a model is told to use if its template has no tools.
 */

export const CALL_OPEN = '<tool_call>\n';
export const CALL_NAME = '{"name": ';
export const CALL_ARGUMENTS = ', "arguments": ';
export const CALL_CLOSE = '}\n</tool_call>';

/** What an assistant's earlier calls looked like in its own text. */
export function callsAsText(calls: readonly Pick<ToolCall, 'name' | 'arguments'>[]): string {
  return calls
    .map(({ name, arguments: json }) => `${CALL_OPEN}${CALL_NAME}${JSON.stringify(name)}${CALL_ARGUMENTS}${json}${CALL_CLOSE}`)
    .join('\n');
}

/** What the system message says about the tools if the chat template does not list them. @param example a call in the model's own syntax */
export function toolInstructions(tools: readonly ToolSpec[], example?: string): string {
  const list = tools.map(({ name, description, parameters }) => {
    const about = description === undefined ? '' : `"description": ${JSON.stringify(description)}, `;
    return `{"type": "function", "function": {"name": ${JSON.stringify(name)}, ${about}"parameters": ${parameters}}}`;
  });
  return [
    'You may call functions to answer. Their signatures:',
    '<tools>',
    ...list,
    '</tools>',
    'To call one, answer with its name and its arguments in this form, and nothing after it:',
    example ?? `${CALL_OPEN}${CALL_NAME}"name"${CALL_ARGUMENTS}{}${CALL_CLOSE}`,
  ].join('\n');
}
