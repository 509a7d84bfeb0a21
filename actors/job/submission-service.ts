import type { Services } from '#actors/services.ts';
import { checkBuckets } from '#actors/services/buckets/bucket-access.ts';
import { checkEnvironment } from '#actors/services/environments/check-environment.ts';
import { provideEnvironment } from '#actors/services/environments/provide-environment.ts';
import { storeTargets } from '#actors/services/notices/targets.ts';
import { checkParts } from '#actors/services/ownership/check-parts.ts';
import { claimingOf, type ClaimingTenant, requireObjects } from '#actors/services/ownership/claim-objects.ts';
import { requireOwner } from '#actors/services/ownership/require-owner.ts';
import type { JobSummary } from '#contract/api/live.ts';
import { isOwnerOrAdmin, mayChange } from '#contract/api/owner-check.ts';
import type { Person } from '#contract/api/person.ts';
import type { RepairRequest, RetryChanges } from '#contract/api/retry.ts';
import { CMD_FIX } from '#contract/jobs/cmd-line.ts';
import { mapShardCount, needsOf, type JobSpec } from '#contract/jobs/job-spec.ts';
import type { JobWarning } from '#contract/jobs/job-warnings.ts';
import { outlivesFailure, SKIPPED } from '#contract/jobs/needs.ts';
import { takesShards } from '#contract/jobs/open-job.ts';
import { isVisibleTo } from '#contract/jobs/private-job.ts';
import { systemName } from '#contract/jobs/requirements.ts';
import { cmdRefusal, substitutionCheck } from '#contract/jobs/shard-command.ts';
import type { TableRow } from '#contract/jobs/shard-table.ts';
import { objectsOfSpec, sharedObjectsOf } from '#contract/jobs/spec-objects.ts';
import { policyOf } from '#contract/jobs/spec/job-policy.ts';
import { isVerified } from '#contract/jobs/spec/trust.ts';
import { MAX_INLINE_SHARDS } from '#contract/primitives.ts';
import type { Clock } from '#runtime/actor/host.ts';
import { GridError } from '#runtime/errors.ts';
import { emptyTally } from '#store/job-tally.ts';
import type { InheritedShard, JobRow } from '#store/rows.ts';
import { partitionOf } from '#store/rules/partition.ts';

import { modelReplacement } from './retry/called-models.ts';
import { TableRows } from './attempts/table-rows.ts';
import { checkUses, loweredPriorityWarning } from './check-limits.ts';
import { checkModules } from './check-module.ts';
import { checkAccess } from './grant-access.ts';
import { hasLostOutputs, UNRELIABLE } from './inheritance.ts';
import { outputCount, specForRerun } from './job-needs.ts';
import { shareObjects } from './job-objects.ts';
import { checkPools, withPoolsOf } from './job-pools.ts';
import { isFinal } from './job.state.ts';
import type { JobService, JobRoutes, Submitter } from './jobs.protocol.ts';
import { checkLocalSandbox, withAuthor, withDefaultSystem } from './local-agent-work.ts';
import { requireJob } from './require-job.ts';
import { checkRepair, checkRepairable, repairIdOf, withSettings } from './retry/repair.ts';
import { checkRepeatable, withChanges, withInheritance } from './retry/retry-spec.ts';
import { isMadeFrom } from './same-spec.ts';
import { withWorkspace } from './sessions/continue-session.ts';
import { withJoinedTimes } from './sources/source-times.ts';
import { reportUpload } from './upload/report-upload.ts';
import { retryError, uploadAtSubmission } from './upload/upload-rules.ts';
import { jobSummary } from './views/job-view.ts';

const digestsOf = (targets: JobRow['notify'] = []): string => targets.map(({ on, digest }) => on + digest).join();

/** What the coordinator has decided about a submission. */
interface Decided {
  readonly isByAdmin: boolean;
  readonly inherited?: readonly InheritedShard[] | undefined;
  readonly warning?: JobWarning | undefined;
  readonly retried?: JobRow;
}

/** The tenant that will own the job. A spec may name another tenant when an administrator submits it. */
function tenantOf({ tenant }: JobSpec, by: Submitter): string {
  if (tenant === undefined || tenant === by.tenant) return by.tenant;
  if (by.role === 'admin') return tenant;
  throw new GridError('FORBIDDEN', `tenant: the key belongs to ${by.tenant}, not to ${tenant}`, {
    path: 'tenant',
    fix: 'omit tenant, or use an admin key',
  });
}

