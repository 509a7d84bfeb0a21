import { createParser } from 'eventsource-parser';

import type { Transcript, TranscriptionProgress, TranscriptSegment, TranscriptWord } from '#contract/speech/transcript.ts';
import { GridError } from '#runtime/errors.ts';

import type { GridApi } from './grid-api.ts';

/** The client of a transcription, for the SDK, the CLI and the web UI. It runs in a browser too. */

export interface TranscribeOptions {
  /** A code of ISO 639-1, such as `de`. Default: it is detected. */
  readonly language?: string | undefined;
  /** Names and terms whose spelling the model should follow. */
  readonly prompt?: string | undefined;
  /** The text is English, whatever the recording's language. */
  readonly translate?: boolean | undefined;
  /** The transcript also has the time of each word. */
  readonly words?: boolean | undefined;
  /** Transcribes what remains of a recording that is cut off, or one of several audio tracks. Otherwise such a file is refused. */
  readonly partial?: boolean | undefined;
  /** From 0, the default, to 1. */
  readonly temperature?: number | undefined;
  /** Stops the work on the grid, and erases the recording there. */
  readonly signal?: AbortSignal | undefined;
  readonly onProgress?: ((progress: TranscriptionProgress) => void) | undefined;
  /** Called with the next segments, in the order of the recording. */
  readonly onSegments?: ((segments: readonly TranscriptSegment[]) => void) | undefined;
}

type StreamEvent =
  | { readonly type: 'transcript.text.delta'; readonly segments: TranscriptSegment[]; readonly words?: TranscriptWord[] }
  | ({ readonly type: 'transcript.progress' } & TranscriptionProgress)
  | ({ readonly type: 'transcript.text.done' } & Omit<Transcript, 'segments' | 'words'>)
  | { readonly type?: undefined; readonly error: { readonly message: string; readonly code: string | null } };

const ERROR_CODES = {
  bad_request: 'BAD_REQUEST',
  request_too_large: 'TOO_LARGE',
  rate_limit_exceeded: 'BUSY',
  insufficient_quota: 'BUSY',
} as const;

function formOf(model: string, file: Blob, { language, prompt, words, temperature, partial }: TranscribeOptions): FormData {
  const form = new FormData();
  const fields = { model, language, prompt, temperature, partial, response_format: 'verbose_json', stream: true, progress: true };
  for (const [name, value] of Object.entries(fields)) if (value !== undefined) form.append(name, String(value));
  if (words === true) form.append('timestamp_granularities[]', 'word');
  // The file is last, so that the grid can refuse a field before the upload.
  form.append('file', file, 'recording');
  return form;
}

/** @throws the signal's reason; what the transport throws for a refusal; GridError if the transcription fails or the stream ends early */
export async function streamTranscription(
  api: Pick<GridApi, 'openTranscription'>,
  model: string,
  file: Blob,
  options: TranscribeOptions,
): Promise<Transcript> {
  const { signal, onProgress, onSegments } = options;
  const segments: TranscriptSegment[] = [];
  const words: TranscriptWord[] = [];
  const events: string[] = [];
  const parser = createParser({ onEvent: ({ data }) => void events.push(data) });
  const decoder = new TextDecoder();
  const route = options.translate === true ? 'translations' : 'transcriptions';
  let reader: ReadableStreamDefaultReader<Uint8Array> | undefined;
  try {
    reader = (await api.openTranscription(route, formOf(model, file, options), signal)).body?.getReader();
    for (;;) {
      const chunk = await reader?.read().catch(() => undefined);
      if (chunk?.value === undefined)
        throw new GridError('UNREACHABLE', 'the connection ended before the transcript was complete', { fix: 'send the file again' });
      parser.feed(decoder.decode(chunk.value, { stream: true }));
      for (const data of events.splice(0)) {
        const event = JSON.parse(data) as StreamEvent;
        if (event.type === 'transcript.progress') {
          onProgress?.({ fraction: event.fraction, duration: event.duration, waiting: event.waiting });
        } else if (event.type === 'transcript.text.delta') {
          segments.push(...event.segments);
          words.push(...(event.words ?? []));
          onSegments?.(event.segments);
        } else if (event.type === 'transcript.text.done') {
          const { task, language, duration, text, warnings } = event;
          return { task, language, duration, text, segments, ...(options.words === true && { words }), ...(warnings && { warnings }) };
        } else if (event.type === undefined) {
          const [, code = 'MODEL_FAILED'] = Object.entries(ERROR_CODES).find(([known]) => known === event.error.code) ?? [];
          throw new GridError(code, event.error.message);
        }
      }
    }
  } catch (error) {
    signal?.throwIfAborted();
    throw error;
  } finally {
    await reader?.cancel().catch(() => undefined);
  }
}
