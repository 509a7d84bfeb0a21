import { mkdtemp, realpath } from 'node:fs/promises';
import { availableParallelism, cpus, homedir, release, tmpdir, totalmem } from 'node:os';
import path from 'node:path';

import { installCommand } from '#agent/engines/engines.ts';
import { PROCESSOR } from '#agent/inference/compute-device.ts';
import { planGpus } from '#agent/inference/gpu-plan.ts';
import { tryOwnEngine } from '#agent/inference/llama-cpp/engine-trial.ts';
import { findGpus } from '#agent/telemetry/gpus/find-gpus.ts';
import type { FoundGpu } from '#agent/telemetry/gpus/found-gpu.ts';
import { note } from '#bin/terminal/print.ts';
import { realHost } from '#runtime/host.ts';
import { loadKoffi } from '#runtime/os/koffi.ts';
import { removeTree } from '#runtime/os/remove-tree.ts';
import { version } from '#runtime/programs/locations.js';

import { checkAgent, findMachineSandbox, hasCpuEngine, systemRoot } from './agent.ts';
import { bugReport, openReport } from './bug-report.ts';
import { type Finding, ok, REPORT, runCheck, type Verdict, warn } from './finding.ts';
import type { SelfTestOptions } from './options.ts';
import { reportFindings } from './report.ts';
import { checkInhibitors, readSensors } from './sensors.ts';
import { runGpuCommands } from './trial-gpus.ts';
import { runTrialCommand, runTrialModule, runTrialSuspension } from './trial-jobs.ts';
import { runTrialModel, writeTrialModel } from './trial-model.ts';
import { checkWindows } from './windows/self-test.ts';

/** `corpgrid doctor --self-test`: the checks of an agent, and work with known results on everything that the machine offers. It needs no grid. */
export async function runSelfTest(options: SelfTestOptions, ...stateFolders: string[]): Promise<void> {
  const { report } = options;
  // A wrong path fails before the long part.
  await using file = report === undefined || report === '-' ? null : await openReport(report);
  const { gpus } = await findGpus({ platform: process.platform, root: systemRoot() });
  const findings = await runChecks(gpus, stateFolders);
  if (report === undefined) return reportFindings(findings, options);
  const content = bugReport(findings, gpus);
  if (file === null) return reportFindings(content.findings, { json: true }, content);
  reportFindings(findings, options);
  await file.writeFile(`${JSON.stringify(content, null, 2)}\n`);
  note(`the report is in ${path.resolve(report)}`);
}

/** The findings do not name the user's home folder. */
async function runChecks(gpus: readonly FoundGpu[], stateFolders: readonly string[]): Promise<Finding[]> {
  const trialFolder = await realpath(await mkdtemp(path.join(tmpdir(), 'corpgrid-doctor-')));
  try {
    const found = findMachineSandbox(...stateFolders);
    const context = { host: realHost(), sandbox: (await found).sandbox, gpus: null, trialFolder };
    const findings = [
      await runCheck('system', describeSystem),
      await runCheck('koffi', checkKoffi),
      ...(await checkAgent(found)),
      await runCheck('sensors', () => readSensors(systemRoot(), gpus), REPORT),
      await runCheck('staying awake', () => checkInhibitors(systemRoot()), REPORT),
      await runCheck('WASM job', () => runTrialModule(context), REPORT),
      await runCheck('command', () => runTrialCommand(context), REPORT),
      await runCheck('suspension', () => runTrialSuspension(context), REPORT),
      ...(await runGpuCommands(context, gpus, systemRoot())),
      ...(process.platform === 'win32' ? await checkWindows(await found, context) : []),
      ...(await runModels(path.join(trialFolder, 'model.gguf'), gpus)),
    ];
    const home = homedir();
    return findings.map((finding) => (home.length > 1 ? { ...finding, detail: finding.detail.replaceAll(home, '~') } : finding));
  } finally {
    await removeTree(trialFolder);
  }
}

function describeSystem(): Verdict {
  const hardware = `${cpus()[0]?.model.trim() ?? 'unknown CPU'}, ${availableParallelism()} cores, ${Math.round(totalmem() / 1024 ** 3)} GiB`;
  return ok(`CorpGrid ${version()}, Node ${process.version}, ${process.platform} ${release()} ${process.arch}, ${hardware}`);
}

function checkKoffi(): Verdict {
  try {
    return ok(`${loadKoffi().version} loads`);
  } catch (error) {
    return warn((error as Error).message, 'it is needed for CUDA and Metal kernels, and for the sandboxes of macOS and Windows');
  }
}

/** Runs the model on the CPU and on each GPU that has an engine, including integrated ones. */
async function runModels(file: string, gpus: readonly FoundGpu[]): Promise<Finding[]> {
  if (!hasCpuEngine()) return [{ check: 'model', ...warn('not run: no engine is installed', `run \`${installCommand('cpu')}\``) }];
  await writeTrialModel(file);
  const findings = [await runCheck('model on CPU', () => runTrialModel(file, PROCESSOR), REPORT)];
  const plan = await planGpus(gpus, { selection: [...gpus.keys()], environment: process.env, tryEngine: tryOwnEngine });
  for (const [at, use] of plan.uses.entries()) {
    const run = (): Promise<Verdict> | Verdict =>
      typeof use === 'string'
        ? runTrialModel(file, plan.deviceFor([at]))
        : warn(`not run: ${use.reason}`, use.fix ?? 'see docs/operate/gpus.md');
    findings.push(await runCheck(`model on gpu ${at}`, run, REPORT));
  }
  return findings;
}
