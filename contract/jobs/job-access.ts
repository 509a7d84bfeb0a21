import { z } from 'zod';

import { HostPattern, MAX_HOST_PATTERNS, splitPattern } from './host-pattern.ts';
import { VariableName } from './process-fields.ts';

/** What a command may reach outside its sandbox: hosts, the grid's models, shared folders and secrets (docs/jobs/job-access.md). */

export const MAX_MOUNTS = 16;
export const MAX_JOB_SECRETS = 32;

const WantedHost = HostPattern.refine(
  (pattern) => splitPattern(pattern)[0] !== '*',
  'a job must name the host or its domain, as in `db.example.com:5432`, `db.example.com:*` or `*.example.com`',
);

export const JobNetwork = z.strictObject({
  /** Reached through the agent's proxy. */
  allow: z.array(WantedHost).min(1).max(MAX_HOST_PATTERNS).optional(),
  /** The grid's own models, at `OPENAI_BASE_URL`. */
  grid: z.boolean().optional(),
});
export type JobNetwork = z.infer<typeof JobNetwork>;

export const MountName = z.string().regex(/^[a-z0-9][a-z0-9_-]{0,62}$/, 'expected a name of lower-case letters, digits, - and _');

/** A job finds the value in the environment variable of this name. */
export const SecretName = VariableName;

const isUnique = (names: readonly string[]): boolean => new Set(names).size === names.length;

/** The fields of job specs and job files. */
export const ACCESS_FIELDS = {
  network: JobNetwork.optional(),
  /** Folders that the agent's configuration names. Each is read-only at /data/NAME. */
  mounts: z.array(MountName).min(1).max(MAX_MOUNTS).refine(isUnique, 'a name appears twice').optional(),
  /** Names only: the values are never part of a job. */
  secrets: z.array(SecretName).min(1).max(MAX_JOB_SECRETS).refine(isUnique, 'a name appears twice').optional(),
};
export type AccessFields = z.infer<z.ZodObject<typeof ACCESS_FIELDS>>;

/** Whether the job may change something outside its sandbox, so that two attempts of a shard should not run at the same time. */
export function hasEffects({ network, secrets }: AccessFields): boolean {
  return network?.allow !== undefined || network?.grid === true || secrets !== undefined;
}

/** Whether the job's results may depend on something that its spec and its receipts do not cover. */
export function hasAccess(spec: AccessFields): boolean {
  return hasEffects(spec) || spec.mounts !== undefined;
}

/** Gives an unparsed job with effects the default quorum 1. Returns any other value unchanged. */
export function withEffectDefaults(job: unknown): unknown {
  if (typeof job !== 'object' || job === null || !hasEffects(job)) return job;
  return 'quorum' in job && job.quorum !== undefined ? job : { ...job, quorum: 1 };
}
