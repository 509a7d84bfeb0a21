import type { Services } from '#actors/services.ts';
import { systemOf } from '#contract/environments/built-environment.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { needsLinux, needsFullSandbox, systemsOf } from '#contract/jobs/job-systems.ts';
import { Constraints, type System } from '#contract/jobs/requirements.ts';
import { FULL_SANDBOX_HINT, OPERATOR_TENANT, OWN_SANDBOX_BARS } from '#contract/pools/own-sandbox.ts';
import { GridError } from '#runtime/errors.ts';

/** What the agent of `up --with-agent` changes about a submission. */

type Grid = Pick<Services<'listDevices'>, 'store' | 'localAgent'>;

/**
 * Records whether only admins have chosen what the job runs. With `byAdmin`, only an admin's key may append shards, so a job that takes
 * appended shards gets it only where the local agent needs it.
 */
export async function withAuthor({ localAgent }: Grid, given: JobSpec, tenant: string, isByAdmin: boolean): Promise<JobSpec> {
  const { byAdmin: _earlier, ...spec } = given;
  if (!isByAdmin || spec.kind !== 'process' || tenant !== OPERATOR_TENANT) return spec;
  return spec.open === undefined || (await localAgent?.hasOwnSandbox) === true ? { ...spec, byAdmin: true } : spec;
}

/** Whether the grid is private, and has never had a device but its local agent. Revoked devices stay in the list. */
async function isAlone({ store, localAgent }: Grid): Promise<boolean> {
  if (localAgent?.isPrivate !== true) return false;
  const devices = await store.listDevices();
  return devices.length <= 1 && devices.every(({ capabilities }) => capabilities === null || capabilities.os === localAgent.system);
}

/** The system of commands that name none, unless that is Linux. */
export async function defaultSystem(grid: Grid): Promise<System | undefined> {
  const system = grid.localAgent?.system;
  return system !== 'linux' && (await isAlone(grid)) ? system : undefined;
}

/** Returns the same object for a job that names a system or a pool, or that the default system could not run. */
export async function withDefaultSystem(grid: Grid, spec: JobSpec): Promise<JobSpec> {
  const { kind, constraints, environment } = spec;
  if (kind !== 'process' || (constraints?.os ?? constraints?.pools) !== undefined || needsLinux(spec)) return spec;
  const system = await defaultSystem(grid);
  if (system === undefined || (environment?.lock !== undefined && systemOf(environment.lock.platform) !== system)) return spec;
  const local = { ...spec, constraints: { ...(constraints ?? Constraints.parse({})), os: [system] } };
  return systemsOf(local)?.length === 0 ? spec : local;
}

/** In any other grid such a job waits for a device with the full sandbox. @throws GridError BAD_SPEC */
export async function checkLocalSandbox(grid: Grid, spec: JobSpec): Promise<void> {
  if (!needsFullSandbox(spec) || (await grid.localAgent?.hasOwnSandbox) !== true || !(await isAlone(grid))) return;
  throw new GridError('BAD_SPEC', `the only machine of this grid has the sandbox grade "own", which ${OWN_SANDBOX_BARS.needs}`, {
    // A deployment gives up only on an error that has a path.
    path: 'sandbox',
    fix: FULL_SANDBOX_HINT,
  });
}
