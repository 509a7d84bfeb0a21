import { buffer } from 'node:stream/consumers';

import type { Submitter } from '#actors/job/jobs.protocol.ts';
import { MAX_LEASE_BYTES } from '#contract/agent/lease-link.ts';
import type { FinishedShard } from '#contract/api/open-jobs.ts';
import type { Batch, Report } from '#contract/deployments/turns.ts';
import type { ShardFailure } from '#contract/jobs/failure.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { INLINE_LIMIT, MIB, type ObjectRef } from '#contract/primitives.ts';
import { GridError, isListed, statusOf } from '#runtime/errors.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import type { VersionRow } from '#store/deployments.ts';
import { partitionOf } from '#store/rules/partition.ts';

import type { DeploymentParts } from './deployment-parts.ts';
import { parseReport } from './parse-report.ts';

const CALL_WAIT_MS = 10_000;
const RETRY_MS = 200;
/** Makes the job take calls, which are not stored. `emptyInput` is a batch without work, with which a worker's lease starts. */
const CALLS = { emptyInput: '{"steps":[]}' };
/** The worker enforces the limit of a turn. The shard's own limit ends a worker whose event loop is blocked. */
const SHARD_GRACE_SECONDS = 2;
/** A worker adds no entity to a report of 4 MiB, and the step of one entity has at most 11 MiB. */
const REPORT_MIB = 16;

export type ShardResult =
  | { readonly type: 'report'; readonly report: Report; readonly device: string | null; readonly seconds: number }
  /** The worker has ended, or its report is invalid. The job takes further shards. */
  | {
      readonly type: 'failed';
      readonly reason: string;
      readonly failure?: ShardFailure;
      readonly device: string | null;
      readonly seconds: number;
    }
  /** The job gets no more shards. `isFinal`: another job of this version would fail too. */
  | { readonly type: 'ended'; readonly reason: string; readonly isFinal: boolean };

/** A random UUID in the deployment's partition, so that the job's actor is on the same coordinator. */
function jobIdIn(partition: number, random: () => number): string {
  const hex = (digits: number): string => Array.from({ length: digits }, () => Math.floor(random() * 16).toString(16)).join('');
  const prefix = `${hex(8)}-${hex(4)}-4${hex(3)}-8${hex(3)}-${hex(8)}`;
  for (let n = 0; ; n++) {
    const id = prefix + n.toString(16).padStart(4, '0');
    if (partitionOf(id) === partition) return id;
  }
}

/** The job that runs one worker of a deployment, which gets one call at a time. */
export class WorkerJob {
  readonly id: string;
  shards = 0;
  /** The batches and reports that are stored with its shards. */
  bytes = 0;
  /** The hashes of the job's inputs and outputs that are in the object store. */
  readonly objects: string[] = [];
  readonly #parts: DeploymentParts;
  readonly #spec: JobSpec;
  readonly #by: Submitter;
  #calls = 0;
  #submitted: Promise<unknown> | undefined;
  #isClosed = false;

  constructor(parts: DeploymentParts, { spec, createdBy, owner = createdBy, keyId }: VersionRow) {
    const { context, args, changes } = parts;
    const { maxParallel: _workers, tenant: _tenant, ...rest } = spec;
    const limits = { ...spec.limits, timeoutSeconds: spec.limits.timeoutSeconds + SHARD_GRACE_SECONDS, outputMiB: REPORT_MIB };
    const idleSeconds = (spec.worker?.idleSeconds ?? 0) + 300;
    this.id = jobIdIn(partitionOf(args.id), () => context.random());
    this.#parts = parts;
    this.#spec = { ...rest, name: changes.row.name, limits, maxFailures: 1, open: { idleSeconds, calls: CALLS }, deployment: args.id };
    const role = spec.byAdmin === true ? 'admin' : 'submitter';
    this.#by = { tenant: changes.row.tenant, name: owner, role, isGrid: true, ...(keyId !== undefined && { keyId }) };
  }

