import { tmpdir } from 'node:os';

import type { DriverContext } from '#agent/drivers/driver.ts';
import { type BackendReport, listKernelBackends, runKnownKernel } from '#agent/drivers/kernel/backends.ts';
import { gpuAccess, type MachineGpus } from '#agent/sandbox/gpu-access.ts';
import type { Sandbox } from '#agent/sandbox/sandbox.ts';
import type { KernelBackend } from '#contract/jobs/kernels/kernel-sources.ts';
import { realHost } from '#runtime/host.ts';

import { type Finding, ok, runCheck, type Verdict, warn } from './finding.ts';

const CHECKS: Readonly<Record<KernelBackend, string>> = { webgpu: 'GPU kernels', cuda: 'CUDA kernels', metal: 'Metal kernels' };
const FIX = 'see docs/operate/gpus.md for the requirements of GPU kernels; other features are not affected';

/** One finding for each back end. It runs a kernel with a known result in each language, as an agent does at its start. */
export async function checkKernels(sandbox: Sandbox, gpus: MachineGpus = gpuAccess()): Promise<Finding[]> {
  const context = { host: realHost(), sandbox, gpus, trialFolder: tmpdir() };
  const reports = await listKernelBackends(context);
  return Promise.all(reports.map((report) => runCheck(CHECKS[report.backend], () => checkBackend(context, report))));
}

async function checkBackend(context: DriverContext, report: BackendReport): Promise<Verdict> {
  if ('missing' in report) return report.isFault ? warn(`do not run here: ${report.missing}`, FIX) : ok(`not here: ${report.missing}`);
  const parts: string[] = [];
  let hasFault = false;
  for (const language of report.languages) {
    const problem = await runKnownKernel(context, language);
    parts.push(problem === null ? `.${language} runs` : `.${language} does not run: ${problem.missing}`);
    hasFault ||= problem?.isFault === true;
  }
  if (report.backend !== 'webgpu') parts.push('an agent accepts them with --native-kernels');
  const detail = `${report.devices.join(', ')}: ${parts.join('; ')}`;
  return hasFault ? warn(detail, FIX) : ok(detail);
}
