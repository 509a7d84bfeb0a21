import { statSync } from 'node:fs';
import path from 'node:path';

import { installCommand, isEngineInstalled } from '#agent/engines/engines.ts';
import { cxxRuntime, systemProblem } from '#agent/engines/system-needs.ts';
import { planGpus } from '#agent/inference/gpu-plan.ts';
import { installingTrial, loadEngine } from '#agent/inference/llama-cpp/engine-trial.ts';
import { areOrphansReaped, NOT_REAPED } from '#agent/sandbox/bubblewrap/orphans.ts';
import { findSandbox, type FoundSandbox } from '#agent/sandbox/find-sandbox.ts';
import { deviceTrial } from '#agent/sandbox/gpu-trial.ts';
import { UNWATCHED } from '#agent/sandbox/sandbox-problem.ts';
import { bareProcess, type Sandbox } from '#agent/sandbox/sandbox.ts';
import { findGpus } from '#agent/telemetry/gpus/find-gpus.ts';
import { installForSandbox } from '#bin/commands/agent/install-for-sandbox.ts';
import { INTEGRATED_ON_REQUEST } from '#contract/agent/gpu-choice.ts';
import { sizeText } from '#contract/data/size-text.ts';
import { ifPossible } from '#runtime/errors.ts';
import { readKernelFile } from '#runtime/os/processes.ts';

import { checkBuilder } from './builder.ts';
import { type Finding, ok, runCheck, type Verdict, warn } from './finding.ts';
import { checkKernels } from './kernels.ts';
import { checkIdleDetection, checkPower, sensorsOfMachine } from './sensors.ts';

/** Checks what an agent finds out at its start. */

/** Tests commands in the first of these state folders that an agent of this user has used, or else in the temporary folder. */
export function findMachineSandbox(...stateFolders: string[]): Promise<FoundSandbox> {
  const isOwn = (folder: string): boolean => ifPossible(() => statSync(folder).uid === process.getuid?.()) === true;
  const workFolder = stateFolders.map((folder) => path.join(folder, 'work')).find(isOwn);
  return findSandbox({ installForSandbox, own: 'fallback', workFolder });
}

export const hasCpuEngine = (): boolean => isEngineInstalled('cpu') && cxxRuntime().every(isEngineInstalled);
export const systemRoot = (): string | undefined => process.env['CORPGRID_SYSTEM_ROOT'];

export async function checkAgent(sandbox: Promise<FoundSandbox>): Promise<Finding[]> {
  const sensors = sensorsOfMachine(systemRoot());
  const gpus = sandbox.then((found) => checkGpus(systemRoot(), found.sandbox));
  const findings = await Promise.all([
    runCheck('sandbox', async () => checkSandbox(await sandbox)),
    sandbox.then((found) => checkSeccomp(found, systemRoot())),
    sandbox.then((found) => checkKernels(found.sandbox)),
    process.platform === 'linux' ? runCheck('environments', () => checkBuilder()) : [],
    runCheck('model engine', checkModelEngine),
    gpus.then((all) => all.map(([check, verdict]): Finding => ({ check, ...verdict }))),
    runCheck('power', () => checkPower(sensors)),
    runCheck('idle detection', () => checkIdleDetection(sensors)),
  ]);
  return findings.flat();
}

export async function checkModelEngine(): Promise<Verdict> {
  const problem = systemProblem();
  if (problem !== undefined) return warn(problem.reason, problem.fix);
  if (!hasCpuEngine()) return ok(`not installed yet; the first model installs it, as does \`${installCommand('cpu')}\``);
  const loaded = await loadEngine();
  if (loaded.gpu !== null) return ok(`the engine loads; it computes ${loaded.gpu === false ? 'on the CPU' : `with ${loaded.gpu}`}`);
  const fix = 'install it again with optional packages, or serve models with --llama-server or --upstream; jobs do not need the engine';
  return warn(`the model engine cannot be loaded on this machine: ${loaded.reason}`, fix);
}

