import type { OwnerAccess } from '#agent/access/job-access.ts';
import { createFolderCheck, FOLDER_PROBLEMS } from '#agent/access/shared-folders.ts';
import { realHost } from '#runtime/host.ts';

import { fail, type Finding, ok, runCheck, type Verdict } from './finding.ts';

function describeHosts(owner: OwnerAccess | undefined): Verdict {
  if (process.platform !== 'linux') return ok('jobs with a network, shared folders or secrets run only on Linux agents');
  if (owner === undefined) return ok('jobs reach only the hosts and folders that an agent names with --allow-host and --share');
  return ok(owner.hosts.length === 0 ? 'jobs may reach no host; --allow-host changes that' : `jobs may ask for ${owner.hosts.join(', ')}`);
}

/** Checks what jobs may reach. `owner` has the `--allow-host` and `--share` options, which only a joined machine has saved. */
export function checkJobAccess(owner?: OwnerAccess): Promise<Finding[]> {
  const check = createFolderCheck(realHost().scheduler);
  const folders = (owner?.folders ?? []).map(({ name, path, tenants }) =>
    runCheck(`shared folder ${name}`, async () => {
      const { state } = await check(path);
      if (state === 'ready') return ok(`${path} is read-only at /data/${name} for the tenants ${tenants.join(', ')}`);
      return fail(`${path} ${FOLDER_PROBLEMS[state]}`, 'mount it and let the agent’s user read it, or remove it from --share');
    }),
  );
  return Promise.all([runCheck('job access', () => describeHosts(owner)), ...folders]);
}
