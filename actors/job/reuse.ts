import { isDeepStrictEqual } from 'node:util';

import type { Services } from '#actors/services.ts';
import { ownerOf } from '#contract/api/person.ts';
import { localViewIn } from '#contract/environments/capture.ts';
import { inputOf, type JobSpec, mapShardCount } from '#contract/jobs/job-spec.ts';
import { isPlainCount, needsDistinctOwners, quorumOf } from '#contract/jobs/spec/trust.ts';
import { MAX_CACHED_SHARDS } from '#contract/jobs/process-fields.ts';
import { parametersOf, seesPosition } from '#contract/jobs/shard-command.ts';
import { pathOf } from '#contract/receipts/vote-batch.ts';
import { sha256, sha256Hex } from '#runtime/identity/digest.ts';
import { commandHashOf, type ReusedShard, type ReusedVote } from '#store/reused-shards.ts';
import type { JobRow, VoteRow } from '#store/rows.ts';
import type { Store } from '#store/store.ts';

import { modelChange } from './retry/called-models.ts';
import { earlierRunOf } from './earlier-runs.ts';
import { inheritableResults, lacksAttachment, missingOutputs, type ProvenResult, UNRELIABLE } from './inheritance.ts';
import type { EvidenceSource } from './evidence/read-evidence.ts';
import { inputDigest } from './attempts/attempt-spec.ts';
import { TableRows } from './attempts/table-rows.ts';

/** Finds the shards of a job with `cache` whose command, environment and inputs equal those of an accepted shard of an earlier job. */

/** A job with `cache` holds the results that it reused, so a series of runs never needs more than its latest job. */
export const MAX_EARLIER_JOBS = 20;

interface ReuseSource extends Pick<Services, 'objects' | 'findModel'> {
  readonly store: EvidenceSource['store'] & Pick<Store, 'finishedJobsOf' | 'recordObjects' | 'addCalledModels'>;
}

/** `needsResult` tells whether a shard still needs a result. */
export async function findReusable(
  source: ReuseSource,
  job: JobRow,
  needsResult: (index: number) => boolean,
  at: number,
): Promise<ReusedShard[]> {
  const { store, objects } = source;
  const ids = await store.finishedJobsOf(ownerOf(job), commandHashOf(job.spec) ?? '', MAX_EARLIER_JOBS);
  if (ids.length === 0) return [];
  const keyOf = inputKeys(job.spec, objects);
  const pendingByKey = new Map<string, Set<number>>();
  for (let index = 0; index < mapShardCount(job.spec); index++) {
    if (!needsResult(index)) continue;
    const key = await keyOf(index);
    pendingByKey.set(key, (pendingByKey.get(key) ?? new Set<number>()).add(index));
  }
  const reused: ReusedShard[] = [];
  for (const id of ids) {
    const earlier = pendingByKey.size === 0 ? null : await store.findJob(id);
    if (earlier === null || (await unusableBecause(earlier, job, source)) !== null) continue;
    const countBefore = reused.length;
    const keyOfEarlier = inputKeys(earlier.spec, objects);
    const needsPosition = seesPosition(earlier.spec) || seesPosition(job.spec);
    for await (const results of inheritableResults(source, earlier)) {
      const matches: [key: string, result: ProvenResult][] = [];
      for (const result of results) {
        // The earlier job matched by its own files, but as a retry it inherited this result from a run with other files.
        if (result.votes.some((vote) => earlierRunOf(earlier.spec, vote.job) !== undefined)) continue;
        const key = await keyOfEarlier(result.index);
        if (pendingByKey.has(key)) matches.push([key, result]);
      }
      const missing = await missingOutputs(
        source,
        matches.flatMap(([, { votes }]) => votes),
        at,
      );
      for (const [key, result] of matches) {
        const indexes = pendingByKey.get(key);
        if (indexes === undefined || result.votes.some(({ output }) => missing.has(output.sha256))) continue;
        if (lacksAttachment(result.votes, missing)) continue;
        // Equal rows of one job are repetitions, so one result serves one shard.
        const [index] = needsPosition ? [result.index] : indexes;
        if (index === undefined || !indexes.delete(index)) continue;
        if (indexes.size === 0) pendingByKey.delete(key);
        const from = { job: id, index: result.index };
        reused.push({ ...result, index, from, votes: result.votes.map((vote) => copyOf(vote, earlier.spec, index)) });
      }
    }
    if (reused.length > countBefore && earlier.calledModels) await store.addCalledModels(job.id, earlier.calledModels);
  }
  return reused;
}

