import { SLOW_ASK } from '#actors/ask-deadlines.ts';
import type { JobService } from '#actors/job/jobs.protocol.ts';
import type { FoundModel } from '#actors/model-pool/model-pool.protocol.ts';
import type { Principal } from '#actors/tenant/tenant.protocol.ts';
import type { DeviceSummary } from '#contract/api/live.ts';
import { privateJobId } from '#contract/jobs/private-job.ts';
import type { ObjectRef } from '#contract/primitives.ts';
import { languageName, languagesOf } from '#contract/speech/languages.ts';
import { jsonLine } from '#contract/speech/speech-shards.ts';
import { textOf, type Transcript, type TranscriptSegment, type TranscriptWord } from '#contract/speech/transcript.ts';
import { GridError } from '#runtime/errors.ts';

import type { Admitted } from '../inference/admission.ts';
import { modelNotFound } from '../inference/errors.ts';
import { type InferenceContext, requireModel } from '../inference/intake.ts';
import { checkedRecording } from './check-upload.ts';
import { Eraser } from './eraser.ts';
import { PrivateJobClient } from './private-job-client.ts';
import { SpeechFiles } from './speech-files.ts';
import { poolsFor, speechJobSpec, threadsFor } from './speech-job.ts';
import { type PieceListener, type RecordingRequest, transcribePieces } from './transcribe-pieces.ts';

/** Usage and token limits count audio as input tokens. */
const TOKENS_PER_SECOND = 10;
/** The limit applies per coordinator. Each transcription may hold gigabytes in the object store. */
const MAX_TRANSCRIPTIONS_PER_KEY = 64;
const DEVICES_FRESH_MS = 2_000;

export interface SpeechModel extends Pick<FoundModel, 'model' | 'settings'> {
  /** The codes of the languages that it knows. */
  readonly languages: readonly string[];
}

export interface TranscriptionResult {
  readonly transcript: Transcript;
  readonly inputTokens: number;
  readonly outputTokens: number;
}

/** One request. Nothing of it is kept once `Transcriber.serve` has ended. */
export interface Transcription {
  /** Streams the file to the object store. @throws GridError BAD_REQUEST, TOO_LARGE */
  upload(file: AsyncIterable<Uint8Array>): Promise<ObjectRef>;
  /** @throws the signal's reason; RateLimited; GridError BAD_REQUEST or TOO_LARGE for the file, FORBIDDEN, MODEL_FAILED */
  run(
    recording: ObjectRef,
    model: SpeechModel,
    asked: RecordingRequest,
    listener: Omit<PieceListener, 'decoded'>,
  ): Promise<TranscriptionResult>;
}

/** Runs each transcription as a private job, which no API key can see (decision 0064), within the limits of its key. */
export class Transcriber {
  readonly #context: InferenceContext;
  readonly #jobs: JobService;
  readonly #files: SpeechFiles;
  readonly #eraser: Eraser;
  /** The running requests, with their keys. */
  readonly #running = new Map<Promise<unknown>, string>();
  #devices: { readonly at: number; readonly list: readonly DeviceSummary[] } = { at: -Infinity, list: [] };

  /** @param jobs the unfiltered job service; the one in `context` hides private jobs */
  constructor(context: InferenceContext, jobs: JobService) {
    const { services, host } = context.args;
    this.#context = context;
    this.#jobs = jobs;
    this.#files = new SpeechFiles(services, () => host.clock.wall());
    this.#eraser = new Eraser(context.args);
  }

  start(): void {
    this.#eraser.start();
  }

