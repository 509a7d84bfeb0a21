import { json } from 'node:stream/consumers';

import type { Services } from '#actors/services.ts';
import { withBucket } from '#actors/services/buckets/bucket-access.ts';
import { BucketError, reasonOf } from '#actors/services/buckets/bucket-error.ts';
import type { BucketOptions } from '#actors/services/buckets/bucket.ts';
import { PrefixWriter } from '#actors/services/buckets/prefix-writer.ts';
import { ResultsFolder } from '#actors/services/results/results-folder.ts';
import { NO_MATCH } from '#contract/api/job-status.ts';
import { type ExportedResults, type ExportOrder, type ImportedObject, prefixUrl, splitBucketUrl } from '#contract/data/buckets.ts';
import { shardCount } from '#contract/jobs/job-spec.ts';
import type { JobWarning } from '#contract/jobs/job-warnings.ts';
import { lostOutputFix, lostOutputsText, RECORDS } from '#contract/jobs/results-layout.ts';
import { shortId } from '#contract/jobs/short-id.ts';
import { DamagedObject } from '#runtime/objects/verified-reads.ts';
import type { BucketWrite } from '#store/buckets.ts';
import type { JobRow } from '#store/rows.ts';

import type { JobStoreMethods } from '../job.store.ts';
import { ShardReports } from '../views/shard-reports.ts';

const MAX_NAMED_LEFTOVERS = 5;
const CHECKED_AT_ONCE = 16;

type Exported = Omit<ExportedResults, 'warnings'> & { readonly warnings?: readonly JobWarning[] };

export interface Export extends BucketOptions, ExportOrder {
  /** Whose secret has the keys of the bucket. Default: the job's owner. */
  readonly person?: string;
  /** The wall clock, ms. */
  readonly now: () => number;
  readonly onProgress?: (text: string) => void;
}

/**
 * Writes the accepted results of a job to a bucket, with the names that a download gives them, and then shards.json. The results must have
 * passed their review. A repetition writes only what is missing. Leftovers, the files that only earlier jobs wrote there, are named or deleted.
 *
 * @throws BucketError, with OBJECT_MISSING after writing the others if outputs are lost; and what `ResultsFolder` throws
 */
export async function exportResults(services: Services<JobStoreMethods>, job: JobRow, order: Export): Promise<Exported> {
  const damaged = new Set<string>();
  for (;;) {
    try {
      return await exportOnce(services, job, order);
    } catch (error) {
      // A large output shows its damage only at its end. It is then quarantined, so the next pass leaves it out.
      if (!(error instanceof DamagedObject) || damaged.has(error.message)) throw error;
      damaged.add(error.message);
    }
  }
}

