import type { GenerationRequest } from './generation.ts';

/**
 * The names that are taken for control tokens if a server's vocabulary is unknown: any with a bar at an end, and the message marks of Gemma
 * and Mistral. `<s>` is not among them, because it is also a tag of HTML.
 */
const USUAL = /<[|｜][^<>\s]{1,60}>|<[^<>\s]{1,60}[|｜]>|<(?:start|end)_of_turn>|\[\/?(?:INST|SYSTEM_PROMPT|TOOL_CALLS|TOOL_RESULTS)\]/g;
const BRACKETED = /<[^<>\s"\\]{1,60}>|\[[^[\]\s"\\]{1,60}\]/g;

/** The names that some vocabulary may have as control tokens. */
export function possibleControlNames(text: string): string[] {
  return [...new Set([...(text.match(BRACKETED) ?? []), ...usualControlNames(text)])];
}

export function usualControlNames(text: string): string[] {
  return [...new Set(text.match(USUAL))];
}

/** All that a client has given to the chat template, as JSON. It is empty for a plain prompt, which may contain control tokens. */
export function quotedText({ messages, toolUse, templateArguments }: GenerationRequest): string {
  return messages === undefined ? '' : JSON.stringify([messages.map(({ images: _images, ...text }) => text), toolUse, templateArguments]);
}
