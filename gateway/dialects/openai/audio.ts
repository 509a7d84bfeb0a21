import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';

import type { Principal } from '#actors/tenant/tenant.protocol.ts';
import { MIB, type ObjectRef } from '#contract/primitives.ts';
import { languageName } from '#contract/speech/languages.ts';
import { cuesOf, formatTranscript, MAX_RECORDING_BYTES, textOf, type Transcript, VTT_HEADER } from '#contract/speech/transcript.ts';
import { whenClosed } from '#gateway/http/requests.ts';
import type { Serve } from '#gateway/http/router.ts';
import { requestCancelled } from '#gateway/inference/errors.ts';
import { EventStream } from '#gateway/inference/event-stream.ts';
import { ignoredHeader } from '#gateway/inference/ignored-header.ts';
import type { InferenceContext } from '#gateway/inference/intake.ts';
import { recordingTooLarge } from '#gateway/transcription/check-upload.ts';
import type { SpeechModel, Transcriber, Transcription } from '#gateway/transcription/transcriber.ts';
import { GridError } from '#runtime/errors.ts';

import { missingParameter } from '../../inference/request/bad-request.ts';
import { type AudioForm, MAX_FIELD_BYTES, parseAudioForm } from './audio-form.ts';
import { SSE_DONE, sseEvent } from './chunks.ts';
import { openAiError, refuse } from './errors.ts';
import { chunksOf, readText, streamMultipart } from './multipart.ts';

/** `/v1/audio/transcriptions` and `/v1/audio/translations` (docs/models/transcription.md). */

interface AudioRequest extends AudioForm {
  readonly found: SpeechModel;
  readonly recording: ObjectRef;
  readonly headers: Readonly<Record<string, string>>;
}

export function audioRoutes(app: FastifyInstance, serve: Serve, context: InferenceContext, transcriber: Transcriber): void {
  app.addHook('onListen', async () => transcriber.start());
  app.addHook('onClose', () => transcriber.close());
  for (const task of ['transcriptions', 'translations'] as const) {
    serve(`POST /v1/audio/${task}`, async ({ by, request, reply }) => {
      const disconnect = new AbortController();
      whenClosed(reply.raw, () => disconnect.abort(requestCancelled()));
      try {
        await transcribe(context, transcriber, by, reply, disconnect.signal);
      } finally {
        // Most clients read a refusal only after they have sent the whole file.
        request.raw.resume();
      }
      return reply;
    });
  }
}

async function transcribe(
  context: InferenceContext,
  transcriber: Transcriber,
  by: Principal,
  reply: FastifyReply,
  disconnect: AbortSignal,
) {
  const { request } = reply;
  const admitted = await context.admission.admit(by, null);
  if (Number(request.headers['content-length'] ?? 0) > MAX_RECORDING_BYTES + MIB) throw recordingTooLarge();
  await transcriber.serve(by, disconnect, async (transcription) => {
    const form = await readForm(transcriber, transcription, by, request);
    const audio = { ...form, headers: { ...admitted.headers, ...ignoredHeader(form.ignored) } };
    await (form.streams ? sendStream(context, transcription, audio, reply) : sendWhole(transcription, audio, reply));
  });
}

async function readForm(
  transcriber: Transcriber,
  transcription: Transcription,
  by: Principal,
  { raw, headers, routeOptions }: FastifyRequest,
): Promise<Omit<AudioRequest, 'headers'>> {
  const contentType = headers['content-type'] ?? '';
  if (!/^multipart\/form-data/i.test(contentType))
    throw new GridError('BAD_REQUEST', "Send the fields 'file' and 'model' as multipart/form-data.", { path: 'file' });
  const fields: [string, string][] = [];
  async function check(): Promise<AudioForm & { readonly found: SpeechModel | undefined }> {
    const form = parseAudioForm(fields, routeOptions.url?.endsWith('translations') === true);
    const found = form.model === undefined ? undefined : await transcriber.findModel(by, form.model);
    const { language } = form.settings;
    if (language !== null && found?.languages.includes(language) === false)
      refuse('language', `the model '${form.model}' does not know ${languageName(language)}`);
    return { ...form, found };
  }
  const chunks = chunksOf(raw);
  let recording: ObjectRef | undefined;
  try {
    for await (const { name, body } of streamMultipart(chunks, contentType)) {
      if (name !== 'file') {
        fields.push([name, (await readText(body, MAX_FIELD_BYTES)) ?? refuse(name, `it has more than ${MAX_FIELD_BYTES} bytes`)]);
        continue;
      }
      if (recording !== undefined) refuse('file', 'a request has one file');
      // An error in the fields that precede the file is reported before the upload.
      await check();
      recording = await transcription.upload(body);
    }
  } finally {
    await chunks.return(undefined);
  }
  const { found, ...form } = await check();
  if (found === undefined) throw missingParameter('model');
  if (recording === undefined) throw missingParameter('file');
  return { ...form, found, recording };
}

