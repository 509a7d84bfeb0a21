import { EXIT, note, onOneLine } from '#bin/terminal/print.ts';
import { createProgress } from '#bin/terminal/progress.ts';
import type { JobSummary } from '#contract/api/live.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';
import { rememberOrigin } from '#sdk/client/missed/job-misses.ts';
import type { PackedJob } from '#sdk/client/pack-job.ts';
import { sizeText } from '#sdk/client/pack/amounts.ts';
import { leftOutLines } from '#sdk/client/pack/packing.ts';
import { protectInputs } from '#sdk/client/results/used-results.ts';
import { fieldsOfFlags } from '#sdk/client/run-flags/job-of-flags.ts';
import { submitPacked, type Uploaded, uploadJobs } from '#sdk/client/submit-job.ts';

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
  const jobs = await step(pack).finally(() => clearTimeout(timer));
  const lines = jobs.flatMap((job) => [...leftOutLines(job.leftOut), ...job.warnings.map((text) => `warning: ${text}`)]);
  for (const line of new Set(lines)) note(onOneLine(line));
  return jobs;
}

/** Warnings and the reasons of agents recommend options of `run`. This gives the user of a job file the field for each. */
export function noteFields(texts: readonly string[]): void {
  const fields = fieldsOfFlags(texts.join('\n'));
  if (fields !== '') note(`note: in a job file, ${fields}`);
}

/** Uploads and submits with a progress line, and reports what had to be sent. */
export async function showSubmission(client: GridClient, jobs: readonly PackedJob[]): Promise<JobSummary[]> {
  const submitted = await step((update, end) =>
    submitPacked(client, jobs, {
      onBytes: (done, total) => update(`uploading ${sizeText(done)} of ${sizeText(total)}`),
      onUnreachable: () => update('the grid does not answer, trying again ...'),
      onWarning: (text) => note(`warning: ${text}`),
      onUploaded({ parts }) {
        end();
        for (const line of new Set(parts.map(partLine))) note(onOneLine(line));
      },
    }),
  );
  for (const [n, { id, module }] of submitted.entries()) await protectInputs(jobs[n]?.locations ?? [], [id, module]);
  for (const { id, origin } of jobs) rememberOrigin(id, origin);
  return submitted;
}

export async function showUpload(client: GridClient, jobs: readonly PackedJob[]): Promise<void> {
  const { parts } = await step((update) =>
    uploadJobs(client, jobs, { onBytes: (done, all) => update(`uploading ${sizeText(done)} of ${sizeText(all)}`) }),
  );
  for (const line of new Set(parts.map(partLine))) note(onOneLine(line));
}

function partLine({ label, contents, bytes, sentBytes }: Uploaded['parts'][number]): string {
  const partly = sentBytes === 0 ? 'already on the grid' : `${sizeText(sentBytes)} uploaded, the rest already on the grid`;
  return `${label}: ${contents}, ${sizeText(bytes)}, ${sentBytes === bytes ? 'uploaded' : partly}`;
}
