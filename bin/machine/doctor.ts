import path from 'node:path';

import type { OwnerAccess } from '#agent/access/job-access.ts';
import { readMachine } from '#agent/machine/machine-file.ts';
import { readMembership } from '#agent/state/enrol.ts';
import { ownerAccessOf } from '#bin/commands/access-options.ts';
import { checkAgent, findMachineSandbox } from '#bin/doctor/agent.ts';
import { runCheck } from '#bin/doctor/finding.ts';
import { checkGrids } from '#bin/doctor/grid.ts';
import { checkJobAccess } from '#bin/doctor/job-access.ts';
import { checkDisk, checkFolder, checkKey } from '#bin/doctor/folder-and-port.ts';
import type { SelfTestOptions } from '#bin/doctor/options.ts';
import { reportFindings } from '#bin/doctor/report.ts';
import { runSelfTest } from '#bin/doctor/self-test.ts';
import { pinOrigins } from '#runtime/net/pinned.ts';
import { MACHINE_FOLDER, STATE_FOLDER } from '#runtime/programs/locations.js';

async function savedAccess(): Promise<OwnerAccess> {
  const { args = [] } = (MACHINE_FOLDER === null ? null : await readMachine(MACHINE_FOLDER)) ?? {};
  const valuesOf = (prefix: string): string[] => args.filter((arg) => arg.startsWith(prefix)).map((arg) => arg.slice(prefix.length));
  return ownerAccessOf({ allowHost: valuesOf('--allow-host='), share: valuesOf('--share=') });
}

/** `corpgrid doctor` on a joined machine, which runs no coordinator. */
export async function doctor(options: SelfTestOptions): Promise<void> {
  if (options.selfTest === true || options.report !== undefined) return runSelfTest(options, STATE_FOLDER);
  const membership = await readMembership(STATE_FOLDER);
  const urls = membership === null ? [] : [membership.url, ...(membership.more ?? [])];
  pinOrigins(urls, membership?.pin);
  const findings = await Promise.all([
    runCheck('disk space', () => checkDisk(STATE_FOLDER)),
    runCheck('agent folder', () => checkFolder(STATE_FOLDER)),
    runCheck('device key', () => checkKey(path.join(STATE_FOLDER, 'keys'), 'device')),
    checkAgent(findMachineSandbox(STATE_FOLDER)),
    savedAccess().then(checkJobAccess),
    checkGrids(urls),
  ]);
  reportFindings(findings.flat(), options);
}
