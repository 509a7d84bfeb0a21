import type { GenerationRequest, ToolUse } from '#contract/inference/generation.ts';

import type { ServerTemplate } from '../chat/template-traits.ts';
import { ServedError } from '../http-engine/http-client.ts';

/** What is assumed of a template that its server does not reveal. It may drop a later system message without an error. */
const USUAL: KnownTemplate = {
  isHidden: true,
  calls: undefined,
  showsTools: true,
  showsCalls: true,
  showsResults: true,
  showsSystem: true,
  showsLaterSystem: false,
};
const WITHOUT_TOOLS: KnownTemplate = { ...USUAL, showsTools: false, showsCalls: false, showsResults: false };

const TEXT = 'Counts the words of a text, and returns their number.';
const PARAMETERS = '{"type":"object","properties":{"text":{"type":"string"}},"required":["text"]}';
const TOOL_USE: ToolUse = { tools: [{ name: 'count', description: TEXT, parameters: PARAMETERS }], choice: 'auto', parallel: true };

export type KnownTemplate = ServerTemplate & { readonly isHidden?: true };
export type TemplateSource = (request: GenerationRequest, signal: AbortSignal) => Promise<KnownTemplate>;
type CountPrompt = (request: Pick<GenerationRequest, 'messages' | 'toolUse'>, signal: AbortSignal) => Promise<number>;

/**
 * A server accepts tools even if its template drops them. Before the first request that needs them, the lengths of three prompts show
 * whether it does.
 *
 * @param count sends a request for one token, and returns the server's count of its prompt. Undefined: the server refuses such tools itself
 */
export function hiddenTemplate(count: CountPrompt | undefined): TemplateSource {
  let observed: KnownTemplate | undefined;
  return async ({ messages = [], toolUse }, signal) => {
    const hasTools = toolUse !== undefined || messages.some(({ role }) => role === 'tool');
    if (observed !== undefined || count === undefined || !hasTools) return observed ?? USUAL;
    const lengthOf = (content: string, fields = {}): Promise<number> => count({ messages: [{ role: 'user', content }], ...fields }, signal);
    try {
      const plain = await lengthOf('Hi');
      const isDropped = plain > 0 && (await lengthOf('Hi', { toolUse: TOOL_USE })) === plain;
      // Some servers report a constant.
      observed = isDropped && (await lengthOf(`Hi. ${TEXT}`)) > plain ? WITHOUT_TOOLS : USUAL;
    } catch (error) {
      // After any other failure, the request itself gets the server's answer.
      if (signal.aborted || !(error instanceof ServedError) || error.code === 'BUSY' || (error.status ?? 0) > 501) throw error;
    }
    return observed ?? USUAL;
  };
}