function exportOnce(
  services: Services<JobStoreMethods>,
  job: JobRow,
  { onProgress, now, prune = false, person = job.submittedBy, ...options }: Export,
): Promise<Exported> {
  const { spec, tenant } = job;
  const out = prefixUrl(options.out);
  return withBucket(services, { ...options, user: { tenant, name: person }, url: out }, async (bucket) => {
    const prefix = splitBucketUrl(out).key;
    const since = job.finishedAt === null ? job.submittedAt : now();
    const isConcurrent = (row: BucketWrite): boolean => row.job !== job.id && (row.at ?? 0) > since;
    function refuseConcurrent(row: BucketWrite): void {
      if (!row.job || !isConcurrent(row) || row.key === prefix + RECORDS.shards) return;
      throw new BucketError('CONFLICT', `job ${shortId(row.job)} has meanwhile written ${row.key.slice(prefix.length)} to ${out}`, {
        fix: 'give each job its own prefix',
      });
    }
    const writer = new PrefixWriter(services.store, bucket, prefix, { job: job.id, now, checkReplaced: refuseConcurrent });
    const reports = new ShardReports(services, now);
    const written = { out, files: 0, bytes: 0 };
    const folder = new ResultsFolder(
      { id: job.id, shards: shardCount(spec), hasMerge: spec.merge !== undefined },
      {
        objects: services.objects,
        reports: (range) => reports.of(job, range),
        async add(file, contents) {
          // shards.json comes last, so a reader that finds it finds all its files.
          if (file.path === RECORDS.shards) await writer.flush();
          else Object.assign(written, { files: written.files + 1, bytes: written.bytes + file.size });
          onProgress?.(`writes its results to ${out}: file ${written.files} of ${names.length}`);
          await writer.add(file, contents);
        },
      },
    );
    const names = await folder.plan('an export');
    await writer.check([...names, RECORDS.shards]);
    const present = await writer.writes();
    const later = prune ? present.find((row) => row.job !== job.id && (row.at ?? 0) > (job.finishedAt ?? Infinity))?.job : undefined;
    if (later)
      throw new BucketError('CONFLICT', `pruning ${out} would delete the newer results of job ${shortId(later)}`, {
        fix: 'name that job instead',
      });
    const keys = new Set(names.map((name) => prefix + name));
    for (const row of present) if (keys.has(row.key)) refuseConcurrent(row);
    const before = present.find(isConcurrent);
    try {
      await folder.addShards({ withFailed: false });
    } finally {
      await writer.flush();
    }
    if (folder.lost.size > 0)
      throw new BucketError('OBJECT_MISSING', `${lostOutputsText(folder.lost)}, and ${out} has the others`, { fix: lostOutputFix(job.id) });

    const writes = await writer.writes();
    for (const row of writes) if (keys.has(row.key)) refuseConcurrent(row);
    const other = (before ?? writes.find(isConcurrent))?.job;
    const warnings: JobWarning[] = [];
    if (names.length === 0) warnings.push({ code: 'no-results', text: `${NO_MATCH}, so only shards.json was written to ${out}` });
    else if (folder.emptyShards > 0) warnings.push({ code: 'empty', text: `in ${folder.emptyShards} of the shards, ${NO_MATCH}` });
    if (other)
      warnings.push({
        code: 'shared-prefix',
        text: `job ${shortId(other)} also wrote to ${out} meanwhile, and shards.json lists the files of only one job: give each job its own prefix`,
      });

    const earlier = writes.filter(({ key }) => !keys.has(key) && key !== prefix + RECORDS.shards);
    const inputs = await inputUrls(services, earlier.length === 0 ? undefined : spec.received?.imported?.sha256);
    const leftovers = earlier.filter(({ key }) => !inputs.has(bucket.urlOf(key)));
    let advice = `\`corpgrid results ${shortId(job.id)} --out URL --prune\` deletes them, and \`prune\` in a job does so each time`;
    let pruned: number | undefined;
    if (names.length === 0) advice = 'A job without files deletes none';
    else if (folder.missing.length > 0) advice = 'A job with failed shards deletes none';
    else if (other) advice = 'A job that shares its prefix deletes none';
    else if (prune) {
      try {
        pruned = (await writer.unchanged(leftovers, { remove: true })).length;
      } catch (error) {
        if (!(error instanceof BucketError)) throw error;
        advice = `They could not be deleted: ${reasonOf(error)}`;
      }
    }
    const left = pruned === undefined ? (await firstUnchanged(writer, leftovers)).map(({ key }) => key.slice(prefix.length)) : [];
    const more = left.length > MAX_NAMED_LEFTOVERS ? ' and more' : '';
    if (left.length > 0)
      warnings.push({
        code: 'leftovers',
        text: `${out} still holds files of earlier jobs: ${left.slice(0, MAX_NAMED_LEFTOVERS).join(', ')}${more}. ${advice}`,
      });
    return { ...written, ...(pruned !== undefined && { pruned }), ...(warnings.length > 0 && { warnings }) };
  });
}

/** Enough leftovers for a warning. One that cannot be checked counts as present, because the job's own results are complete. */
async function firstUnchanged(writer: PrefixWriter, rows: readonly BucketWrite[]): Promise<BucketWrite[]> {
  const found: BucketWrite[] = [];
  for (let at = 0; at < rows.length && found.length <= MAX_NAMED_LEFTOVERS; at += CHECKED_AT_ONCE) {
    const part = rows.slice(at, at + CHECKED_AT_ONCE);
    found.push(...(await writer.unchanged(part).catch((error: unknown) => (error instanceof BucketError ? part : Promise.reject(error)))));
  }
  return found;
}

/** The objects that a job has read are not leftovers, even if an earlier job wrote them to the same prefix. */
async function inputUrls({ objects }: Pick<Services, 'objects'>, list: string | undefined): Promise<ReadonlySet<string>> {
  if (list === undefined) return new Set();
  const opened = await objects.open(list);
  if (opened === null) throw new BucketError('OBJECT_MISSING', 'the list of the job’s inputs is missing from the store');
  return new Set(((await json(opened.stream)) as ImportedObject[]).map(({ url }) => url));
}
