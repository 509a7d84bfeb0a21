import type { Services } from '#actors/services.ts';
import type { Person } from '#contract/api/person.ts';
import { connectArguments } from '#contract/exec/connect-arguments.ts';
import { isSession } from '#contract/exec/session.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { shortId } from '#contract/jobs/short-id.ts';
import { GridError } from '#runtime/errors.ts';
import { parentsOf } from '#runtime/files/relative-path.ts';
import type { JobRow } from '#store/rows.ts';

import { withPoolsOf } from '../job-pools.ts';
import { lastSaveOf, storeWorkspace, workspaceOf } from './saved-workspace.ts';

const MAX_SEARCHED_SESSIONS = 100;

/** A person's newest session in a folder, except those that ended before their program started. */
export async function lastSessionOf({ store }: Services, { tenant, name }: Person, project: string, at: number): Promise<JobRow | null> {
  for (const { id, state, finishedAt } of await store.listJobs({ tenant, by: name, project, limit: MAX_SEARCHED_SESSIONS }, at)) {
    const { save, outputs } = await lastSaveOf(store, id);
    if (finishedAt === null || state === 'done' || (save ?? outputs) !== undefined) return store.findJob(id);
  }
  return null;
}

/**
 * Gives a new session the work of the job that it retries or continues.
 *
 * @throws GridError CONFLICT if that job has not ended; OBJECT_MISSING
 */
export async function withWorkspace(
  services: Services,
  given: JobSpec,
  { id, owner, retried }: { readonly id: string; readonly owner: Person; readonly retried: JobRow | undefined },
  at: number,
): Promise<JobSpec> {
  if (!isSession(given)) return given;
  const { project } = given;
  const spec = { ...given, ...(project && { project: { id: project.id } }) };
  const repeated = await services.store.findJob(id);
  if (repeated?.tenant === owner.tenant) return withPoolsOf(repeated.spec.workspace?.from === undefined ? [] : [repeated.spec], spec);
  if (spec.continue === true && project === undefined)
    throw new GridError('BAD_SPEC', 'continue: the job names no folder to continue', {
      path: 'continue',
      fix: 'submit it with the CLI or the SDK',
    });
  const earlier = retried ?? (spec.continue === true && project ? await lastSessionOf(services, owner, project.id, at) : null);
  if (earlier?.finishedAt === null) {
    const name = shortId(earlier.id);
    throw new GridError('CONFLICT', `your last session in this folder, ${name}, has not ended`, {
      fix: `connect to it with \`corpgrid ${connectArguments(name, earlier.spec.publish ?? [])}\`, or end it with \`corpgrid cancel ${name}\``,
    });
  }
  let saved = earlier && (await workspaceOf(services, earlier, at));
  if (earlier === null || saved === null) return { ...spec, workspace: { start: [] } };
  if (project?.superseded?.workspace === saved.objects[0].sha256) {
    const superseded = new Set(project.superseded.paths);
    const changes = saved.list.changes.filter(({ path }) => !parentsOf(`${path}/`).some((name) => superseded.has(name)));
    saved = await storeWorkspace(services, { ...saved.list, changes }, saved.objects.slice(1), at);
  }
  await services.store.recordObjects(saved.objects, at);
  return withPoolsOf([earlier.spec], { ...spec, workspace: { from: earlier.id, start: saved.objects } });
}
