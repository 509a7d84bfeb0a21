import { isDeepStrictEqual } from 'node:util';

import { requireOwner } from '#actors/services/ownership/require-owner.ts';
import type { JobSummary } from '#contract/api/live.ts';
import { isOwnerOrAdmin } from '#contract/api/owner-check.ts';
import type { RepairRequest } from '#contract/api/retry.ts';
import { layoutsOf } from '#contract/environments/built-environment.ts';
import { captureIn, hasRoot, localViewIn } from '#contract/environments/capture.ts';
import { explainIssues } from '#contract/explain.ts';
import { isSpecField, JobSpec } from '#contract/jobs/job-spec.ts';
import { policyOf } from '#contract/jobs/spec/job-policy.ts';
import { GridError } from '#runtime/errors.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import type { DeviceRow, JobRow } from '#store/rows.ts';
import type { Store } from '#store/store.ts';

import { checkPools } from '../job-pools.ts';
import { isFinal } from '../job.state.ts';
import type { Submitter } from '../jobs.protocol.ts';
import { asSubmitted } from './retry-spec.ts';

/** A repair repeats the marked shards of a job (decision 0113). Its id follows from that job's, so no table has to link the two. */

export function repairIdOf(job: string): string {
  return sha256Hex(Buffer.from(`repair ${job}`)).replace(/^(.{8})(.{4})(.{3})(.{3})(.{12}).*/, '$1-$2-4$3-8$4-$5');
}

/** A job's results are those of its repair, so a colleague may not submit one. @throws GridError FORBIDDEN, CONFLICT */
export function checkRepairable({ id, spec, state, submittedBy }: JobRow, by: Submitter): void {
  requireOwner(by, submittedBy, `job ${id}`, isOwnerOrAdmin);
  if (localViewIn(spec.env) === undefined || policyOf(spec).retry === 'continue')
    throw new GridError('CONFLICT', `job ${id} is not a batch job with a view of its submitter’s files, so it cannot be repaired`, {
      fix: 'retry it, or submit it again',
    });
  if (!isFinal(state)) throw new GridError('CONFLICT', `job ${id} is ${state}`, { fix: 'wait until it has finished' });
}

/** The job with the settings of its repair. */
export function withSettings(spec: JobSpec, request: RepairRequest): JobSpec {
  const { env = spec.env, run = spec.run, stdin = spec.stdin, constraints = spec.constraints } = request;
  const { environment: _request, builtEnvironment: _built, environmentBuild: _build, environmentForms: _forms, ...bare } = spec;
  return { ...(captureIn(env) === undefined ? spec : bare), env, run, ...(stdin && { stdin }), ...(constraints && { constraints }) };
}

/** Checks the repair like a submission, and that it would not wait for a machine that the grid lacks. @throws GridError BAD_SPEC, CONFLICT */
export async function checkRepair(store: Store, before: JobSpec, spec: JobSpec, tenant: string): Promise<void> {
  const { error } = JobSpec.safeParse(Object.fromEntries(Object.entries(asSubmitted(spec)).filter(([name]) => isSpecField(name))));
  if (error !== undefined) {
    const { path, message } = explainIssues(error);
    throw new GridError('BAD_SPEC', `${path}: ${message}`, { path });
  }
  if (!isDeepStrictEqual(spec.constraints?.pools, before.constraints?.pools)) await checkPools(store, tenant, spec.constraints?.pools);
  const needsRoot = ({ env }: JobSpec): boolean => hasRoot(localViewIn(env));
  const { os, arch } = spec.constraints ?? {};
  if (needsRoot(spec) === needsRoot(before) && isDeepStrictEqual(spec.constraints, before.constraints)) return;
  const fits = ({ capabilities: machine }: DeviceRow): boolean =>
    machine !== null &&
    os?.some((each) => each === machine.os) !== false &&
    arch?.some((each) => each === machine.arch) !== false &&
    (!needsRoot(spec) || layoutsOf(machine.features).includes('root'));
  if ((await store.listDevices()).some(fits)) return;
  const wanted = [arch?.join(' or ') ?? [], needsRoot(spec) ? 'with the full Linux sandbox' : (os?.join(' or ') ?? [])].flat().join(' ');
  throw new GridError('CONFLICT', `the files that the shards lack need a machine that this grid does not have: ${wanted}`);
}

/** The repair of a job, unless it was cancelled for another reason than its own repair. */
async function findRepair(store: Pick<Store, 'findJob'>, job: string): Promise<string | undefined> {
  const repair = await store.findJob(repairIdOf(job));
  if (repair?.spec.repairOf !== job) return undefined;
  return repair.state !== 'cancelled' || (await findRepair(store, repair.id)) !== undefined ? repair.id : undefined;
}

/** Adds `repairedBy`. */
export async function withRepair(store: Pick<Store, 'findJob'>, summary: JobSummary): Promise<JobSummary> {
  const repairedBy = isFinal(summary.state) ? await findRepair(store, summary.id) : undefined;
  return repairedBy === undefined ? summary : { ...summary, repairedBy };
}