const usageOf = ({ duration }: Transcript): object => ({ type: 'duration', seconds: Math.ceil(duration) });

async function sendWhole(transcription: Transcription, request: AudioRequest, reply: FastifyReply): Promise<void> {
  const { recording, found, format, headers } = request;
  const { transcript } = await transcription.run(recording, found, request, { transcribed() {}, progressed() {} });
  const { text, warnings } = transcript;
  void reply.headers({ ...headers, 'cache-control': 'no-store', ...(warnings && { 'x-corpgrid-warning': warnings.join(' ') }) });
  if (format === 'json') void reply.send({ text, usage: usageOf(transcript), warnings });
  else if (format === 'verbose_json') void reply.send({ ...transcript, usage: usageOf(transcript) });
  else void reply.type('text/plain; charset=utf-8').send(formatTranscript(transcript, format));
}

/** The deltas add up to the text of the last event. With `srt` and `vtt` that is the subtitle file. */
async function sendStream({ args }: InferenceContext, transcription: Transcription, request: AudioRequest, reply: FastifyReply) {
  const { recording, found, settings, format, headers, showsProgress } = request;
  const errorReply = (error: unknown) => openAiError(error, reply.request.id);
  const errorEvent = (error: unknown): string => sseEvent(errorReply(error).body);
  const plain = { prologue: [], kept: undefined, onLeft() {}, keepAliveEvent: () => undefined };
  const stream = new EventStream({ framing: 'server-sent-events', host: args.host, reply, headers, errorReply, errorEvent, ...plain });
  let text = '';
  let shown = '';
  function sendDelta(delta: string, details?: object): void {
    text += delta;
    if (delta !== '') stream.write(sseEvent({ type: 'transcript.text.delta', delta, ...details }), 0);
  }
  const header = (): string => (format === 'vtt' && text === '' ? VTT_HEADER : '');
  try {
    const { transcript, inputTokens, outputTokens } = await transcription.run(recording, found, request, {
      transcribed({ segments, words }) {
        if (format === 'srt' || format === 'vtt') return sendDelta(header() + cuesOf(segments, format));
        const details = format === 'verbose_json' ? { segments, ...(settings.hasWords && { words }) } : {};
        sendDelta(text === '' ? textOf(segments).trimStart() : textOf(segments), details);
      },
      progressed(progress) {
        const next = sseEvent({ type: 'transcript.progress', ...progress });
        // The first event fixes the HTTP status, so it is sent only once the file is decoded or the request has to wait.
        if (showsProgress && next !== shown && (shown !== '' || (progress.duration ?? progress.waiting) !== null))
          stream.write((shown = next), 0);
      },
    });
    sendDelta(header());
    const { task, language, duration, warnings } = transcript;
    const usage = { type: 'tokens', input_tokens: inputTokens, output_tokens: outputTokens, total_tokens: inputTokens + outputTokens };
    const done = { type: 'transcript.text.done', text, usage, warnings, ...(format === 'verbose_json' && { task, language, duration }) };
    stream.end(sseEvent(done) + SSE_DONE);
  } catch (error) {
    // Until the stream has begun, the route's error handler responds, and adds the headers of a rate limit.
    if (!reply.raw.headersSent) throw error;
    if (errorReply(error).status === 500) args.services.log.error({ error, requestId: reply.request.id }, 'transcription failed');
    stream.fail(error);
  }
}
