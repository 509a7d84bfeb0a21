import type { FastifyReply } from 'fastify';

import type { FoundModel } from '#actors/model-pool/model-pool.protocol.ts';
import { hasImages, imagesOf } from '#contract/inference/chat-image.ts';
import { UPSTREAM_SIZE } from '#contract/inference/models.ts';
import { GridError } from '#runtime/errors.ts';
import { FALLBACK_HEADER } from '#contract/inference/model-settings.ts';

import { withChatSettings } from './chat-settings.ts';
import type { Completion, Dialect, WholeCompletion } from './dialect.ts';
import { EventStream } from './event-stream.ts';
import { fallbackFor } from './fallback.ts';
import { fitConversation, startShortenedReply } from './fit-conversation.ts';
import { sendWhole, type Whole } from './http-reply.ts';
import { ignoredHeader, SCHEMA_HEADER } from './ignored-header.ts';
import { withPlainImages } from './image-conversion/plain-images.ts';
import {
  admitAndParse,
  admitToModel,
  checkServerKind,
  type EndpointCall,
  findModel,
  type InferenceContext,
  NamedBody,
  nowInSeconds,
  receiptIds,
} from './intake.ts';
import { type KeptStreams, MAX_CHOICES } from './kept-streams.ts';
import type { RefusedTurns } from './refused-turns.ts';
import { type Reply, type ReplySink, startReply } from './reply.ts';
import { defaultsFor, givenFieldsOf, withDefaults, withPenaltyWindow } from './sampling-defaults.ts';
import { startScoredReply } from './scored-reply.ts';
import { serverDifferences } from './server-differences.ts';
import { coalescing } from './slow-reader.ts';

/** The path of a completion request in every dialect: admit, parse, generate, render, and settle the usage. */

export interface StreamingContext extends InferenceContext {
  readonly streams: KeptStreams;
  readonly refusedTurns: RefusedTurns;
}

interface Accepted<Parsed = Completion> {
  readonly completion: Parsed;
  /** The number of choices over all prompts. */
  readonly choices: number;
  /** Headers may be added until the first text arrives. */
  readonly headers: Record<string, string>;
  readonly formatError: (error: unknown) => ReturnType<Dialect['formatError']>;
  /** Starts the generations. The key's token reservation is settled when they end. */
  readonly start: (sink: ReplySink, resumeState?: (index: number) => string) => Reply;
}

/**
 * Serves an HTTP request, streamed or not.
 *
 * @throws the errors that occur before generation starts; the route's error handler formats them
 */
export async function serveCompletion(
  context: StreamingContext,
  dialect: Dialect,
  call: EndpointCall,
  reply: FastifyReply,
): Promise<FastifyReply> {
  const accepted = await accept(context, dialect, call, context.refusedTurns);
  if (!accepted.completion.stream) return sendWhole(reply, startWhole(accepted));
  await startStream(context, accepted, call, reply).over;
  return reply;
}

/**
 * Starts a completion that is never streamed, such as a line of a batch.
 *
 * @throws as `serveCompletion`
 */
export async function completeWhole(context: InferenceContext, dialect: Dialect<WholeCompletion>, call: EndpointCall): Promise<Whole> {
  return startWhole(await accept(context, dialect, call));
}

/** Parses the request for the model that will answer it. */
async function parseForModel<Parsed extends WholeCompletion>(context: InferenceContext, dialect: Dialect<Parsed>, asked: EndpointCall) {
  const newSeed = (): number => Math.floor(context.args.host.random() * 0x1_0000_0000);
  const named = NamedBody.safeParse(asked.body).data;
  function parse(call: EndpointCall, found: FoundModel | null, isFallback = false) {
    const fields = dialect.samplingField === undefined ? named : named?.[dialect.samplingField];
    const sampling = defaultsFor(fields, found?.settings?.sampling ?? {});
    const givenFields =
      found?.model.size === UPSTREAM_SIZE && givenFieldsOf(fields, { ...sampling, thinking: found.settings?.effort ?? named?.['think'] });
    // The response names the model and not its alias, as a stream does that another coordinator resumes.
    const resolved = found === null || found.model.name === named?.model ? call : { ...call, body: { ...named, model: found.model.name } };
    const given = {
      created: nowInSeconds(context),
      newSeed,
      isFallback,
      sampling,
      modelHash: found?.model.sha256,
      kind: found?.kind,
      images: found?.images,
    };
    return { completion: dialect.parse(resolved, given), known: found, fields, defaults: sampling, givenFields, call, isFallback };
  }
  const own = parse(asked, named === undefined ? null : await findModel(context, asked.by, named.model));
  const fallback = own.known && (await fallbackFor(context, asked, own.known, own.completion));
  return fallback === null ? own : parse({ ...asked, by: fallback.by }, fallback.found, true);
}

/** Parses the request, and adapts its conversations to the model. */
async function prepare<Parsed extends WholeCompletion>(context: InferenceContext, dialect: Dialect<Parsed>, asked: EndpointCall) {
  const parsed = await parseForModel(context, dialect, asked);
  const { completion, known, call } = parsed;
  if (known !== null) checkServerKind(known, 'text');
  const withSettings = completion.requests.map((request) => withChatSettings(request, known));
  const fitting =
    completion.dropsOldMessages === true && known !== null
      ? await Promise.all(withSettings.map((request) => fitConversation(context, call, known, request)))
      : withSettings;
  const ignored = [...(completion.ignored ?? [])];
  const plain =
    known !== null && fitting.some(hasImages)
      ? await Promise.all(fitting.map((request) => withPlainImages(request, call.by.tenant, ignored)))
      : fitting;
  return { ...parsed, plain, ignored, images: fitting.flatMap(imagesOf) };
}

