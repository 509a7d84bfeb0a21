import { realpathSync } from 'node:fs';
import path from 'node:path';

import type { JobSummary } from '#contract/api/live.ts';
import type { JobFiles, RetryChanges } from '#contract/api/retry.ts';
import { MIB } from '#contract/primitives.ts';
import { GridError, ifPossible } from '#runtime/errors.ts';

import type { GridClient } from '../grid-client.ts';
import { recallOrigin, rememberOrigin } from '../missed/job-misses.ts';
import { leftOutLines, reportedLeftOut } from '../pack/left-out.ts';
import { listed } from '../pack/amounts.ts';
import { appliedOf, rememberAppliedJob, supersededIn } from '../sessions/applied-record.ts';
import type { SubmitListener } from '../submit-job.ts';
import { uploadAll } from '../upload-all.ts';
import { findApplied } from './find-applied.ts';
import { capturedBundlesOf, hasCapturedFiles, presentCaptured } from './captured-bundles.ts';
import { packPresentFiles, type Place } from './present-files.ts';

export interface RetryOrder extends Place, Pick<RetryChanges, 'limits' | 'resources' | 'out'>, Pick<SubmitListener, 'onBytes'> {
  /** The id of the new job. */
  readonly id: string;
  readonly failed: boolean;
  readonly update: boolean;
}

export interface Retried {
  readonly job: JobSummary;
  /** Sentences for the user about the files that the retry runs with. */
  readonly notes: readonly string[];
}

/** A retry without `update` reads at most this much to tell whether the files have changed. */
const MAX_COMPARED_BYTES = 256 * MIB;

const CAPTURE_AGAIN = 'repeat its command with --capture, which sends only the changes';

const AS_CAPTURED = 'the files that repairs have sent';

/** The files of the job's first upload, and its other bundles. */
async function filesOf(client: GridClient, id: string): Promise<{ files: JobFiles; captured: JobFiles['bundles'] }> {
  const all = await client.jobFiles(id);
  const captured = capturedBundlesOf(all.bundles);
  return { files: { ...all, bundles: all.bundles.filter((bundle) => !captured.includes(bundle)) }, captured };
}

/** Runs a failed or cancelled job again, with its own files or the present ones. @throws GridError CONFLICT, BAD_REQUEST, BAD_SPEC */
export async function retryJob(client: GridClient, id: string, order: RetryOrder): Promise<Retried> {
  const { limits, resources, out } = order;
  const job = await client.job(id);
  const origin = recallOrigin(job.id);
  const folder = ifPossible(() => realpathSync(path.resolve(order.folder, order.workdir ?? '.'))) ?? '';
  const isUnknown = (origin ?? appliedOf(id) ?? job.session) === undefined && (job.hasChanges ?? job.hasOutputs) === true;
  const unclear = isUnknown && folder !== '' ? await findApplied(client, job, folder) : [];
  if (order.update && unclear.length > 0) {
    const message = `job ${id} and you changed ${listed(unclear)}, and this machine has no record of whether the job was applied`;
    throw new GridError('BAD_REQUEST', message, { fix: 'leave --update out, or submit a new job' });
  }
  const applied = appliedOf(id);
  if (order.failed) rememberAppliedJob(order.id, applied);
  const retry = (changes?: RetryChanges): Promise<JobSummary> =>
    client.retry(id, order.id, order.failed, { limits, resources, out, ...changes });
  // The grid explains why it refuses any other job. It accepts one that is done only if it is a session, or an output is lost.
  if (job.state !== 'failed' && job.state !== 'cancelled' && !(job.state === 'done' && (order.update || job.session)))
    return { job: await retry(), notes: [] };
  if (!order.update) {
    rememberOrigin(order.id, origin);
    return { notes: await staleFilesNotes(client, job, order), job: await retry() };
  }

  if (applied !== undefined && !order.failed) {
    throw new GridError('BAD_REQUEST', `the changes of job ${id} were applied, so its shards would run on their own output`, {
      fix: 'add --failed to run only the shards without a result, or submit a new job',
    });
  }
  const { files, captured } = await filesOf(client, id);
  if (job.isCaptured) throw new GridError('BAD_REQUEST', `job ${id} was captured, so its files cannot be replaced`, { fix: CAPTURE_AGAIN });
  if (!hasLocalFiles(files) && order.workdir === undefined) {
    throw new GridError('BAD_REQUEST', `job ${id} has no working directory and no input files to update`, {
      fix: files.run === undefined ? 'to run a changed module, submit the job’s file again' : 'to give it this folder, add --workdir .',
    });
  }
  const { changes, differences, kept, times: ownTimes, packing } = await packPresentFiles(client, job, files, order);
  try {
    const isSameFolder = origin?.root === path.resolve(packing.folder, order.workdir ?? '.');
    // The shards report the paths of the job's first folder, which say nothing about another one.
    const presentOrigin = origin && isSameFolder ? { ...origin, packedAt: packing.startedAt } : undefined;
    rememberOrigin(order.id, presentOrigin);
    const present = await presentCaptured(captured, isSameFolder ? origin : undefined);
    const last = (present?.bundles ?? captured).map(({ entries: _entries, ...bundle }) => bundle);
    const times = ownTimes && (present?.times ?? ownTimes);
    const objects = [packing.parts.flatMap((part) => part.objects), present?.objects ?? [], times ?? []].flat();
    await uploadAll(client, [...new Map(objects.map((each) => [each.ref.sha256, each])).values()], order);
    const superseded = job.session?.project === undefined ? undefined : await supersededIn(folder);
    const retried = await retry({
      ...changes,
      bundles: [...(changes.bundles ?? []), ...last],
      superseded,
      ...(times && { fileTimes: times.ref }),
    });
    const fixed = [...fixedParts(job, files), ...kept, ...(present === undefined && hasCapturedFiles(captured) ? [AS_CAPTURED] : [])];
    const notes = [
      differences.length === 0
        ? hasCapturedFiles(captured)
          ? 'the retry uses the present files'
          : 'the present files are the same as those of the job'
        : `the retry uses the present files: ${differences.join('; ')}`,
      ...(fixed.length === 0 ? [] : [`as submitted: ${fixed.join(', ')}; only a new job changes them`]),
      ...leftOutLines(reportedLeftOut(packing.leftOut, false)),
      ...packing.warnings,
    ];
    return { job: retried, notes };
  } finally {
    packing.close();
  }
}