/** Rates the result of the sandbox's self-test. */
export async function checkSandbox({ sandbox, problem, imageProblem }: FoundSandbox, platform = process.platform): Promise<Verdict> {
  if (sandbox.own !== undefined) {
    const users = '`up --with-agent` runs admins’ commands under Landlock, and other agents need `--sandbox own`';
    return warn(`own: ${users}. The full sandbox does not work: ${problem?.reason}`, problem?.fix ?? 'see docs/operate/troubleshooting.md');
  }
  if (platform === 'linux' && sandbox.grade !== 'weak' && !(await areOrphansReaped())) return warn(NOT_REAPED.reason, NOT_REAPED.fix);
  const limits =
    sandbox.grade === 'strong'
      ? `${platform === 'win32' ? 'a Job Object' : 'a cgroup'} enforces their memory limits`
      : `their memory is polled${platform === 'linux' ? ', as this process has no delegated cgroup' : ''}`;
  if (problem === undefined && imageProblem !== undefined) {
    return warn(
      `${sandbox.grade} without container images: ${imageProblem.reason}`,
      imageProblem.fix ?? 'see docs/operate/troubleshooting.md',
    );
  }
  if (problem === undefined) return ok(`${sandbox.grade}: jobs and native programs run in the operating system’s sandbox; ${limits}`);
  const without = sandbox.grade === 'weak' || sandbox.takesPrograms ? '' : ' without native programs';
  const offer =
    platform === 'linux' && (problem.obstacle === 'forbidden' || problem.obstacle === 'selfTest')
      ? ' (`--sandbox own` would run commands without protecting your files)'
      : '';
  return warn(`${sandbox.grade}${without}: ${problem.reason}${offer}`, problem.fix ?? 'run only trusted jobs on this machine');
}

/** What this machine's seccomp costs jobs. It is empty on most machines. */
export function checkSeccomp({ sandbox, watchProblem }: FoundSandbox, root = '/'): Finding[] {
  const findings: Finding[] = [];
  if (watchProblem !== undefined) findings.push({ check: 'watching', ...warn(`${UNWATCHED}: ${watchProblem.reason}`, watchProblem.fix) });
  const mitigation = readKernelFile(path.join(root, 'sys/devices/system/cpu/vulnerabilities/spec_store_bypass'));
  if (sandbox !== bareProcess && mitigation.includes('seccomp')) {
    const detail = 'this kernel turns on extra Spectre mitigations for sandboxed programs, which slows their computation';
    const fix = 'if your policy allows, boot with the defaults of Linux 5.16: `spec_store_bypass_disable=prctl spectre_v2_user=prctl`';
    findings.push({ check: 'sandbox speed', ...warn(detail, fix) });
  }
  return findings;
}

/** One verdict for each GPU, as an agent without options would use it, and numbered as for `--gpu`. */
export async function checkGpus(root?: string, sandbox: Sandbox = bareProcess): Promise<(readonly [check: string, verdict: Verdict])[]> {
  const found = await findGpus({ platform: process.platform, root });
  const { gpus, uses, notes, notOffered } = await planGpus(found.gpus, {
    selection: 'auto',
    environment: process.env,
    tryEngine: installingTrial(found.gpus),
    tryDevices: deviceTrial(found.gpus, sandbox, root),
  });
  const verdicts = gpus.map(({ name, memoryBytes, isSizeUnknown, integrated, driver }, at): [string, Verdict] => {
    const noSize = isSizeUnknown === true ? 'memory size unknown' : 'in the machine’s memory';
    const memory = memoryBytes === 0 ? noSize : sizeText(memoryBytes);
    const text = `${name}, ${memory}${driver === null ? '' : `, driver ${driver}`}`;
    const use = uses[at] ?? { reason: 'not checked' };
    const models =
      typeof use === 'string' ? `computes models with ${[use, notes?.[at] ?? []].flat().join('; ')}` : `computes no models: ${use.reason}`;
    const refusal = notOffered?.[at];
    const jobs = refusal ? `; not offered to jobs: ${refusal.reason}` : integrated ? `; ${INTEGRATED_ON_REQUEST}` : '';
    const detail = `${text}: ${models}${jobs}`;
    const problem = refusal ?? use;
    // An integrated GPU is unused by default.
    return [`gpu ${at}`, integrated || typeof problem === 'string' ? ok(detail) : warn(detail, problem.fix ?? 'see docs/operate/gpus.md')];
  });
  for (const problem of found.problems)
    verdicts.push(['gpus', warn(problem, 'install or repair the GPU driver; until then, models run on the CPU')]);
  return verdicts.length > 0 ? verdicts : [['gpus', ok('none: models run on the CPU')]];
}