async function accept<Parsed extends WholeCompletion>(
  context: InferenceContext,
  dialect: Dialect<Parsed>,
  asked: EndpointCall,
  refusedTurns?: RefusedTurns,
): Promise<Accepted<Parsed>> {
  const { args } = context;
  const parse = (call: EndpointCall) => prepare(context, dialect, call);
  const prepared = await admitAndParse(context, asked, () => refusedTurns?.parse(asked, parse) ?? parse(asked));
  const { completion, known, fields, defaults, givenFields, call, isFallback, plain, ignored, images } = prepared;
  const requests = plain.map((request) => ({
    ...request,
    sampling: withPenaltyWindow(withDefaults(request.sampling, defaults), fields),
    ...(givenFields && { givenFields }),
  }));
  const { model, n, quorum, tier, scoring, prompt = call.body } = completion;
  const outputTokens = requests.reduce((sum, { sampling }) => sum + sampling.maxTokens * n, 0);
  if (images.length > 0 && quorum > 1)
    throw new GridError('BAD_REQUEST', 'no engine can recompute a completion with images', { path: 'quorum', fix: 'leave out the quorum' });
  const { found, admitted } = await admitToModel(context, { ...call, body: prompt, images }, known ?? model, outputTokens);
  const differences = serverDifferences(found, requests);
  ignored.unshift(...differences.ignored);
  const schemaNotes = [...differences.schemaNotes, ...(completion.schemaNotes ?? [])];
  const choices = requests.length * n;
  const receipts = receiptIds(context, call, choices);
  const headers = {
    ...admitted.headers,
    ...(scoring?.generates !== false && receipts.headers),
    ...ignoredHeader(ignored),
    ...ignoredHeader(schemaNotes, SCHEMA_HEADER),
    ...(isFallback && { [FALLBACK_HEADER]: model }),
  };
  return {
    completion,
    choices,
    headers,
    formatError: (error) => ({ ...dialect.formatError(error, call.requestId), cause: error }),
    start(sink, resumeState) {
      const options = { by: call.by, found, answers: receipts.names, requests, n, quorum, tier, lane: call.lane, sink, resumeState };
      const startPlain = completion.dropsOldMessages === true && givenFields ? startShortenedReply : startReply;
      const started = scoring === undefined ? startPlain(args, options) : startScoredReply(args, options, scoring);
      void started.over.then(({ usage }) => admitted.settle(usage.promptTokens + usage.completionTokens));
      return started;
    },
  };
}

/** Starts a completion whose response is one body, not a stream. */
function startWhole({ completion, headers, formatError, start }: Accepted<WholeCompletion>): Whole {
  const renderer = completion.renderBody();
  let device: string | undefined;
  const started = start({
    started(where) {
      device = where;
      renderer.started?.();
    },
    text: (index, text, logprobs) => renderer.text(index, text, logprobs),
    finished: (index, reason) => renderer.finished(index, reason),
  });
  return {
    headers,
    cancel: () => started.cancel(),
    over: started.over.then((end) => {
      const where = device === undefined ? {} : { device };
      return end.ok ? { status: 200, body: renderer.body(end.usage), signs: end.signs, ...where } : { ...formatError(end.error), ...where };
    }),
  };
}

function startStream({ args, streams }: StreamingContext, accepted: Accepted, call: EndpointCall, reply: FastifyReply): EventStream {
  const { completion, choices, headers, formatError, start } = accepted;
  const { id, resumeState, framing = 'server-sent-events' } = completion;
  const first = completion.renderEvents(0);
  const renderers = Array.from({ length: choices }, (_, index) => (index === 0 ? first : completion.renderEvents(index)));
  const resumable = resumeState && streams.asked(reply.request, id, call.by.keyId, choices);
  const stream = new EventStream({
    host: args.host,
    reply,
    framing,
    headers: resumable === undefined ? headers : Object.assign(headers, { 'x-corpgrid-stream': id }),
    prologue: renderers.map((renderer) => renderer.begin()),
    onLeft: () => (resumable === undefined ? started.cancel() : streams.detached(id)),
    kept: resumable,
    errorReply: formatError,
    errorEvent: (error) => first.failed(error),
    keepAliveEvent: () => first.keepAlive?.(),
  });
  const sink: ReplySink = {
    started(device) {
      stream.device = device;
      first.started?.();
    },
    prompt: (index, tokens) => renderers[index]?.prompt?.(tokens),
    text: (index, text, logprobs) => stream.write(renderers[index]?.text(text, logprobs) ?? '', index),
    finished: (index, reason) => stream.write(renderers[index]?.finished(reason) ?? '', index),
  };
  // The events of a resumable stream are not coalesced: another coordinator could not repeat what a slow reader received.
  const started =
    resumable === undefined || resumeState === undefined
      ? start(coalescing(stream, sink))
      : start(sink, choices > MAX_CHOICES ? undefined : (index) => resumeState(index, resumable.keepMs));
  if (resumable !== undefined) resumable.cancelGenerations = () => started.cancel();
  void started.over.then((end) => (end.ok ? stream.end(first.end(end.usage)) : stream.fail(end.error)));
  return stream;
}
