import { z } from 'zod';

/**
 * An open job gets its shards while it runs (docs/reference/open-jobs.md). Its spec has `shards: { appended: true }` until the client
 * closes it, and `shards: { count }` from then on. The inputs of its shards are stored beside the spec.
 */

export const OpenSettings = z.strictObject({
  /** The job is cancelled when its client has not been heard for this long. */
  idleSeconds: z.number().int().min(5).max(86_400).default(300),
  /**
   * The job takes calls, which go straight to a leased worker, instead of appended shards. `emptyInput` is an input for which the worker
   * does nothing: it runs in place of a lease that is no longer needed.
   */
  calls: z.strictObject({ emptyInput: z.string().max(1_000).default('') }).optional(),
});

export const AppendedShards = z.strictObject({ appended: z.literal(true) });

const UNSUPPORTED = {
  stdin: 'each appended shard has its own standard input: share the data as a bundle instead',
  from: 'an open job cannot start with the files of other jobs',
  buckets: 'an open job cannot use buckets',
  changes: 'an open job returns only the files that `outputs` names',
  cache: 'an open job cannot reuse results',
  trust: 'an open job delivers each result at once, so it needs a fixed `quorum`',
  view: 'an open job has no fixed number of tiles',
};

interface OpenFields extends Readonly<Partial<Record<keyof typeof UNSUPPORTED | 'worker' | 'run' | 'onFailure', unknown>>> {
  readonly open?: z.infer<typeof OpenSettings> | undefined;
  readonly shards: object;
}

/** Fills in `shards` of an unparsed open job. Returns any other value unchanged. */
export function withOpenDefaults(job: unknown): unknown {
  if (typeof job !== 'object' || job === null || !('open' in job) || job.open === undefined) return job;
  return 'shards' in job && job.shards !== undefined ? job : { ...job, shards: { appended: true } };
}

export function fitsOpen(spec: OpenFields, context: z.RefinementCtx): void {
  const refuse = (field: string, message: string): void => context.addIssue({ code: 'custom', path: [field], message });
  if (spec.open === undefined) return takesShards(spec) ? refuse('open', 'is missing: only an open job has appended shards') : undefined;
  if (!takesShards(spec)) refuse('shards', 'the shards of an open job are appended later: leave out `shards` or `open`');
  if (spec.run === undefined) refuse('open', 'an open job needs a command in `run`');
  if (spec.open.calls !== undefined && spec.worker === undefined) refuse('open', '`calls` needs a persistent `worker`');
  if (spec.onFailure === 'stop') refuse('onFailure', 'a failed shard does not end an open job: leave this out');
  for (const field of Object.keys(UNSUPPORTED) as (keyof typeof UNSUPPORTED)[]) {
    if (spec[field] !== undefined && spec[field] !== false) refuse(field, UNSUPPORTED[field]);
  }
}

/** Whether this is an open job that its client has not closed. */
export function takesShards({ shards }: Pick<OpenFields, 'shards'>): boolean {
  return 'appended' in shards;
}

/** Returns `next`, with the final shard count of `current` if the job was closed after `next` was derived from its spec. */
export function keepingClosed<Spec extends Pick<OpenFields, 'shards'>>(current: Spec, next: Spec): Spec {
  return takesShards(next) && !takesShards(current) ? { ...next, shards: current.shards } : next;
}
