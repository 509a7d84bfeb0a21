import { isDeepStrictEqual } from 'node:util';

import type { GenerationRequest } from '#contract/inference/generation.ts';

import { withFlatSchema } from '../chat/template-fallbacks.ts';
import { serverMessages } from '../chat/template-messages.ts';
import type { ServerTemplate } from '../chat/template-traits.ts';
import { ServedError } from '../http-engine/http-client.ts';
import type { KnownTemplate } from './hidden-template.ts';
import { type RequestForm, withDocumentsAsText } from './upstream-request.ts';

/** Repairs a conversation for a server's chat template, in the steps that `ModelChat.prompt` takes for the agent's own engines. */

/** The built-in engine begins the answer at an empty last message of the assistant, without reasoning. Servers do not render one. */
function withoutEmptyPrefill(request: GenerationRequest, { reasoning }: KnownTemplate): GenerationRequest {
  const { messages = [], thinking } = request;
  const [before, last] = messages.slice(-2);
  if (last?.role !== 'assistant' || before?.role === 'assistant' || last.content !== '' || last.toolCalls || last.thoughts) return request;
  return { ...request, messages: messages.slice(0, -1), ...(reasoning && thinking && { thinking: 'none' }) };
}

/** The forms of a request, from the closest to the one that most templates take. */
function* formsOf(asked: GenerationRequest, template: KnownTemplate): Generator<RequestForm> {
  const request = withoutEmptyPrefill(withDocumentsAsText(asked), template);
  const { messages, toolUse } = request;
  if (messages === undefined) return yield request;
  const tools = toolUse === undefined || toolUse.choice === 'none' ? [] : toolUse.tools;
  const formOf = (traits: ServerTemplate, alternates: boolean): GenerationRequest => ({
    ...request,
    messages: serverMessages({ messages, tools }, traits, alternates),
  });
  const closest = formOf(template, false);
  const alternating = formOf(template, true);
  // Only llama-server reveals its template. The request's grammar knows neither reasoning nor a model's own syntax of calls.
  const isGeneric = tools.length === 0 || (!template.showsTools && template.calls === undefined);
  if (request.grammar !== undefined && template.isHidden !== true && template.reasoning === undefined && isGeneric)
    for (const form of [closest, alternating]) yield { ...form, sendsGrammar: true };
  yield closest;
  yield alternating;
  if (template.isHidden === true) {
    yield formOf({ ...template, shape: { shortIds: true } }, true);
    yield formOf({ ...template, showsSystem: false }, true);
  }
  // The server builds its grammar from the schemas that it gets, so a strict tool keeps its own.
  if (toolUse !== undefined)
    yield { ...alternating, toolUse: { ...toolUse, tools: toolUse.tools.map((tool) => (tool.strict ? tool : withFlatSchema(tool))) } };
}

/** The gateway attributes `GRAMMAR` to `response_format`, which a request with tools need not have. */
function blamed(error: unknown, { jsonSchema, toolUse }: GenerationRequest): unknown {
  if (!(error instanceof ServedError) || error.code !== 'GRAMMAR' || jsonSchema !== undefined) return error;
  const subject = toolUse === undefined ? "read the model's reply" : "enforce the schemas of 'tools'";
  return new ServedError('PROMPT', `its server cannot ${subject}: ${error.message}`, { cause: error });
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
    const mayBeRefusal = (error instanceof ServedError && ['PROMPT', 'GRAMMAR'].includes(error.code)) || isUnexplained(error);
    if (!mayBeRefusal || !mayRepeat()) throw blamed(error, request);
    refusal ??= blamed(error, request);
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