  /** Call it when the connections are closed, which ends their requests. */
  async close(): Promise<void> {
    await Promise.allSettled(this.#running.keys());
    await this.#eraser.close();
  }

  /** @throws GridError NOT_FOUND; BAD_REQUEST for a model of another kind */
  async findModel(by: Principal, name: string): Promise<SpeechModel> {
    const found = await requireModel(this.#context, by, name);
    if (found.kind !== 'transcription') {
      const fix = 'Use a Whisper model, such as the one that `corpgrid models pull hf:openai/whisper-small` adds.';
      throw new GridError('BAD_REQUEST', `The model '${name}' does not transcribe audio.`, { path: 'model', fix });
    }
    const { stored } = await found.pool.report(undefined, SLOW_ASK);
    if (stored === null) throw modelNotFound(name);
    return { model: found.model, settings: found.settings, languages: languagesOf(stored.header.vocabularySize) };
  }

  /** Calls `use`, and then erases the audio and the text, however that has ended. @throws GridError BUSY; what `use` throws */
  async serve(by: Principal, signal: AbortSignal, use: (transcription: Transcription) => Promise<void>): Promise<void> {
    const { args } = this.#context;
    if ([...this.#running.values()].filter((key) => key === by.keyId).length >= MAX_TRANSCRIPTIONS_PER_KEY)
      throw new GridError('BUSY', `This key has ${MAX_TRANSCRIPTIONS_PER_KEY} running transcriptions, which is the limit.`);
    const job = new PrivateJobClient({ ...args, jobs: this.#jobs }, privateJobId(args.randomId()), by, signal);
    let isCut = false;
    const served = use({
      upload: (file) => job.store(checkedRecording(jsonLine({ job: job.id, type: 'split' }), file, () => (isCut = true))),
      run: (...rest) => this.#run(job, by, signal, isCut, ...rest),
      // oxlint-disable-next-line typescript/no-misused-promises -- `finally` waits for the promise
    }).finally(async () => {
      await job.cancel();
      if (job.stored.length > 0) this.#eraser.erase(job.stored);
      this.#running.delete(served);
    });
    this.#running.set(served, by.keyId);
    return served;
  }

  async #run(
    job: PrivateJobClient,
    by: Principal,
    signal: AbortSignal,
    isUploadCut: boolean,
    ...[recording, model, { settings: given, acceptsPart }, listener]: Parameters<Transcription['run']>
  ): Promise<TranscriptionResult> {
    const { args, admission } = this.#context;
    await this.#submit(job, by, model, recording.size);
    // A Whisper model with one language is English-only.
    const settings = model.languages.length === 1 ? { ...given, language: 'en' } : given;
    const segments: TranscriptSegment[] = [];
    const words: TranscriptWord[] = [];
    const tokensOf = (seconds: number): number => Math.ceil(seconds * TOKENS_PER_SECOND);
    let duration = 0;
    let doneSeconds = 0;
    let outputTokens = 0;
    let outcome = 'failed';
    let admitted: Admitted | undefined;
    try {
      const pieces: PieceListener = {
        ...listener,
        async decoded(seconds, wait) {
          duration = seconds;
          admitted = await admission.reserve(by, tokensOf(seconds), () =>
            wait('waiting, because the key has reached its limit of tokens a minute'),
          );
        },
        transcribed(part, seconds) {
          segments.push(...part.segments);
          words.push(...part.words);
          outputTokens += part.segments.reduce((sum, { tokens }) => sum + tokens.length, 0);
          doneSeconds = seconds;
          listener.transcribed(part, seconds);
        },
      };
      const { language, warnings } = await transcribePieces(
        job,
        recording,
        { settings, acceptsPart, isUploadCut },
        pieces,
        args.host.clock,
      );
      doneSeconds = duration;
      outcome = 'stop';
      const transcript: Transcript = {
        task: given.translates ? 'translate' : 'transcribe',
        language: languageName(given.translates ? 'en' : (language ?? 'en')),
        duration: Math.round(duration * 1_000) / 1_000,
        text: textOf(segments).trim(),
        segments,
        ...(given.hasWords && { words }),
        ...(warnings.length > 0 && { warnings }),
      };
      return { transcript, inputTokens: tokensOf(duration), outputTokens };
    } finally {
      const used = { promptTokens: tokensOf(doneSeconds), completionTokens: outputTokens };
      const caller = { id: args.randomId(), tenant: by.tenant, apiKey: by.keyId, model: model.model.name, device: null, outlives: false };
      admitted?.settle(used.promptTokens + outputTokens);
      if (admitted)
        args.usageLog.record({ ...caller, ...used, outcome: signal.aborted ? 'cancelled' : outcome, at: args.host.clock.wall() });
    }
  }

  async #submit(job: PrivateJobClient, by: Principal, { model: file, settings }: SpeechModel, recordingBytes: number): Promise<void> {
    const { services, host, deviceService } = this.#context.args;
    const rules = await services.store.poolRules();
    const limits = { ...settings, pools: poolsFor(rules, by.tenant, settings?.pools) };
    const [program, model] = await Promise.all([this.#files.program(), this.#files.model({ sha256: file.sha256, size: file.size })]);
    await services.store.grantObjects(by.tenant, [program, model], host.clock.wall());
    const now = host.clock.now();
    if (now - this.#devices.at > DEVICES_FRESH_MS) this.#devices = { at: now, list: await deviceService.list() };
    const threads = threadsFor(this.#devices.list, rules, by.tenant, limits);
    await job.submit(speechJobSpec({ by, program, model, limits, threads, recordingBytes }));
  }
}