/** @throws GridError BAD_SPEC, OBJECT_MISSING */
async function checkShardValues(spec: JobSpec, objects: Services['objects']): Promise<void> {
  if (typeof spec.run === 'string' && spec.constraints?.os?.every((system) => system === 'win32') === true) {
    const fix = "give the command as a list, such as [python, main.py], or [cmd, /c, 'dir /b > list.txt'] for text that cmd.exe runs";
    throw new GridError('BAD_SPEC', 'shell text is for /bin/sh, which Windows does not have', { path: 'run', fix });
  }
  const tooLong = substitutionCheck(spec);
  function checkCmd(row: TableRow | null): null {
    const refusal = cmdRefusal(spec, row);
    if (refusal !== null) throw new GridError('BAD_SPEC', refusal, { path: 'run', fix: CMD_FIX });
    return null;
  }
  if ('table' in spec.shards) return new TableRows(objects, spec.shards.table).check((row) => tooLong(row) ?? checkCmd(row));
  const problem = 'grid' in spec.shards ? tooLong(null) : null;
  if (problem !== null) throw new GridError('BAD_SPEC', `the parameter grid is invalid: ${problem}`, { path: 'shards.grid' });
  checkCmd(null);
}

/** Checks that the job's dependencies exist and can still succeed, and takes the number of its inputs and its pools from them. */
async function withDependenciesChecked(store: Services['store'], spec: JobSpec, tenant: string, by: Submitter): Promise<JobSpec> {
  const path = (id: string): string => {
    const field = (['from', 'needs'] as const).find((name) => spec[name]?.includes(id));
    return field === undefined ? 'shards.outputsOf' : `${field}[${spec[field]?.indexOf(id)}]`;
  };
  let { shards } = spec;
  const sources: JobSpec[] = [];
  for (const id of needsOf(spec)) {
    const job = await store.findJob(id);
    const fix = `\`corpgrid jobs\` lists them; a job that was deleted, or that belongs to another tenant than ${tenant}, cannot be used`;
    if (job === null || !isVisibleTo(tenant, job.id, job.tenant))
      throw new GridError('NOT_FOUND', `${path(id)}: no job ${id}`, { path: path(id), fix });
    requireOwner(by, job.submittedBy, `${path(id)}: job ${id}`);
    // A schedule's run gets all its steps, also if an early one has failed before the others are submitted.
    const toleratesFailure = outlivesFailure(spec, id) || job.reason === SKIPPED || spec.schedule !== undefined;
    if ((job.state === 'failed' || job.state === 'cancelled') && !toleratesFailure) {
      const again = `\`corpgrid jobs ${id}\` says why; retry it or submit it again, and use the new id`;
      throw new GridError('CONFLICT', `${path(id)}: job ${id} is ${job.state}: it will never be done`, { path: path(id), fix: again });
    }
    if (spec.from?.includes(id) === true) sources.push(job.spec);
    if (!('outputsOf' in spec.shards) || spec.shards.outputsOf !== id) continue;
    sources.push(job.spec);
    const count = outputCount(job.spec);
    if (count === 0) {
      const fix = takesShards(job.spec) ? 'submit this job after that one was closed, or use `from`' : 'name another job';
      throw new GridError('CONFLICT', `shards.outputsOf: job ${id} is an open job without a fixed number of outputs`, {
        path: path(id),
        fix,
      });
    }
    if (count > MAX_INLINE_SHARDS || (spec.shards.count ?? count) !== count) {
      const limitText = count > MAX_INLINE_SHARDS ? `; the limit is ${MAX_INLINE_SHARDS}` : `, but shards.count is ${spec.shards.count}`;
      throw new GridError('BAD_SPEC', `shards.outputsOf: job ${id} has ${count} outputs${limitText}`, {
        path: 'shards.outputsOf',
        fix: count > MAX_INLINE_SHARDS ? 'give that job a merge step, or fewer shards' : 'omit shards.count',
      });
    }
    shards = { outputsOf: id, count };
  }
  const fromSecrets = sources.some((source) => source.secrets !== undefined || source.fromSecrets === true);
  return withPoolsOf(sources, { ...spec, shards, ...(fromSecrets && { fromSecrets }) });
}

