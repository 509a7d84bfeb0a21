import type { FastifyReply, FastifyRequest } from 'fastify';

import { startReply, type Reply, type ReplySink } from '#gateway/inference/answers.ts';
import { EventStream } from '#gateway/inference/event-stream.ts';
import type { KeptStream, KeptStreams } from '#gateway/inference/kept-streams.ts';
import { patient } from '#gateway/inference/slow-reader.ts';

import { type ChatHead, chatCompletion, type ChoiceReading, ChoiceStream, SSE_DONE, usageEvent, usageOf, WholeChoice } from './chunks.ts';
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
import { type ChatRequest, parseChatRequest } from './schema.ts';
import { tierFor } from './service-tier.ts';
import { readingOf, type Shown } from './shown-answers.ts';

/** `POST /v1/chat/completions`. */

interface Begun {
  readonly chat: ChatRequest;
  readonly head: ChatHead;
  readonly entered: Entered;
  /** One for each choice. */
  readonly readings: readonly ChoiceReading[];
  readonly start: (sink: ReplySink, shown?: (index: number) => string) => Reply;
}

async function begin(context: OpenAiContext, call: Call): Promise<Begun> {
  const chat = await read(context, call, (body) => parseChatRequest(body, newSeed(context)));
  const { found, admitted } = await enter(context, call, chat.model, chat.request.sampling.maxTokens * chat.n);
  const answers = answerNames(context, call, chat.n);
  const entered = { found, admitted: { ...admitted, headers: { ...admitted.headers, ...answers.headers } } };
  const id = `chatcmpl-${call.requestId}`;
  const tier = tierFor(call, chat.tier);
  const reading = readingOf(id, { ...chat, thoughts: true });
  return {
    chat,
    entered,
    head: { id, created: nowInSeconds(context), model: chat.model, tier },
    readings: answers.names.map((_, index) => reading(index)),
    start: (sink, shown) =>
      startReply(context.args, {
        by: call.by,
        found: entered.found,
        requestId: call.requestId,
        answers: answers.names,
        requests: [chat.request],
        n: chat.n,
        quorum: chat.quorum,
        tier,
        param: 'messages',
        sink,
        shown,
      }),
  };
}

/** A whole answer. @throws what `openAiError` can show */
export async function chatWhole(context: OpenAiContext, call: Call): Promise<Whole> {
  return wholeOf(await begin(context, call));
}

function wholeOf({ head, entered, readings, start }: Begun): Whole {
  const choices = readings.map((reading, index) => new WholeChoice(index, reading));
  let device: string | undefined;
  const reply = start({
    started: (where) => void (device ??= where),
    text: (index, text, logprobs) => choices[index]?.text(text, logprobs),
    finished: (index, reason) => choices[index]?.finished(reason),
  });
  const { admitted } = entered;
  return {
    headers: admitted.headers,
    cancel: () => reply.cancel(),
    over: reply.over.then((end) => {
      admitted.settle(end.usage.promptTokens + end.usage.completionTokens);
      const where = device === undefined ? {} : { device };
      if (!end.ok) return { ...end.error, ...where };
      return { status: 200, body: chatCompletion(head, choices, usageOf(end.usage)), ...where };
    }),
  };
}

export async function serveChat(
  context: OpenAiContext & { readonly streams: KeptStreams },
  call: Call,
  { request, reply }: { request: FastifyRequest; reply: FastifyReply },
): Promise<FastifyReply> {
  const begun = await begin(context, call);
  if (!begun.chat.stream) return sendWhole(reply, wholeOf(begun));
  const { chat, head, entered, readings, start } = begun;
  const { host } = context.args;
  const withUsage = chat.includeUsage;
  const choices = readings.map((reading, index) => new ChoiceStream(head, index, { reading, withUsage }));
  const kept = context.streams.asked(request, head.id, call.by.keyId, chat.n);
  const stream = new EventStream({
    host,
    reply,
    headers: { ...entered.admitted.headers, ...(kept === undefined ? {} : { 'x-corpgrid-stream': head.id }) },
    prologue: choices.map((choice) => choice.begin()),
    onLeft: () => (kept === undefined ? answer.cancel() : context.streams.detached(head.id)),
    kept,
  });
  const { id, created, tier } = head;
  const { calls, logprobs } = chat;
  const shown = ({ keepMs }: KeptStream, index: number): Shown => {
    const choice = { index, of: chat.n, n: chat.n };
    return { kind: 'chat', id, created, tier, keepMs, choice, withUsage, calls, logprobs, thoughts: true };
  };
  const sink: ReplySink = {
    started: (device) => void (stream.device = device),
    text: (index, text, logprobs) => stream.write(choices[index]?.text(text, logprobs) ?? '', index),
    finished: (index, reason) => stream.write(choices[index]?.finished(reason) ?? '', index),
  };
  // A later coordinator could not repeat the events that a slow reader gets.
  const answer = kept === undefined ? start(patient(stream, sink)) : start(sink, (index) => JSON.stringify(shown(kept, index)));
  if (kept !== undefined) kept.giveUp = () => answer.cancel();
  void answer.over.then((end) => {
    entered.admitted.settle(end.usage.promptTokens + end.usage.completionTokens);
    if (!end.ok) return stream.fail(end.error);
    return stream.end((withUsage ? usageEvent(head, usageOf(end.usage)) : '') + SSE_DONE);
  });
  await stream.over;
  return reply;
}
