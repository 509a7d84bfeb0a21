import { z } from 'zod';

import { JobSpec } from '../jobs/job-spec.ts';
import { Limits } from '../jobs/spec/limits.ts';
import { isVerified } from '../jobs/spec/trust.ts';
import { ServerOrder } from './model-server.ts';

/** The fields of a job that concern results, other jobs or another kind of program. */
const REFUSED = ['worker', 'open', 'publish', 'outputs', 'merge', 'checkpoint', 'cache', 'needs', 'from', 'deadlineSeconds'] as const;

/** The body of `PUT /api/models/:name/server`. */
export const ServeModel = z
  .strictObject({
    ...ServerOrder.pick({ port: true, startSeconds: true, serverModel: true }).shape,
    /** The job of one replica. Its default time limit does not apply. */
    spec: JobSpec,
    /** How long a replica stays without requests. Default: 1,800. */
    idleSeconds: z.int().min(1).max(86_400).optional(),
    /** Replaces the time limit in `spec`. */
    timeoutSeconds: Limits.shape.timeoutSeconds.unwrap().optional(),
  })
  .superRefine(({ spec }, context) => {
    const refuse = (field: string, message: string): void => context.addIssue({ code: 'custom', path: ['spec', field], message });
    for (const field of REFUSED) if (spec[field] !== undefined) refuse(field, 'does not apply to a model server: leave it out');
    if (spec.run === undefined) refuse('run', 'a model server is a command: give it here');
    if (!('count' in spec.shards) || spec.shards.count !== 1 || 'outputsOf' in spec.shards)
      refuse('shards', 'a replica has one shard, and the grid adds replicas itself');
    if (isVerified(spec)) refuse('quorum', 'a model server has no result to verify: leave out quorum and trust');
    if (spec.constraints?.os?.some((os) => os !== 'linux') === true) refuse('constraints', 'a model server needs Linux: leave out os');
  });
export type ServeModel = z.infer<typeof ServeModel>;