/** The checks of a spec that do not depend on other jobs. It claims the `needed` objects, and returns the spec with its modules checked. */
export async function admitSpec(
  services: Services,
  spec: JobSpec,
  claiming: ClaimingTenant & { readonly owner: string },
  at: number,
  needed = objectsOfSpec(spec),
): Promise<JobSpec> {
  const owner = { tenant: claiming.tenant, name: claiming.owner };
  await checkAccess(services, owner, spec);
  if (policyOf(spec).needsExec && (await services.store.tenantPolicies()).get(claiming.tenant)?.forbidExec === true)
    throw new GridError('FORBIDDEN', `a session needs exec, which an admin has forbidden for the tenant ${claiming.tenant}`, {
      path: 'publish',
      fix: `ask an admin to run \`corpgrid tenants set ${claiming.tenant} --exec allow\``,
    });
  await checkUses(services.store, spec);
  await checkBuckets(services, owner, spec);
  checkParts(spec);
  await requireObjects(services, claiming, needed, at);
  const checked = await checkModules(spec, services.objects);
  await checkShardValues(checked, services.objects);
  await checkEnvironment(checked.builtEnvironment, services.objects);
  return checked;
}

/** Records how a job's programs run, because a stored job may have run in another way. */
function withProcessRules({ exactCores: _earlier, ...spec }: JobSpec): JobSpec {
  return { ...spec, regularInputs: true, ...(isVerified(spec) && { exactCores: true }) };
}

/** A name can mean another secret later, or for another person, and `cache` must not reuse a result across those. */
async function withSecretVersions({ secrets }: Services, { secretVersions: _earlier, ...spec }: JobSpec, owner: Person): Promise<JobSpec> {
  if (spec.cache !== true || spec.secrets === undefined) return spec;
  const usable = await secrets.usableBy(owner);
  const used = spec.secrets.flatMap((name) => usable.find((row) => row.name === name) ?? []);
  return { ...spec, secretVersions: used.map(({ name, updatedBy, updatedAt }) => `${name} ${updatedBy} ${updatedAt}`).sort() };
}

