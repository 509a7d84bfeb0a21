import { z } from 'zod';

import type { Dialect } from '#gateway/inference/dialect.ts';
import { ModelRefused } from '#gateway/inference/errors.ts';
import { readyWhole, type Whole } from '#gateway/inference/http-reply.ts';
import { ignoredHeader } from '#gateway/inference/ignored-header.ts';
import { admitAndParse, type EndpointCall, type InferenceContext, NamedBody, requireModel } from '#gateway/inference/intake.ts';
import { mayCallTools } from '#gateway/inference/request/chat-request.ts';
import { startTask } from '#gateway/inference/task.ts';
import type { Clock } from '#runtime/actor/host.ts';

import { ollamaError } from './errors.ts';
import { type Endpoint, ReplyWriter } from './reply-writer.ts';
import { checkHasNoInput, parseChatBody, parseChatRequest, parseGenerateBody, parseGenerateRequest } from './request.ts';

/** `POST /api/chat` and `POST /api/generate`. */

const ENDPOINTS = {
  chat: { parse: parseChatRequest, parseBody: parseChatBody, Empty: z.object({ messages: z.tuple([]).nullish() }) },
  generate: { parse: parseGenerateRequest, parseBody: parseGenerateBody, Empty: z.object({ prompt: z.literal('').nullish() }) },
};

const lineOf = (value: object | undefined): string => (value === undefined ? '' : `${JSON.stringify(value)}\n`);

/** @param body as the client sent it: the response repeats its name of the model, by which clients match the two */
export function ollamaDialect(endpoint: Endpoint, body: unknown, clock: Clock): Dialect {
  return {
    formatError: ollamaError,
    samplingField: 'options',
    parse({ body: resolved, requestId }, defaults) {
      const { request, model, stream, ignored, schemaNotes, dropsOldMessages, ...forReply } = ENDPOINTS[endpoint].parse(resolved, defaults);
      const kinds = { thoughts: request.thinking !== undefined, calls: mayCallTools(request) };
      const shown = defaults.isFallback === true ? model : NamedBody.parse(body).model;
      const writer = new ReplyWriter({ endpoint, model: shown, requestId, ...kinds, ...forReply }, clock);
      return {
        model,
        stream,
        ignored,
        schemaNotes,
        dropsOldMessages,
        // Rate limits estimate the tokens from the decoded request, because the body's `context` array is larger than its text.
        ...(forReply.history && { prompt: request }),
        id: requestId,
        requests: [request],
        n: 1,
        quorum: 1,
        tier: 'default',
        framing: 'json-lines',
        renderBody: () => ({
          started: () => writer.started(),
          text: (_index, text, logprobs) => writer.text(text, logprobs),
          finished: (_index, reason) => writer.finished(reason),
          body: (usage) => writer.last(usage),
        }),
        renderEvents: () => ({
          begin: () => '',
          started: () => writer.started(),
          text(text, logprobs) {
            writer.text(text, logprobs);
            return lineOf(writer.next());
          },
          finished(reason) {
            writer.finished(reason);
            return lineOf(writer.next());
          },
          end: (usage) => lineOf(writer.last(usage)),
          failed: (error) => lineOf(ollamaError(error, requestId).body),
        }),
      };
    },
  };
}

/** A request without a prompt loads the model. */
export function isLoadRequest(endpoint: Endpoint, body: unknown): boolean {
  return ENDPOINTS[endpoint].Empty.safeParse(body).success;
}

/** Responds when a replica is ready. A `keep_alive` of 0 is ignored, because it would unload the model for all users. */
export async function loadWhole(context: InferenceContext, endpoint: Endpoint, call: EndpointCall): Promise<Whole> {
  const { requestId } = call;
  const { model, keep_alive: keepAlive } = await admitAndParse(context, call, (body) => ENDPOINTS[endpoint].parseBody(body).data);
  checkHasNoInput(call.body, endpoint === 'chat' ? 'messages' : 'prompt');
  const writer = new ReplyWriter({ endpoint, model, requestId, thoughts: false, calls: false }, context.args.host.clock);
  if (/^0[0.a-zµ]*$/.test(String(keepAlive))) {
    await requireModel(context, call.by, model);
    return readyWhole(writer.loaded('unload'), ignoredHeader(['keep_alive']));
  }
  const render = () => ({ status: 200, body: writer.loaded('load') });
  return startTask(context, call, {
    model,
    tier: 'default',
    // The cheapest work that needs a replica.
    task: { kind: 'tokenize', text: '', controlTokens: false, addSpecial: false },
    values() {},
    render,
    // The replica of an upstream may have no tokenizer.
    formatError: (error) => (error instanceof ModelRefused ? render() : ollamaError(error, requestId)),
  });
}
