import type { FastifyReply, FastifyRequest } from 'fastify';

import { type ReplySink, type ReplyUsage, startReply } from '#gateway/inference/answers.ts';
import { EventStream } from '#gateway/inference/event-stream.ts';
import type { KeptStreams } from '#gateway/inference/kept-streams.ts';
import { patient } from '#gateway/inference/slow-reader.ts';

import { answerNames, type Call, enter, newSeed, nowInSeconds, type OpenAiContext, read, sendWhole } from '../endpoint.ts';
import { ONLY_CHOICE, type Shown } from '../shown-answers.ts';
import type { KeptResponses } from './kept-responses.ts';
import { ResponseWriter } from './response-objects.ts';
import { ConversationItems } from './conversation-items.ts';
import { parseResponsesRequest } from './schema-responses.ts';

/** `POST /v1/responses`. */
export async function serveResponses(
  context: OpenAiContext & { readonly streams: KeptStreams; readonly responses: KeptResponses },
  call: Call,
  { request, reply }: { request: FastifyRequest; reply: FastifyReply },
): Promise<FastifyReply> {
  const { keyId } = call.by;
  const { chat, added, ...form } = await read(context, call, (body) =>
    parseResponsesRequest(body, newSeed(context), context.responses.of(keyId)),
  );
  const { messages, toolUse, sampling } = chat.request;
  // What the request refers to is not in its body.
  const { found, admitted } = await enter(context, { ...call, body: { messages, toolUse } }, chat.model, sampling.maxTokens);
  const unique = call.requestId.replaceAll('-', '');
  const answers = answerNames(context, call, 1);
  const headers = { ...admitted.headers, ...answers.headers };
  const head = { id: `resp_${unique}`, created: nowInSeconds(context), model: chat.model, tier: chat.tier, ...form };
  const kinds = { thoughts: true, calls: chat.calls };
  const writer = new ResponseWriter(head, { kinds, unique });
  /** Answers the whole response. */
  const keep = (usage: ReplyUsage): object => {
    const response = writer.whole(usage);
    if (added === null) return response;
    const said = ConversationItems.safeParse(response.output);
    // Machines may make up anything, as a call whose name is too long to hand back.
    if (!said.success) return response;
    const turn = { previous: added.previous, items: [...added.items, ...said.data] };
    context.responses.keep({ id: head.id, keyId, turn, response });
    return response;
  };
  const options = {
    by: call.by,
    found,
    requestId: call.requestId,
    answers: answers.names,
    requests: [chat.request],
    n: 1,
    quorum: chat.quorum,
    tier: chat.tier,
    param: 'input',
  };

  if (!chat.stream) {
    let device: string | undefined;
    const answer = startReply(context.args, {
      ...options,
      sink: {
        started: (where) => void (device ??= where),
        text: (_index, text) => void writer.text(text),
        finished: (_index, reason) => void writer.finished(reason),
      },
    });
    return sendWhole(reply, {
      headers,
      cancel: () => answer.cancel(),
      over: answer.over.then((end) => {
        admitted.settle(end.usage.promptTokens + end.usage.completionTokens);
        const where = device === undefined ? {} : { device };
        return end.ok ? { status: 200, body: keep(end.usage), ...where } : { ...end.error, ...where };
      }),
    });
  }

  const kept = context.streams.asked(request, head.id, call.by.keyId);
  const stream = new EventStream({
    host: context.args.host,
    reply,
    headers: { ...headers, ...(kept === undefined ? {} : { 'x-corpgrid-stream': head.id }) },
    prologue: [writer.begin()],
    onLeft: () => (kept === undefined ? answer.cancel() : context.streams.detached(head.id)),
    kept,
    failure: ({ body }) => writer.failed(body.error),
  });
  const sink: ReplySink = {
    started: (device) => void (stream.device = device),
    text: (_index, text) => stream.write(writer.text(text), 0),
    finished: (_index, reason) => stream.write(writer.finished(reason), 0),
  };
  const { id: name, created, tier } = head;
  const shown: Shown | null =
    kept === undefined ? null : { kind: 'response', id: name, created, tier, keepMs: kept.keepMs, choice: ONLY_CHOICE, ...kinds, ...form };
  const answer = startReply(context.args, {
    ...options,
    sink: kept === undefined ? patient(stream, sink) : sink,
    shown: shown === null ? undefined : () => JSON.stringify(shown),
  });
  if (kept !== undefined) kept.giveUp = () => answer.cancel();
  void answer.over.then((end) => {
    admitted.settle(end.usage.promptTokens + end.usage.completionTokens);
    if (!end.ok) return stream.fail(end.error);
    keep(end.usage);
    return stream.end(writer.end(end.usage));
  });
  await stream.over;
  return reply;
}
