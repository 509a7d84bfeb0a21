import type { GenerationRequest } from '#contract/inference/generation.ts';

import type { ServerTemplate } from '../chat/template-traits.ts';
import { type HttpClient, ServedError } from '../http-engine/http-client.ts';
import type { UpstreamModel } from './upstream-chat.ts';
import { Usage } from './upstream-infill.ts';
import { routedTemplate } from './upstream-models.ts';
import type { UpstreamTraits } from './upstream-traits.ts';

/** What is assumed of a template that its server does not reveal. It may drop a later system message without an error. */
const USUAL: KnownTemplate = {
  isHidden: true,
  calls: undefined,
  reasoning: undefined,
  showsTools: true,
  showsCalls: true,
  showsResults: true,
  showsSystem: true,
  showsLaterSystem: false,
};
const WITHOUT_TOOLS: KnownTemplate = { ...USUAL, showsTools: false, showsCalls: false, showsResults: false };

const TEXT = 'Counts the words of a text, and returns their number.';
const PARAMETERS = { type: 'object', properties: { text: { type: 'string' } }, required: ['text'] };
const TOOLS = [{ type: 'function', function: { name: 'count', description: TEXT, parameters: PARAMETERS } }];

export type KnownTemplate = ServerTemplate & { readonly isHidden?: true };
export type TemplateSource = (request: GenerationRequest, signal: AbortSignal) => Promise<KnownTemplate>;

/**
 * A server accepts tools even if its template drops them; only Ollama refuses them. If the template is hidden, the lengths of three prompts
 * show whether it does, before the first request that needs tools. They are not streamed, because some servers count no tokens of a stream.
 *
 * @param onObserved not called if the lengths show nothing. The tools are then sent as usual, and the gateway reports them as unverified
 */
export function templateSource(
  { http, root, model }: UpstreamModel & { readonly root: HttpClient },
  { kind, template, isRouted }: UpstreamTraits,
  onObserved?: (template: KnownTemplate) => void,
): TemplateSource {
  let known: KnownTemplate | undefined = template ?? (kind === 'ollama' ? USUAL : undefined);
  return async ({ messages = [], toolUse }, signal) => {
    // After a failure, the request itself gets the router's answer.
    const routed =
      isRouted && known === undefined && messages.length > 0 && (await routedTemplate(root, model ?? '', signal).catch(() => {}));
    if (routed) {
      known = routed;
      onObserved?.(routed);
    }
    if (known !== undefined || (toolUse === undefined && messages.every(({ role }) => role !== 'tool'))) return known ?? USUAL;
    async function lengthOf(content: string, tools?: object[]): Promise<number> {
      const body = { model, messages: [{ role: 'user', content }], tools, max_tokens: 1 };
      return (await http.post('/chat/completions', body, Usage, signal)).usage?.prompt_tokens ?? 0;
    }
    try {
      const plain = await lengthOf('Hi');
      const withTools = plain > 0 ? await lengthOf('Hi', TOOLS) : 0;
      // Some servers report a constant.
      const isDropped = plain > 0 && withTools === plain && (await lengthOf(`Hi. ${TEXT}`)) > plain;
      known = isDropped ? WITHOUT_TOOLS : (known ?? USUAL);
      if (isDropped || withTools > plain) onObserved?.(known);
    } catch (error) {
      // After any other failure, the request itself gets the server's answer.
      if (signal.aborted || !(error instanceof ServedError) || error.code === 'BUSY' || (error.status ?? 0) > 501) throw error;
    }
    return known ?? USUAL;
  };
}
