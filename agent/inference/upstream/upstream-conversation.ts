import { isDeepStrictEqual } from 'node:util';

import type { GenerationRequest } from '#contract/inference/generation.ts';

import { withFlatSchema } from '../chat/template-fallbacks.ts';
import { serverMessages } from '../chat/template-messages.ts';
import type { ServerTemplate } from '../chat/template-traits.ts';
import { ServedError } from '../http-engine/http-client.ts';
import type { KnownTemplate } from './hidden-template.ts';
import { withDocumentsAsText } from './upstream-request.ts';

/** Repairs a conversation for a server's chat template, in the steps that `ModelChat.prompt` takes for the agent's own engines. */

/** The forms of a request, from the closest to the one that most templates take. */
function* formsOf(asked: GenerationRequest, template: KnownTemplate): Generator<GenerationRequest> {
  const request = withDocumentsAsText(asked);
  const { messages, toolUse, plainResults } = request;
  if (messages === undefined) return yield request;
  const tools = toolUse === undefined || toolUse.choice === 'none' ? [] : toolUse.tools;
  const formOf = (traits: ServerTemplate, alternates: boolean): GenerationRequest => ({
    ...request,
    messages: serverMessages({ messages, tools, plainResults }, traits, alternates),
  });
  yield formOf(template, false);
  const alternating = formOf(template, true);
  yield alternating;
  if (template.isHidden === true) yield formOf({ ...template, showsSystem: false }, true);
  // The server builds its grammar from the schemas that it gets, so a strict tool keeps its own.
  if (toolUse !== undefined)
    yield { ...alternating, toolUse: { ...toolUse, tools: toolUse.tools.map((tool) => (tool.strict ? tool : withFlatSchema(tool))) } };
}

/**
 * Sends the forms of a request until the server's template takes one.
 *
 * @param mayRepeat false once the client has had output
 * @throws the first refusal if it takes none, and any other error at once
 */
export async function inAcceptedForm<T>(
  request: GenerationRequest,
  template: KnownTemplate,
  send: (form: GenerationRequest) => Promise<T>,
  mayRepeat: () => boolean = () => true,
): Promise<T> {
  const refused: GenerationRequest[] = [];
  let refusal: unknown;
  // `transformers serve` reports the refusal of its template as an internal error, without a reason.
  const isUnexplained = (error: unknown): boolean =>
    error instanceof ServedError && error.status === 500 && error.code === 'UPSTREAM' && template.isHidden === true;
  let doubtful: GenerationRequest | undefined;
  const checkRefusal = (error: unknown): void => {
    const mayBeRefusal = (error instanceof ServedError && error.code === 'PROMPT') || isUnexplained(error);
    if (!mayBeRefusal || !mayRepeat()) throw error;
    refusal ??= error;
  };
  for (const form of formsOf(request, template)) {
    if (refused.some((other) => isDeepStrictEqual(other, form))) continue;
    // An overloaded server sends such an error too, but unlike a template not every time. So the form before gets a second try.
    for (const each of doubtful === undefined ? [form] : [doubtful, form]) {
      try {
        return await send(each);
      } catch (error) {
        checkRefusal(error);
        doubtful = isUnexplained(error) ? each : undefined;
      }
    }
    refused.push(form);
  }
  throw refusal;
}
