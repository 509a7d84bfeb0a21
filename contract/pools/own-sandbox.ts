import { z } from 'zod';

import type { JobScope } from './job-scope.ts';
import { ALL_TENANTS, type Membership } from './pool-rules.ts';

/**
 * Whose programs a device may run in the sandbox grade `own`, which does not protect a machine from other people. Placement, the quorum and
 * the DeviceActor ask `ownSandboxBar`. WebAssembly, kernels and models are not affected.
 */

export const OwnSandbox = z.object({
  /** `admins` for the agent of `up --with-agent`. Any other serves the single tenant of its pools. */
  serves: z.enum(['admins', 'tenant']),
  /** Whether the sandbox restricts access to the machine's files, which needs Linux's Landlock. */
  protectsFiles: z.boolean(),
});
export type OwnSandbox = z.infer<typeof OwnSandbox>;

/** The tenant of the keys that `corpgrid up` creates. */
export const OPERATOR_TENANT = 'default';

export type OwnSandboxBar = 'needs' | OwnSandbox['serves'];

/** Why a device with this sandbox may not run the job; null if it may. `mayHave` applies too. */
export function ownSandboxBar(
  own: OwnSandbox | undefined,
  { pools, rules }: Membership,
  { tenant, program }: Pick<JobScope, 'tenant' | 'program'>,
): OwnSandboxBar | null {
  if (own === undefined || program === undefined) return null;
  if (program.needsFullSandbox) return 'needs';
  if (own.serves === 'admins') return program.isByAdmin && tenant === OPERATOR_TENANT ? null : 'admins';
  const admitted = pools.flatMap((pool) => rules.admitted.get(pool) ?? []);
  return admitted.length > 0 && admitted.every((one) => one === tenant && one !== ALL_TENANTS) ? null : 'tenant';
}

export const FULL_SANDBOX_HINT = '`corpgrid doctor` on that machine says how to get the full sandbox';

/** Each text continues "the sandbox grade own, which". */
export const OWN_SANDBOX_BARS: Readonly<Record<OwnSandboxBar, string>> = {
  needs: 'cannot give a command a container image, a shared folder, a network or the grid’s models',
  admins: `runs only what an admin’s key submits for the tenant ${OPERATOR_TENANT}`,
  tenant: 'runs commands only in a pool of a single tenant',
};

export function ownSandboxText({ serves, protectsFiles }: OwnSandbox): string {
  return `"own", which ${OWN_SANDBOX_BARS[serves]}${protectsFiles ? '' : ', and does not protect the machine’s files'}`;
}
