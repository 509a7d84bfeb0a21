import type { JobService } from '#actors/job/jobs.protocol.ts';
import { ResultsFolder } from '#actors/services/results/results-folder.ts';
import type { JobSummary } from '#contract/api/live.ts';
import * as layout from '#contract/jobs/results-layout.ts';
import { Refusal } from '#runtime/actor/errors.ts';
import { modeOf } from '#runtime/files/file-entry.ts';
import { jsonArray } from '#runtime/json-array.ts';
import type { Objects } from '#runtime/objects/objects.ts';

import { type ArchiveWriter, tarWriter, type Write, zipWriter } from './archive-writers.ts';

export interface ArchiveSource {
  readonly jobs: Pick<JobService, 'shardReports' | 'receipts'>;
  /** Must verify what it reads (`withVerifiedReads`). */
  readonly objects: Pick<Objects, 'open'>;
}

export function archiveFolderOf({ name }: Pick<JobSummary, 'name'>): string {
  return `${layout.fileNameOf(name)}-results`;
}

/** Writes the results folder of a finished job as a tar or zip archive. After a failure the archive has no end mark and no receipts. */
export class ResultsArchive {
  readonly #source: ArchiveSource;
  readonly #job: JobSummary;
  readonly #writer: ArchiveWriter;
  readonly #folder: ResultsFolder;

  constructor(source: ArchiveSource, job: JobSummary, write: Write, format: 'tar.gz' | 'zip' = 'tar.gz') {
    this.#source = source;
    this.#job = job;
    this.#writer = format === 'zip' ? zipWriter(write) : tarWriter(write);
    const mtime = new Date(job.finishedAt ?? 0);
    const top = archiveFolderOf(job);
    this.#folder = new ResultsFolder(job, {
      objects: source.objects,
      verifiesFirst: true,
      // An empty write fails if the reader has left.
      reports: (range) => write(new Uint8Array()).then(() => source.jobs.shardReports(job.id, range, null)),
      add: (file, contents) => this.#writer.add({ path: `${top}/${file.path}`, size: file.size, mode: modeOf(file), mtime }, contents),
      addOther: (entry) =>
        this.#writer.addOther({
          path: `${top}/${entry.path}`,
          mtime,
          ...(entry.type === 'link' ? { mode: 0o777, target: entry.target } : { mode: modeOf(entry) }),
        }),
    });
  }

  /** With a lost output, partial.json names it in place of the receipts. @throws what `ResultsFolder` throws */
  async write(maxFiles?: number): Promise<void> {
    const job = this.#job;
    const folder = this.#folder;
    if ((job.hasOutputs ?? job.hasChanges) === true) await folder.plan('an archive', maxFiles);
    await folder.addShards({ withFailed: true });
    const imported = job.imported && (await this.#source.objects.open(job.imported.sha256));
    if (imported) await folder.addRecord(layout.importedName(job.id), imported.stream);
    const receipts = await this.#source.jobs.receipts(job.id, null, null).catch((error: unknown) => {
      if (job.state !== 'done' && Refusal.is(error) && error.code === 'NOT_FOUND') return null;
      throw error;
    });
    const lost =
      folder.lost.size === 0
        ? []
        : [{ reason: `${layout.lostOutputsText(folder.lost)}: ${layout.lostOutputFix(job.id)}`, shards: folder.lost.size }];
    if (receipts === null || lost.length > 0)
      await folder.addRecord(layout.RECORDS.partial, [
        layout.partialRecord({ ...job, reasons: [...job.reasons, ...lost] }, folder.stdouts, folder.missing),
      ]);
    else await folder.addRecord(layout.RECORDS.receipts, jsonArray(receipts));
    await this.#writer.end();
  }
}
