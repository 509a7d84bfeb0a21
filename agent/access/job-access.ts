import { realpath } from 'node:fs/promises';

import type { DriverResult, JobRunner, PreparedProcess } from '#agent/drivers/driver.ts';
import { accessBlock, type AccessOffer, type AccessOrder, Credentials } from '#contract/agent/access-order.ts';
import type { Scheduler } from '#runtime/actor/host.ts';
import { GridError } from '#runtime/errors.ts';
import { createRecipient } from '#runtime/identity/encryption.ts';
import type { Log } from '#runtime/observe/log.ts';

import { withGrant } from './grant-request.ts';
import { createFolderCheck, FOLDER_PROBLEMS, type SharedFolder, sharingProblem } from './shared-folders.ts';

/** What the machine's owner lets jobs reach. */
export interface OwnerAccess {
  readonly hosts: readonly string[];
  readonly folders: readonly SharedFolder[];
}

export interface JobAccess {
  /** Undefined on systems whose sandbox cannot provide such access. */
  readonly offer: AccessOffer | undefined;
  /** Wraps a runner, so that each attempt gets the hosts, shared folders and secrets that its `access` field asks for. */
  applyTo(runner: JobRunner, gridUrl: () => string): JobRunner;
}

export interface AccessContext {
  readonly stateFolder: string;
  readonly scheduler: Pick<Scheduler, 'after'>;
  readonly log: Pick<Log, 'warn'>;
  readonly platform?: NodeJS.Platform;
}

/** @throws GridError BAD_CONFIGURATION for a folder that does not exist or must not be shared. One that hangs is only logged. */
export async function openJobAccess(owner: OwnerAccess | undefined, context: AccessContext): Promise<JobAccess> {
  const { hosts = [], folders = [] } = owner ?? {};
  if ((context.platform ?? process.platform) !== 'linux') {
    if (hosts.length + folders.length === 0) return { offer: undefined, applyTo: (runner) => runner };
    const path = hosts.length > 0 ? '--allow-host' : '--share';
    throw new GridError('BAD_CONFIGURATION', 'only Linux agents give jobs a network or shared folders', { path, fix: `leave ${path} out` });
  }
  const stateFolder = await realpath(context.stateFolder);
  const checkFolder = createFolderCheck(context.scheduler);
  const recipient = createRecipient();
  const offer = {
    hosts: [...hosts],
    folders: folders.map(({ name, tenants }) => ({ name, tenants: [...tenants] })),
    encryptionKey: recipient.publicKey,
  };

  /** Checked again for every attempt, because a share can go away and a link can change. */
  async function locate({ name, path }: SharedFolder): Promise<{ name: string; path: string; problem: string | null }> {
    const found = await checkFolder(path);
    return found.state === 'ready'
      ? { name, path: found.path, problem: sharingProblem(found.path, stateFolder) }
      : { name, path, problem: FOLDER_PROBLEMS[found.state] };
  }

  for (const { path, problem } of await Promise.all(folders.map(locate))) {
    if (problem === FOLDER_PROBLEMS.hanging) context.log.warn({ path }, `a shared folder ${problem}; jobs cannot use it until it does`);
    else if (problem !== null)
      throw new GridError('BAD_CONFIGURATION', `${path} ${problem}`, { path: '--share', fix: 'give a folder that holds only data' });
  }

  /** @throws for a fault of the machine, so that the attempt moves to another one */
  async function grantAccess(request: PreparedProcess, order: AccessOrder, job: string, gridUrl: () => string): Promise<PreparedProcess> {
    // Placement has checked the rules of the machine's owner too, but the agent does not rely on that.
    if (accessBlock({ ...order, hasSecrets: false }, offer, false) !== null) {
      throw new Error('the owner of this machine does not allow the job’s hosts or shared folders');
    }
    const json = order.credentials === undefined ? '{"secrets":[]}' : recipient.decrypt(order.credentials, job);
    if (json === null) throw new Error('the attempt’s credentials were encrypted for an earlier start of this agent');
    const sharedFolders = await Promise.all(folders.filter(({ name }) => order.mounts.includes(name)).map(locate));
    const broken = sharedFolders.find(({ problem }) => problem !== null);
    if (broken !== undefined) throw new Error(`the shared folder ${broken.name} of this machine ${broken.problem}`);
    return withGrant({ ...request, sharedFolders }, { ...order, ...Credentials.parse(JSON.parse(json)), ownerHosts: hosts, gridUrl });
  }

  return {
    offer,
    applyTo: (runner, gridUrl) => ({
      async run({ access, ...request }): Promise<DriverResult> {
        if (access === undefined || request.process === undefined) return runner.run(request);
        const process = await grantAccess(request.process, access, request.job ?? '', gridUrl).catch((error: unknown) => error as Error);
        return process instanceof Error ? { ok: false, reason: process.message, machineFailed: true } : runner.run({ ...request, process });
      },
    }),
  };
}
