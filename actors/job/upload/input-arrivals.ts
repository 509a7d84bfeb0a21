import { requireObjects } from '#actors/services/ownership/claim-objects.ts';
import type { JobUpload } from '#contract/data/job-upload.ts';
import {
  lacksInputs,
  REPEAT_SUBMISSION,
  UPLOAD_ABANDONED_MS,
  UPLOAD_REPORT_MS,
  UPLOAD_STOPPED_MS,
  uploadedText,
} from '#contract/api/upload-status.ts';
import { mapShardCount } from '#contract/jobs/job-spec.ts';
import { type NamedObject, shardInputsOf } from '#contract/jobs/spec-objects.ts';

import { TableRows } from '../attempts/table-rows.ts';
import type { JobLifecycle } from '../job-lifecycle.ts';
import type { JobParts } from '../job-parts.ts';
import type { UploadOrder } from '../job.protocol.ts';
import { bytesOf, checkReport } from './upload-rules.ts';

/** Bounds the time of one report. Its client repeats it for the rest. */
const MAX_CLAIMED = 500;

/**
 * Receives the inputs of a job that was submitted before their upload.
 *
 *   uploading ──the tenant owns all inputs──▶ finished, and the job can be sealed
 *   uploading ⇄ stopped                       by the client's silence, and its next report
 *   uploading, stopped ──the client gives up, or stays silent──▶ the job fails
 *
 * Shards become ready in order, so the stored state has a fixed size. The silence counts from the actor's start, so an outage of the
 * coordinator fails no job.
 */
export class InputArrivals {
  readonly #parts: JobParts;
  readonly #lifecycle: JobLifecycle;
  readonly #inputs: readonly NamedObject[] = [];
  #rows: TableRows | undefined;
  #silentMs = 0;
  #lastChange: Promise<unknown> = Promise.resolve();

  constructor(parts: JobParts, lifecycle: JobLifecycle) {
    const { context, job } = parts;
    this.#parts = parts;
    this.#lifecycle = lifecycle;
    if (!lacksInputs(job.row)) return;
    this.#inputs = shardInputsOf(job.row.spec);
    const timer = context.every(UPLOAD_REPORT_MS, () => (lacksInputs(job.row) ? this.#countSilence(job.row.upload) : timer.cancel()));
  }

  /** Resolves when the arrivals are stored. @throws GridError NOT_FOUND, FORBIDDEN, BAD_REQUEST, OBJECT_MISSING */
  async report(order: UploadOrder): Promise<void> {
    const { context, job, args } = this.#parts;
    const claiming = checkReport(job.row, order, this.#inputs.length);
    if (!lacksInputs(job.row)) return;
    if (order.error !== undefined) {
      await this.#change(async (latest) => ({ ...latest, stopped: true }));
      if (lacksInputs(job.row)) this.#fail(job.row.upload, order.error.replaceAll(/[\p{Cc}\p{Cf}\u2028\u2029]/gu, ' '));
      return;
    }
    this.#silentMs = 0;
    await this.#change(async ({ stopped, ...upload }) => {
      const arrived = this.#inputs.slice(upload.objects, Math.min(order.objects, upload.objects + MAX_CLAIMED));
      if (arrived.length === 0) return stopped && upload;
      await requireObjects(args.services, claiming, arrived, context.clock.wall());
      const objects = upload.objects + arrived.length;
      const readyShards = await this.#countReady(upload.readyShards, objects);
      const finishedAt = objects === this.#inputs.length ? context.clock.wall() : null;
      return { ...upload, objects, bytes: upload.bytes + bytesOf(arrived), readyShards, finishedAt };
    });
  }

  /** The index of the first shard from `from` on whose input is not among the first `objects`. */
  async #countReady(from: number, objects: number): Promise<number> {
    const { job, args } = this.#parts;
    const { shards } = job.row.spec;
    if (objects === this.#inputs.length) return mapShardCount(job.row.spec);
    if (!('table' in shards)) return objects;
    this.#rows ??= new TableRows(args.services.objects, shards.table);
    let index = from;
    while (index < shards.table.count && ((await this.#rows.row(index)).data?.pack ?? -1) < objects) index += 1;
    return index;
  }

  /** Makes one change at a time, outside the actor's turns, so that votes do not wait for the object store. */
  #change(next: (upload: JobUpload) => Promise<JobUpload | undefined>): Promise<void> {
    const { job, args } = this.#parts;
    const change = this.#lastChange.then(async () => {
      const upload = lacksInputs(job.row) ? await next(job.row.upload) : undefined;
      if (upload === undefined) return;
      await args.services.store.recordUpload(args.job, args.epoch, upload);
      job.update({ upload });
      args.placement.wake(args.job);
    });
    this.#lastChange = change.catch(() => {});
    return change;
  }

  #countSilence(upload: JobUpload): void {
    this.#silentMs += UPLOAD_REPORT_MS;
    if (this.#silentMs > UPLOAD_ABANDONED_MS)
      return this.#fail(upload, `its client sent nothing for ${UPLOAD_ABANDONED_MS / 60_000} minutes`);
    // If the store fails, the next tick tries again.
    if (this.#silentMs > UPLOAD_STOPPED_MS && !upload.stopped) void this.#change(async (latest) => ({ ...latest, stopped: true }));
  }

  #fail(upload: JobUpload, cause: string): void {
    this.#lifecycle.end('failed', `its upload stopped at ${uploadedText(upload)}, because ${cause}: ${REPEAT_SUBMISSION}`);
  }
}