function hasLocalFiles({ bundles, table }: JobFiles): boolean {
  return bundles.length > 0 || table?.placeFiles === true;
}

/** What was made from local files at the submission, and is not made again. */
function fixedParts({ environment }: JobSummary, { table, run, stdin }: JobFiles): string[] {
  return [
    run === undefined ? 'the module' : [],
    table === undefined || table.placeFiles === true ? [] : 'the rows of the shards',
    stdin === undefined ? [] : 'the standard input',
    environment === undefined ? [] : 'the packages of the environment',
  ].flat();
}

/** Only the job file says which files of the folder belong to other steps. So a step is compared by the files that it was given. */
function asStep({ name }: JobSummary, { bundles }: JobFiles): Pick<Place, 'pipeline'> {
  const submitted = new Set(bundles.flatMap(({ entries }) => entries.map((entry) => entry.path)));
  return {
    pipeline: { step: name, file: null, isOfOthers: (file) => !submitted.has(file), sourceOf: () => undefined, mayEnter: () => true },
  };
}

/** Empty only if the job's files are known to be the present ones, or it has none. */
async function staleFilesNotes(client: GridClient, job: JobSummary, order: RetryOrder): Promise<string[]> {
  const advice = order.fromFlags === true ? 'add --update' : 'set `update`';
  const notCompared = `the retry uses the files as they were submitted; for the present ones, ${advice}`;
  try {
    const { files, captured } = await filesOf(client, job.id);
    const ofModule =
      files.run === undefined ? ['the retry runs the module as it was submitted; for a changed one, submit the job’s file again'] : [];
    if (job.isCaptured) return [`the retry uses the files as they were captured; for the present ones, ${CAPTURE_AGAIN}`];
    if (hasCapturedFiles(captured)) return [notCompared];
    if (!hasLocalFiles(files)) return ofModule;
    const objects = [...files.bundles.map(({ object }) => object), ...(files.table?.packs ?? [])];
    if (objects.reduce((total, { size }) => total + size, 0) > MAX_COMPARED_BYTES) return [notCompared, ...ofModule];
    const isStep = job.from !== undefined || (await client.pipeline(job.id)).some(({ from }) => from !== undefined);
    const { differences, kept, packing } = await packPresentFiles(client, job, files, { ...order, ...(isStep && asStep(job, files)) });
    packing.close();
    if (differences.length === 0) return [...kept.map((part) => `as submitted: ${part}`), ...ofModule];
    return [
      `the retry uses the files as they were submitted (since then: ${differences.join('; ')}); for the present ones, ${advice}`,
      ...(files.stdin === undefined ? [] : ['only a new job changes the standard input']),
      ...ofModule,
    ];
  } catch (error) {
    // This may be another folder, which does not prevent the retry.
    if (error instanceof GridError) return [notCompared];
    throw error;
  }
}
