import type { FastifyReply, FastifyRequest } from 'fastify';

import { startReply, type Reply, type ReplySink } from '#gateway/inference/answers.ts';
import { EventStream } from '#gateway/inference/event-stream.ts';
import { type KeptStream, type KeptStreams, MOST_CHOICES } from '#gateway/inference/kept-streams.ts';
import { patient } from '#gateway/inference/slow-reader.ts';

import { type AnswerHead, SSE_DONE, usageOf } from './chunks.ts';
import { TextChoice, textCompletion, TextStream, textUsageEvent } from './completion-objects.ts';
import {
  answerNames,
  type Call,
  enter,
  type Entered,
  newSeed,
  nowInSeconds,
  type OpenAiContext,
  read,
  sendWhole,
  type Whole,
} from './endpoint.ts';
import { type CompletionRequest, parseCompletionRequest } from './schema-others.ts';
import { tierFor } from './service-tier.ts';
import type { Shown } from './shown-answers.ts';

/** `POST /v1/completions`. */

interface Begun {
  readonly completion: CompletionRequest;
  readonly head: AnswerHead;
  readonly entered: Entered;
  readonly choices: readonly TextChoice[];
  readonly start: (sink: ReplySink, shown?: (index: number) => string) => Reply;
}

async function begin(context: OpenAiContext, call: Call): Promise<Begun> {
  const completion = await read(context, call, (body) => parseCompletionRequest(body, newSeed(context)));
  const { requests, n, logprobs, echoes } = completion;
  const answerTokens = requests.reduce((sum, { sampling }) => sum + sampling.maxTokens * n, 0);
  const { found, admitted } = await enter(context, call, completion.model, answerTokens);
  const answers = answerNames(context, call, requests.length * n);
  const entered = { found, admitted: { ...admitted, headers: { ...admitted.headers, ...answers.headers } } };
  return {
    completion,
    entered,
    head: { id: `cmpl-${call.requestId}`, created: nowInSeconds(context), model: completion.model },
    choices: Array.from({ length: requests.length * n }, (_, i) => new TextChoice(i, { logprobs, echo: echoes[Math.floor(i / n)] ?? '' })),
    start: (sink, shown) =>
      startReply(context.args, {
        by: call.by,
        found: entered.found,
        requestId: call.requestId,
        answers: answers.names,
        requests,
        n,
        quorum: completion.quorum,
        tier: tierFor(call, completion.tier),
        param: 'prompt',
        sink,
        shown,
      }),
  };
}

/** A whole answer. @throws what `openAiError` can show */
export async function completionWhole(context: OpenAiContext, call: Call): Promise<Whole> {
  return wholeOf(await begin(context, call));
}

function wholeOf({ head, entered, choices, start }: Begun): Whole {
  let device: string | undefined;
  const reply = start({
    started: (where) => void (device ??= where),
    text: (index, text, logprobs) => choices[index]?.text(text, logprobs),
    finished: (index, reason) => choices[index]?.finished(reason),
  });
  return {
    headers: entered.admitted.headers,
    cancel: () => reply.cancel(),
    over: reply.over.then((end) => {
      entered.admitted.settle(end.usage.promptTokens + end.usage.completionTokens);
      const where = device === undefined ? {} : { device };
      if (!end.ok) return { ...end.error, ...where };
      return { status: 200, body: textCompletion(head, choices, usageOf(end.usage)), ...where };
    }),
  };
}

export async function serveCompletion(
  context: OpenAiContext & { readonly streams: KeptStreams },
  call: Call,
  { request, reply }: { request: FastifyRequest; reply: FastifyReply },
): Promise<FastifyReply> {
  const begun = await begin(context, call);
  if (!begun.completion.stream) return sendWhole(reply, wholeOf(begun));
  const { completion, head, entered, start } = begun;
  const { includeUsage: withUsage, logprobs, echoes, n } = completion;
  const echoOf = (index: number): string => echoes[Math.floor(index / n)] ?? '';
  const choices = begun.choices.map((_, index) => new TextStream(head, index, { logprobs, echo: echoOf(index), withUsage }));
  const kept = context.streams.asked(request, head.id, call.by.keyId, choices.length);
  const stream = new EventStream({
    host: context.args.host,
    reply,
    headers: { ...entered.admitted.headers, ...(kept === undefined ? {} : { 'x-corpgrid-stream': head.id }) },
    prologue: choices.map((choice) => choice.begin()),
    onLeft: () => (kept === undefined ? answer.cancel() : context.streams.detached(head.id)),
    kept,
  });
  const sink: ReplySink = {
    started: (device) => void (stream.device = device),
    text: (index, text, likelihoods) => stream.write(choices[index]?.text(text, likelihoods) ?? '', index),
    finished: (index, reason) => stream.write(choices[index]?.finished(reason) ?? '', index),
  };
  const { id, created } = head;
  const tier = tierFor(call, completion.tier);
  const shown = ({ keepMs }: KeptStream, index: number): Shown => {
    return { kind: 'text', id, created, tier, keepMs, choice: { index, of: choices.length, n }, withUsage, logprobs, echo: echoOf(index) };
  };
  const show =
    kept === undefined || choices.length > MOST_CHOICES ? undefined : (index: number): string => JSON.stringify(shown(kept, index));
  const answer = start(kept === undefined ? patient(stream, sink) : sink, show);
  if (kept !== undefined) kept.giveUp = () => answer.cancel();
  void answer.over.then((end) => {
    entered.admitted.settle(end.usage.promptTokens + end.usage.completionTokens);
    if (!end.ok) return stream.fail(end.error);
    return stream.end((withUsage ? textUsageEvent(head, usageOf(end.usage)) : '') + SSE_DONE);
  });
  await stream.over;
  return reply;
}
