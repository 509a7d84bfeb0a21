import '../app/no-eval.ts';

import { expose } from 'comlink';

import type { RetryChanges } from '#contract/api/retry.ts';
import type { NewSchedule, ScheduleChange } from '#contract/schedules/schedules.ts';
import { sha256Of } from '#runtime/files/file-platform.ts';
import { packJob, packJobs, type PackedJob } from '#sdk/client/pack-job.ts';
import { type LeftOut, TOOL_FILE } from '#sdk/client/pack/left-out.ts';
import type { PackOptions } from '#sdk/client/pack/packing.ts';
import type { JobFlags } from '#sdk/client/run-flags/job-flags.ts';
import { jobOfFlags, namingFlags } from '#sdk/client/run-flags/job-of-flags.ts';
import { submitPacked, uploadJobs } from '#sdk/client/submit-job.ts';

import { createGridHttp, type GridHttp } from '../live/grid-http.ts';
import { idFrom } from '../live/random-id.ts';
import { mountFiles, type DroppedFile } from '../platform/mounted-files.ts';
import type { Earlier } from '../routes/jobs/new/earlier-job.ts';
import { FORM_LABELS } from '../routes/jobs/new/field-names.ts';
import type { Comparison } from './again/pack-again.ts';
import { retryChanges } from './again/retry-changes.ts';
import { type JobPreview, previewOf } from './job-preview.ts';
import { type Outcome, outcomeOf } from './outcome.ts';
import { browserUploads } from './upload-object.ts';

/** Packs, uploads and submits jobs with the code of the CLI. It keeps the packed jobs between `pack` and `submit`. */

export type JobRequest =
  | { readonly command: readonly string[]; readonly flags: JobFlags; readonly earlier?: Earlier }
  | { readonly jobFile: string };

export type ScheduleRequest = Omit<NewSchedule, 'jobs' | 'timeZone'> & { name: string; timeZone: string; tenant?: string };

/** A new schedule, or the change of an existing one that goes with its new jobs. */
export type ScheduleOrder = ScheduleRequest | { name: string; tenant: string; change: ScheduleChange };

export interface PackSummary {
  readonly warnings: readonly string[];
  /** Without the files of editors and file managers. */
  readonly leftOut: readonly LeftOut[];
  readonly previews: readonly JobPreview[];
  /** Only for a job that is run again. */
  readonly comparison: Comparison | undefined;
}

let packed: readonly PackedJob[] = [];
/** Set if the packed job is a retry. Its id stays the same for every try. */
let retried: { readonly job: string; readonly id: string; readonly changes: RetryChanges } | undefined;

const httpOf = (key: string): GridHttp => createGridHttp({ base: '', key, fetch: (url, init) => fetch(url, init) });

/** The same form gives the same ids, so submitting it again after a lost response creates no second job. */
function idsOf(formId: string, request: JobRequest, files: readonly DroppedFile[]): () => string {
  const versions = files.map(({ path, file }) => [path, file.size, file.lastModified].join()).sort();
  let state = JSON.stringify([formId, request, versions]);
  return () => {
    state = sha256Of(new TextEncoder().encode(state));
    return idFrom(Array.from(state, (digit) => parseInt(digit, 16)));
  };
}

const submitter = {
  pack(
    formId: string,
    request: JobRequest,
    files: readonly DroppedFile[],
    key: string,
    onStep: (step: string) => void,
    isScheduled = false,
  ): Promise<Outcome<PackSummary>> {
    return outcomeOf(async () => {
      mountFiles(files);
      const newId = idsOf(formId, request, files);
      let comparison: Comparison | undefined;
      const earlier = 'jobFile' in request ? undefined : request.earlier;
      const fetchInput = (sha256: string, range?: string): Promise<Response> =>
        earlier?.schedule
          ? httpOf(key).scheduledInput(earlier.schedule, sha256, range)
          : httpOf(key).jobInput(earlier?.id ?? '', sha256, range);
      if ('jobFile' in request) packed = await packJobs(request.jobFile, newId, {}, { onProgress: onStep, isScheduled });
      else {
        const { job } = jobOfFlags(request.command, request.flags, FORM_LABELS);
        const again: PackOptions | undefined = earlier && {
          async withEarlier(fields, packing) {
            const { packAgain } = await import('./again/pack-again.ts');
            const repeated = await packAgain(packing, fields, { earlier, dropped: files, named: request.flags.input ?? [], fetchInput });
            comparison = repeated.comparison;
            return repeated.spec;
          },
        };
        const options = { fromFlags: true, labels: FORM_LABELS, outFolders: ['/results'], onProgress: onStep, isScheduled, ...again };
        packed = [await packJob(job, '/', newId(), options).catch((error: unknown) => Promise.reject(namingFlags(error)))];
      }
      retried = earlier?.isRetry && packed[0] ? { job: earlier.id, id: newId(), changes: retryChanges(earlier, packed[0]) } : undefined;
      const sources = 'jobFile' in request ? {} : { dropped: files, comparison, fetchInput };
      const previews = await Promise.all(packed.map((job) => previewOf(job, sources)));
      return {
        warnings: [...previews, ...packed].flatMap((job) => job.warnings),
        leftOut: packed.flatMap((job) => job.leftOut).filter(({ path }) => !TOOL_FILE.test(path)),
        previews,
        comparison,
      };
    });
  },

  /** Resolves to the ids of the jobs; a `schedule` has none yet. After a failure it may be called again, and creates no job twice. */
  submit(key: string, onBytes: (sent: number, total: number) => void, schedule?: ScheduleOrder): Promise<Outcome<string[]>> {
    const { submit, saveSchedule, changeSchedule, retry } = httpOf(key);
    const client = { ...browserUploads(key), submit };
    // The objects must stay readable for another try. The page ends the worker, which frees them.
    const jobs = packed.map((job) => ({ ...job, close() {} }));
    if (retried !== undefined) {
      const { job, id, changes } = retried;
      return outcomeOf(() => uploadJobs(client, jobs, { onBytes }).then(async () => [(await retry(job, id, true, changes)).id]));
    }
    if (schedule === undefined) return outcomeOf(async () => (await submitPacked(client, jobs, { onBytes })).map(({ id }) => id));
    const { name, ...options } = schedule;
    const save = (): Promise<unknown> =>
      'change' in options
        ? changeSchedule(name, { ...options.change, jobs: jobs.map(({ id, spec, notify }) => ({ id, spec, notify })) }, options.tenant)
        : saveSchedule(name, jobs, options);
    return outcomeOf(() =>
      uploadJobs(client, jobs, { onBytes })
        .then(save)
        .then(() => []),
    );
  },
};

export type Submitter = typeof submitter;

expose(submitter);
