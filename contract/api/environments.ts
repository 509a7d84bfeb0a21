import { z } from 'zod';

import { BuiltEnvironment, EnvironmentOrder, EnvironmentPlatform } from '../environments/built-environment.ts';
import { EnvironmentRequest } from '../environments/environment-request.ts';
import { MAX_JOB_POOLS, PoolName } from '../pools/pool-names.ts';
import { DeviceId, JobId, Sha256 } from '../primitives.ts';

/** An entry of a tenant's cache of environments. */
export const EnvironmentSummary = z.strictObject({
  /** The same tenant, platform and request always have the same id. */
  id: Sha256,
  tenant: z.string(),
  /** A one-line description of the requested environment. */
  name: z.string(),
  platform: EnvironmentPlatform,
  state: z.enum(['building', 'ready']),
  /** The build job, which has the logs. */
  build: JobId,
  /** Null while it is being built. Its `id` is the hash that receipts name. */
  built: BuiltEnvironment.nullable(),
  /** The device that built it. Once that is revoked, the next job that asks for the environment builds it again. */
  builder: DeviceId.nullable(),
  createdAt: z.number(),
  usedAt: z.number(),
});
export type EnvironmentSummary = z.infer<typeof EnvironmentSummary>;

/** The body of `POST /api/environments`. */
export const WantedEnvironment = z.strictObject({
  environment: EnvironmentRequest,
  platform: EnvironmentPlatform,
  /** The pools of the job, whose builders alone may see the request. */
  pools: z.array(PoolName).min(1).max(MAX_JOB_POOLS).optional(),
});
export type WantedEnvironment = z.infer<typeof WantedEnvironment>;

/** `order` has the address of the archive. It is absent until the job `build` is done. */
export const ProvidedEnvironment = z.strictObject({ build: JobId, order: EnvironmentOrder.optional() });
export type ProvidedEnvironment = z.infer<typeof ProvidedEnvironment>;

/** The environment of a job. `id` and `build` are absent until the coordinator has looked it up, and `hash` until it is ready. */
export const JobEnvironment = z.strictObject({ name: z.string(), id: Sha256.optional(), build: JobId.optional(), hash: Sha256.optional() });

export const Builder = z.strictObject({ id: DeviceId, name: z.string(), state: z.string(), arch: z.string().nullable() });
export type Builder = z.infer<typeof Builder>;

/** Why a build is cancelled if it has not started when another takes its place. Those who wait for it ask for the environment again. */
export const REPLACED_BUILD = 'another build of the same environment has replaced it; a new request uses that one';
