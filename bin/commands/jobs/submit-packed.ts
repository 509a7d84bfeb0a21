import { EXIT, note, onOneLine } from '#bin/terminal/print.ts';
import { createProgress } from '#bin/terminal/progress.ts';
import type { JobSummary } from '#contract/api/live.ts';
import { lacksInputs } from '#contract/api/upload-status.ts';
import { takeScanCacheMessages } from '#runtime/files/scan-cache.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';
import { rememberOrigin } from '#sdk/client/missed/job-misses.ts';
import type { PackedJob } from '#sdk/client/pack-job.ts';
import { sizeText } from '#sdk/client/pack/amounts.ts';
import { leftOutLines } from '#sdk/client/pack/left-out.ts';
import { fieldsOfFlags } from '#sdk/client/run-flags/job-of-flags.ts';
import { type SubmitListener, uploadJobs } from '#sdk/client/submit-job.ts';

import { BackgroundUpload, noteParts, whileUploading } from './background-upload.ts';
import { interruptible } from '../interruptible.ts';

/** Packing and uploading as `run` and `submit` show them on stderr. */

/** Work that ends sooner shows no progress line. */
const QUIET_MS = 300;
const SHORT_PACKING_MS = 100;

/** Runs one step with a progress line. Ctrl-C ends the process at once: temporary files have no names, so none is left behind. */
export async function step<T>(work: (update: (text: string) => void, end: () => void) => Promise<T>): Promise<T> {
  const progress = createProgress();
  const startedAt = performance.now();
  const interrupt = (): never => {
    progress.end();
    note('interrupted');
    process.exit(EXIT.interrupted);
  };
  process.once('SIGINT', interrupt);
  try {
    const update = (text: string): void => (performance.now() - startedAt < QUIET_MS ? undefined : progress.update(text));
    return await work(update, () => progress.end());
  } finally {
    process.off('SIGINT', interrupt);
    progress.end();
  }
}

/**
 * A long list of files makes V8 grow its young generation to 64 MiB, which does not make packing faster. V8 rejects code cached under
 * other flags, so only a long packing sets the flag, and the default is restored before the launcher saves its compile cache.
 */
function limitYoungGeneration(): void {
  const { setFlagsFromString } = process.getBuiltinModule('node:v8');
  setFlagsFromString('--semi-space-growth-factor=1');
  process.prependOnceListener('exit', () => setFlagsFromString('--semi-space-growth-factor=2'));
}

/** Packs with a progress line, then reports what was left out and the warnings. */
export async function showPacking<Jobs extends readonly PackedJob[]>(
  pack: (onProgress: (text: string) => void, endProgress: () => void) => Promise<Jobs>,
): Promise<Jobs> {
  const timer = setTimeout(limitYoungGeneration, SHORT_PACKING_MS);
  // A repair packs with the same listener, while other lines are printed.
  let isPacked = false;
  const jobs = await step((update, end) => pack((text) => (isPacked ? undefined : update(text)), end)).finally(() => clearTimeout(timer));
  isPacked = true;
  const lines = jobs.flatMap((job) => [...leftOutLines(job.leftOut), ...job.warnings.map((text) => `warning: ${text}`)]);
  lines.push(...takeScanCacheMessages());
  for (const line of new Set(lines)) note(onOneLine(line));
  return jobs;
}

/** Warnings and the reasons of agents recommend options of `run`. This gives the user of a job file the field for each. */
export function noteFields(texts: readonly string[]): void {
  const fields = fieldsOfFlags(texts.join('\n'));
  if (fields !== '') note(`note: in a job file, ${fields}`);
}

/**
 * Uploads and submits with a progress line, and reports what had to be sent. With `wait`, it returns as soon as the jobs exist, and the
 * caller follows them through `whileUploading`.
 */
export async function showSubmission(
  client: GridClient,
  packed: readonly PackedJob[],
  wait: boolean,
  onAccepted?: SubmitListener['onAccepted'],
): Promise<{ readonly submitted: JobSummary[]; readonly upload?: BackgroundUpload }> {
  const jobs: PackedJob[] = [];
  for (const job of packed) jobs.push(job.spec.publish ? await (await import('./run/offer-continue.ts')).offerContinue(client, job) : job);
  const upload = new BackgroundUpload(client, jobs, onAccepted);
  const submitted = await step((update, end) => upload.untilSubmitted({ update, end }));
  for (const { id, origin } of jobs) rememberOrigin(id, origin);
  if (!submitted.some(lacksInputs)) return { submitted };
  if (wait) return { submitted, upload };
  await whileUploading(upload, () => interruptible((signal) => upload.finish(submitted, signal)));
  return { submitted: await upload.done };
}

export async function showUpload(client: GridClient, packed: readonly PackedJob[]): Promise<void> {
  const { parts } = await step((update) =>
    uploadJobs(client, packed, { onBytes: (done, all) => update(`uploading ${sizeText(done)} of ${sizeText(all)}`) }),
  );
  noteParts(parts);
}