  /** Runs the batch in the job's worker. The first call submits the job. Never rejects. */
  async run(batch: Batch): Promise<ShardResult> {
    const { jobs } = this.#parts.args;
    const number = this.#calls++;
    const input = Buffer.from(JSON.stringify(batch));
    try {
      if (number === 0) await this.#retrying(() => (this.#submitted = jobs.submit({ id: this.id, spec: this.#spec }, this.#by)));
      const isInline = input.length <= MAX_LEASE_BYTES;
      const shard = isInline ? { inputBase64: input.toString('base64') } : { input: await this.#retrying(() => this.#store(input)) };
      for (;;) {
        const call = { id: String(number), shard, waitMs: CALL_WAIT_MS };
        const { result, stored, shards } = await this.#retrying(() => jobs.call(this.id, call, this.#by));
        this.shards = shards;
        if (result === undefined) continue;
        if (stored) this.bytes += input.length + (result.state === 'done' ? result.output.size : 0);
        return await this.#retrying(() => this.#read(result, stored));
      }
    } catch (error) {
      // Only an error that names a field of the request (`path`) would recur with another job.
      if (!isListed(error) || error.code === 'CONFLICT' || error.path === undefined) return this.#ended();
      return { type: 'ended', reason: error.message, isFinal: true };
    }
  }

  /** Ends `run`. Resolves when the job exists, or never will. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#submitted?.catch(() => undefined);
  }

  async #ended(): Promise<ShardResult> {
    const job = await this.#retrying(() => this.#parts.args.services.store.findJob(this.id)).catch(() => null);
    return { type: 'ended', reason: job?.reason ?? 'the job of a worker was ended', isFinal: job?.state === 'failed' };
  }

  async #retrying<T>(request: () => Promise<T>): Promise<T> {
    const { context, args } = this.#parts;
    while (!this.#isClosed) {
      try {
        return await request();
      } catch (error) {
        if (statusOf(error) < 500) throw error;
        args.services.log.debug({ job: this.id, error }, 'a request for the worker of a deployment is repeated');
        await new Promise<void>((resolve) => context.after(RETRY_MS, resolve));
      }
    }
    throw new Error(`job ${this.id} is closed`);
  }

  async #store(bytes: Uint8Array): Promise<ObjectRef> {
    const { context, args } = this.#parts;
    const input = { sha256: sha256Hex(bytes), size: bytes.length };
    // The grant comes first, so that a sweep does not delete the bytes.
    await args.services.store.grantObjects(this.#by.tenant, [input], context.clock.wall());
    await args.services.objects.put(bytes, input);
    if (this.objects.at(-1) !== input.sha256) this.objects.push(input.sha256);
    return input;
  }

  async #read(result: FinishedShard, isStored: boolean): Promise<ShardResult> {
    const ran = { device: result.device, seconds: result.seconds ?? 0 };
    if (result.state === 'failed') {
      const { reason, failure } = result;
      // A failure outside the worker, such as that of a download, is not the fault of an entity or of the module.
      return failure?.worker === undefined ? { type: 'ended', reason, isFinal: false } : { type: 'failed', reason, failure, ...ran };
    }
    const { output, outputBase64 } = result;
    if (output.size > REPORT_MIB * MIB) return { type: 'failed', reason: `the report of its worker exceeds ${REPORT_MIB} MiB`, ...ran };
    const object = outputBase64 === undefined ? await this.#parts.args.services.objects.open(output.sha256) : null;
    const bytes = object === null ? Buffer.from(outputBase64 ?? '', 'base64') : await buffer(object.stream);
    if (bytes.length !== output.size) throw new GridError('OBJECT_MISSING', 'the report of a worker is missing or incomplete');
    const report = parseReport(bytes);
    if (report === null) return { type: 'failed', reason: 'the report of its worker is invalid: it does not match the schema', ...ran };
    // The object is noted for deletion only after these checks, because a machine could name any object as its output.
    if (isStored && output.size > INLINE_LIMIT) this.objects.push(output.sha256);
    return { type: 'report', report, ...ran };
  }
}