/** The part of the JobService that checks and creates jobs. */
export function createSubmissionService(
  services: Services,
  jobs: JobRoutes,
  clock: Clock,
): Pick<JobService, 'submit' | 'reportUpload' | 'retry' | 'repair' | 'environment'> {
  const { store } = services;

  async function submit(
    submission: Parameters<JobService['submit']>[0],
    by: Submitter,
    { isByAdmin, inherited, warning: decided, retried }: Decided,
  ): Promise<JobSummary> {
    const { id } = submission;
    const tenant = tenantOf(submission.spec, by);
    const sent = await withDependenciesChecked(store, await withAuthor(services, submission.spec, tenant, isByAdmin), tenant, by);
    const upload = submission.upload && uploadAtSubmission(sent, submission.upload, clock.wall());
    const needed = upload?.finishedAt === null ? sharedObjectsOf(sent) : objectsOfSpec(sent);
    // A job that an admin retries stays its owner's.
    const owner = by.role === 'admin' && retried !== undefined ? retried.submittedBy : by.name;
    const admitted = await admitSpec(services, sent, { ...claimingOf(by, tenant), owner }, clock.wall(), needed);
    const checked = await withWorkspace(services, admitted, { id, owner: { tenant, name: by.name }, retried }, clock.wall());
    const notify = submission.targets ?? (await storeTargets(services, tenant, submission.notify, clock.wall()));
    const spec =
      checked.kind === 'process' ? await withSecretVersions(services, withProcessRules(checked), { tenant, name: owner }) : checked;
    const epoch = services.epochs.get(partitionOf(id));
    if (epoch === undefined) throw new GridError('UNREACHABLE', 'no coordinator owns the work yet', { fix: 'try again in a few seconds' });
    const submittedKey = spec.network?.grid === true ? (owner === by.name ? by.keyId : retried?.submittedKey) : undefined;
    const { created, job } = await store.createJob(
      {
        id,
        tenant,
        submittedBy: owner,
        submittedKey,
        spec,
        notify,
        at: clock.wall(),
        ...(inherited && { inherited }),
        ...(upload && { upload }),
      },
      epoch,
    );
    if (job.tenant !== tenant || !(by.isGrid ?? mayChange(by, job.submittedBy)))
      throw new GridError('CONFLICT', 'this job id is taken', { path: 'id', fix: 'use a fresh random UUID' });
    if (!created && (!isMadeFrom(job.spec, spec) || digestsOf(job.notify) !== digestsOf(notify))) {
      throw new GridError('CONFLICT', `id: job ${id} already exists with a different spec`, { path: 'id', fix: 'use a fresh random UUID' });
    }
    if (inherited && retried?.calledModels) await store.addCalledModels(id, retried.calledModels);
    const warnings = [decided ?? [], (created && loweredPriorityWarning(job)) || []].flat();
    if (created && warnings.length > 0) await store.saveWarnings(id, warnings);
    if (!isFinal(job.state)) jobs.created(id);
    const provisional = inherited?.length ?? 0;
    const counts = { ...emptyTally().counts, pending: mapShardCount(spec) - provisional, provisional, blocked: spec.merge ? 1 : 0 };
    return jobSummary({ warnings, ...job }, { counts, votes: 0 });
  }

  async function submitAgain(
    row: JobRow,
    id: string,
    by: Submitter,
    changes: RetryChanges,
    failedOnly: boolean,
    repair?: RepairRequest,
  ): Promise<JobSummary> {
    const { tenant } = row;
    await shareObjects(store, row, by, clock.wall());
    const earlier = { ...(await specForRerun(store, row)), tenant };
    const wanted = withChanges(repair ? { ...withSettings(earlier, repair), repairOf: row.id } : earlier, changes);
    if (repair) await checkRepair(store, row.spec, wanted, tenant);
    // `withInheritance` reads the new table, and `withJoinedTimes` the new file times. The tenant must own both.
    const hasOtherTimes = wanted.fileTimes?.sha256 !== row.spec.fileTimes?.sha256;
    if (changes.table !== undefined || hasOtherTimes)
      await requireObjects(services, claimingOf(by, tenant), objectsOfSpec(wanted), clock.wall());
    const changed = hasOtherTimes ? await withJoinedTimes(services, tenant, wanted, clock.wall()) : wanted;
    const objection = failedOnly && (row.isUnreliable === true ? UNRELIABLE : await modelReplacement(services, row));
    const { spec, inherited } =
      failedOnly && !objection && policyOf(changed).retry !== 'continue'
        ? await withInheritance(services, row, changed, clock.wall(), repair && new Set(repair.shards))
        : { spec: changed };
    return submit({ id, spec, targets: row.notify }, by, {
      isByAdmin: by.role === 'admin' && row.spec.byAdmin === true,
      retried: row,
      inherited,
      warning: objection ? { code: 'unreliable', text: `no result of job ${row.id} is kept, because ${objection}` } : undefined,
    }).catch((error: unknown) => Promise.reject(retryError(row, error)));
  }

  return {
    async submit(submission, by) {
      // A retry skips this check, and keeps its pools even if some have been closed to it since.
      await checkPools(store, tenantOf(submission.spec, by), submission.spec.constraints?.pools);
      await checkLocalSandbox(services, submission.spec);
      const spec = await withDefaultSystem(services, submission.spec);
      const [system] = spec === submission.spec ? [] : (spec.constraints?.os ?? []);
      const warning: JobWarning | undefined = system && {
        code: 'system',
        text: `it runs on ${systemName(system)}, like the grid’s only machine; once another joins, the default is Linux`,
        isNote: true,
      };
      return submit({ ...submission, spec }, by, { isByAdmin: by.role === 'admin', warning });
    },
    reportUpload: (id, report, { tenant, name, role, sharesWork }) =>
      reportUpload(services, jobs, id, { ...report, by: { tenant, name, role, sharesWork } }, clock.wall()),
    async retry(job, id, by, failedOnly = false, changes = {}) {
      const row = await requireJob(store, job, by.role === 'admin' ? null : by.tenant);
      const { state } = row;
      checkRepeatable(row);
      if (row.spec.continue === true) requireOwner(by, row.submittedBy, 'the home folder of this session', isOwnerOrAdmin);
      if (
        !isFinal(state) ||
        (state === 'done' && policyOf(row.spec).retry === 'repeat' && !(await hasLostOutputs(services, row, clock.wall())))
      ) {
        throw new GridError(
          'CONFLICT',
          `job ${job} is ${state}: only failed or cancelled jobs can be retried, and those with a lost output`,
          {
            fix: isFinal(state) ? 'submit its file again for another run' : 'wait until it has finished, or cancel it',
          },
        );
      }
      return submitAgain(row, id, by, changes, failedOnly);
    },
    async repair(job, by, request) {
      const row = await requireJob(store, job, by.role === 'admin' ? null : by.tenant);
      checkRepairable(row, by);
      return submitAgain(row, repairIdOf(row.id), by, { bundles: request.bundles, fileTimes: request.fileTimes }, true, request);
    },
    async environment(wanted, id, by) {
      await checkPools(store, by.tenant, wanted.pools);
      // The id of a new build is a hash of `id` and of this number, which only has to differ between claims.
      let claims = 0;
      const resolver = { services, at: clock.wall(), random: () => (claims += 1), created: (build: string) => void jobs.created(build) };
      return provideEnvironment(resolver, { id, tenant: by.tenant, submittedBy: by.name }, wanted, by.role === 'admin');
    },
  };
}
