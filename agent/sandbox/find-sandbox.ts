import { messageOf } from '#runtime/errors.ts';

import { findBubblewrap, type LinuxMachine } from './bubblewrap/find-bubblewrap.ts';
import { withOwnGrade } from './own/own-sandbox.ts';
import { type FoundSandbox } from './sandbox-problem.ts';
import { bareProcess } from './sandbox.ts';

export type { FoundSandbox };

/** `platform` and `arch` default to those of this process. */
export interface SandboxMachine extends LinuxMachine {
  readonly platform?: NodeJS.Platform;
  readonly arch?: string;
}

/**
 * Returns the best sandbox of this machine that passes its self-test. On Linux it takes over the process's cgroup if that was delegated. Never
 * rejects: the last resort is the grade `weak`.
 */
export async function findSandbox(machine: SandboxMachine = {}): Promise<FoundSandbox> {
  const { platform = process.platform, arch = process.arch, workFolder } = machine;
  try {
    if (arch === 'x64' || arch === 'arm64') {
      if (platform === 'linux') return await withOwnGrade(await findBubblewrap(arch, machine), arch, machine);
      if (platform === 'darwin') return await (await import('./seatbelt/find-seatbelt.ts')).findSeatbelt({ workFolder });
      if (platform === 'win32') return await (await import('./appcontainer/find-appcontainer.ts')).findAppContainer(workFolder);
    }
    return { sandbox: bareProcess, problem: { reason: `CorpGrid has no sandbox for ${platform} on ${arch}` } };
  } catch (error) {
    return { sandbox: bareProcess, problem: { reason: messageOf(error) } };
  }
}
