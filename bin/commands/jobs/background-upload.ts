import { note, onOneLine } from '#bin/terminal/print.ts';
import { type Progress, withProgress } from '#bin/terminal/progress.ts';
import type { JobSummary } from '#contract/api/live.ts';
import { REPEAT_SUBMISSION } from '#contract/api/upload-status.ts';
import { GridError } from '#runtime/errors.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';
import type { PackedJob } from '#sdk/client/pack-job.ts';
import { sizeText } from '#sdk/client/pack/amounts.ts';
import { type SubmitListener, submitPacked, type Uploaded } from '#sdk/client/submit-job.ts';

type Line = Pick<Progress, 'update' | 'end'>;

/** A submission whose upload may continue while the command follows its jobs. It prints nothing meanwhile. */
export class BackgroundUpload {
  /** Resolves when the grid has everything. */
  readonly done: Promise<JobSummary[]>;
  isComplete = false;
  readonly #stopped = new AbortController();
  #onStarted: ((jobs: JobSummary[]) => void) | undefined;
  #line: Line | undefined;
  #parts: Uploaded['parts'] = [];

  constructor(client: GridClient, jobs: readonly PackedJob[], onAccepted?: SubmitListener['onAccepted']) {
    this.done = submitPacked(client, jobs, {
      signal: this.#stopped.signal,
      onBytes: (done, total) => this.#line?.update(`uploading ${sizeText(done)} of ${sizeText(total)}`),
      onUnreachable: () => this.#line?.update('the grid does not answer, trying again ...'),
      onWarning: (text) => note(`warning: ${text}`),
      onAccepted,
      onStarted: (submitted) => this.#onStarted?.(submitted),
      onUploaded: ({ parts }) => {
        this.#parts = parts;
        this.#showParts();
      },
    }).then((submitted) => {
      this.isComplete = true;
      return submitted;
    });
  }

  /** Call it right after the constructor. */
  untilSubmitted(line: Line): Promise<JobSummary[]> {
    const started = new Promise<JobSummary[]>((resolve) => (this.#onStarted = resolve));
    return this.#showing(line, Promise.race([started, this.done]));
  }

  /** Waits for the rest of the upload, given the latest state of the jobs. @throws the upload's error */
  async finish([job]: readonly JobSummary[], signal: AbortSignal): Promise<void> {
    signal.throwIfAborted();
    if (job?.state === 'cancelled' && !this.isComplete) return this.stop();
    // A job that the upload itself has failed gets the upload's error instead.
    if (job?.failure !== undefined && job.upload?.stopped !== true && !this.isComplete)
      note(`${onOneLine(job.failure.message)}\nthe job has failed; its upload continues for a retry, and Ctrl-C stops it`);
    signal.addEventListener('abort', () => this.#stopped.abort());
    await withProgress((line) => this.#showing(line, this.done)).finally(() => signal.throwIfAborted());
  }

  /** Ends an unfinished upload, and with it its job. */
  async stop(): Promise<void> {
    this.#stopped.abort();
    await this.done.catch(() => {});
  }

  #showing<T>(line: Line, work: Promise<T>): Promise<T> {
    this.#line = line;
    this.#showParts();
    return work.finally(() => (this.#line = undefined));
  }

  #showParts(): void {
    if (this.#line === undefined) return;
    this.#line.end();
    noteParts(this.#parts);
    this.#parts = [];
  }
}

/** Runs `follow`. If it ends before the upload does, the job cannot stay on the grid, and the user learns what to do instead. */
export async function whileUploading(upload: BackgroundUpload | undefined, follow: () => Promise<void>): Promise<void> {
  try {
    await follow();
  } catch (cause) {
    if (upload === undefined || upload.isComplete) throw cause;
    await upload.stop();
    const advice = `the job ends, because its upload is incomplete: ${REPEAT_SUBMISSION}`;
    if (!(cause instanceof GridError)) note(advice);
    throw cause instanceof GridError && cause.status === 503 ? new GridError(cause.code, cause.message, { fix: advice, cause }) : cause;
  }
}

export function noteParts(parts: Uploaded['parts']): void {
  for (const line of new Set(parts.map(partLine))) note(onOneLine(line));
}

function partLine({ label, contents, bytes, sentBytes }: Uploaded['parts'][number]): string {
  const partly = sentBytes === 0 ? 'already on the grid' : `${sizeText(sentBytes)} uploaded, the rest already on the grid`;
  return `${label}: ${contents}, ${sizeText(bytes)}, ${sentBytes === bytes ? 'uploaded' : partly}`;
}