/** Null if an earlier job with the same command ran on such machines, and was verified as well, as the new one demands. */
export async function unusableBecause(earlierJob: JobRow, job: JobRow, source: Omit<ReuseSource, 'store'>): Promise<string | null> {
  if (earlierJob.isUnreliable === true) return UNRELIABLE;
  const { spec } = job;
  const earlier = earlierJob.spec;
  if (!isDeepStrictEqual(earlier.secretVersions, spec.secretVersions)) return 'it ran with other secrets, or before they were set again';
  if (earlier.watch === false && spec.watch !== false) return 'it was not watched, so it may have missed files';
  if (localViewIn(spec.env)?.times !== undefined && earlier.received?.times?.own.sha256 !== spec.received?.times?.own.sha256)
    return 'it received files with other modification times, which the command reads';
  const isVerified =
    isPlainCount(earlier) && isPlainCount(spec) ? quorumOf(earlier) >= quorumOf(spec) : isDeepStrictEqual(earlier.trust, spec.trust);
  if (!isVerified || (needsDistinctOwners(spec) && !needsDistinctOwners(earlier))) return 'it has a lower quorum or other trust settings';
  if (!isDeepStrictEqual(machinesOf(earlier), machinesOf(spec))) return 'it asked for other cores, GPUs or machines';
  if (mapShardCount(earlier) > MAX_CACHED_SHARDS) return `it has more than ${MAX_CACHED_SHARDS} shards`;
  if ((seesPosition(earlier) || seesPosition(spec)) && mapShardCount(earlier) !== mapShardCount(spec))
    return 'it has another number of shards, which a command can read if it uses {shard} or runs without `cache`';
  const isLost = 'table' in earlier.shards && (await source.objects.head(earlier.shards.table.object.sha256)) === null;
  return isLost ? 'the list of its inputs is missing from the store' : modelChange(source, earlierJob);
}

/** The demands on machines that can change a result or the trust in it. A program gets its cores in variables such as OMP_NUM_THREADS. */
function machinesOf({ constraints, resources }: JobSpec): unknown[] {
  const { os, arch, sites, excludeDevices, spread, pools, trusted } = constraints ?? {};
  return [
    os,
    arch,
    sites,
    excludeDevices,
    spread,
    pools?.toSorted(),
    trusted === true,
    Math.ceil(resources?.cores ?? 1),
    resources?.gpu?.count,
    resources?.gpu?.backend,
    resources?.gpu?.type,
    resources?.gpu?.minMemoryMiB,
  ];
}

/** Returns a function that hashes what one shard gets besides the job's command, environment and shared files. */
export function inputKeys(spec: JobSpec, objects: Services['objects']): (index: number) => Promise<string> {
  const { shards } = spec;
  const rows = 'table' in shards ? new TableRows(objects, shards.table) : null;
  const isFile = ('table' in shards && shards.table.placeFiles === true) || ('inputs' in shards && shards.extract === true);
  // They determine the names of the variables.
  const sources = ('table' in shards && shards.table.sources) || [];
  return async (index) => {
    const row = rows && (await rows.row(index));
    const file = isFile && [row?.path, row?.executable === true, row?.extract === true, ...(row?.mode === undefined ? [] : [row.mode])];
    const input = [row?.text, row?.data?.sha256, inputOf(spec, index)?.sha256, row?.timeOrder, ...(row?.folderModes ?? []), ...sources];
    const key = ['array' in shards, [...parametersOf(spec, index, row)], file, input, ...(row?.links ?? [])];
    return sha256Hex(Buffer.from(JSON.stringify(key)));
  };
}

function copyOf({ batch, ...vote }: VoteRow, earlier: JobSpec, index: number): ReusedVote {
  const signed = vote.signed ?? { shard: vote.index, inputDigest: inputDigest(earlier, vote.index, []) };
  return { ...vote, index, signed, ...(batch && { batch: pathOf(batch, sha256) }) };
}
