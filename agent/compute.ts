import type { BulkWork } from '#agent/bulk/bulk-work.ts';
import type { Caches } from '#agent/bundle/caches.ts';
import type { DriverContext } from '#agent/drivers/driver.ts';
import { EngineInstalls } from '#agent/engines/engine-installs.ts';
import { gpuCapabilities, type GpuPlan, planGpus } from '#agent/inference/gpu-plan.ts';
import { installingTrial, tryLlamaServer } from '#agent/inference/llama-cpp/engine-trial.ts';
import { ModelEngines } from '#agent/models/model-engines.ts';
import type { StartStage } from '#agent/models/model-stages.ts';
import { findSandbox, type FoundSandbox } from '#agent/sandbox/find-sandbox.ts';
import { gpuAccess } from '#agent/sandbox/gpu-access.ts';
import { deviceTrial } from '#agent/sandbox/gpu-trial.ts';
import { logSandbox } from '#agent/sandbox/log-sandbox.ts';
import { bareProcess } from '#agent/sandbox/sandbox.ts';
import type { GpusFound } from '#agent/telemetry/gpus/find-gpus.ts';
import { memoryBytes } from '#agent/telemetry/memory.ts';
import type { Capabilities } from '#contract/agent/agent-link.ts';
import type { Host } from '#runtime/actor/host.ts';
import type { Log } from '#runtime/observe/log.ts';

import type { AgentOptions } from './agent-options.ts';
import { createDrivers, selectDrivers, type SelectedDrivers } from './driver-registry.ts';

/** What this machine computes with: its GPUs and its sandbox. */
export interface Compute {
  readonly found: GpusFound;
  readonly plan: GpuPlan;
  readonly usableGpus: Capabilities['gpus'];
  /** Undefined for an agent without slots. */
  readonly confinement: FoundSandbox | undefined;
  readonly ownSandbox: Capabilities['ownSandbox'];
}

/** An agent without slots only serves models, and needs a sandbox only for its first stage of a split model. */
export function searchSandbox({ slots, installForSandbox, own }: AgentOptions, workFolder: string): Promise<FoundSandbox> | undefined {
  return slots === 0 ? undefined : findSandbox({ installForSandbox, own, workFolder });
}

export async function planCompute(
  options: AgentOptions,
  found: GpusFound,
  sandboxSearch: Promise<FoundSandbox> | undefined,
): Promise<Compute> {
  const confinement = await sandboxSearch;
  const plan = await planGpus(found.gpus, {
    selection: options.gpu ?? 'auto',
    environment: process.env,
    tryEngine: options.llamaServer === undefined ? installingTrial(found.gpus) : tryLlamaServer.bind(null, options.llamaServer),
    tryDevices: confinement && deviceTrial(found.gpus, confinement.sandbox, options.systemRoot),
  });
  const usableGpus = gpuCapabilities(plan, memoryBytes());
  const { own, takesPrograms } = confinement?.sandbox ?? {};
  if (confinement && (own || !takesPrograms) && options.onNoFullSandbox) options.onNoFullSandbox(confinement);
  else if (confinement !== undefined) logSandbox(confinement, options.log);
  return {
    found,
    plan,
    usableGpus,
    confinement,
    ownSandbox: own && { ...own, serves: options.isLocal === true ? 'admins' : 'tenant' },
  };
}

export function openEngines(options: AgentOptions, { plan }: Compute, parts: { host: Host; bulk: BulkWork; caches: Caches }): ModelEngines {
  const { gpu: selection = 'auto', dedicated: isDedicated = false, isLocal, stateFolder, log } = options;
  // A coordinator on the same machine would only keep a second copy of each engine.
  const installs = new EngineInstalls({ ...parts, log, stateFolder: isLocal === true ? undefined : stateFolder });
  return new ModelEngines({ host: parts.host, installs, plan, selection, isDedicated, mayBeUsed: parts.bulk.isWatched });
}

/** Selects the drivers that run jobs. */
export function openRunner(
  options: AgentOptions,
  { plan, usableGpus, confinement }: Compute,
  context: Pick<DriverContext, 'host' | 'isOverDiskLimit' | 'trialFolder' | 'settingsFolder' | 'listSoftware'>,
): Promise<SelectedDrivers> {
  const offered = plan.gpus.map((gpu, at) => ({ ...gpu, isWithheld: usableGpus[at]?.withheld }));
  const offersNoGpu = options.gpu === 'off' || (offered.length > 0 && offered.every(({ isWithheld }) => isWithheld === true));
  const drivers = createDrivers({
    ...context,
    sandbox: confinement?.sandbox ?? bareProcess,
    gpus: confinement === undefined || offersNoGpu ? null : gpuAccess(process.env, offered, options.systemRoot),
    nativeKernels: options.nativeKernels,
    systemRoot: options.systemRoot,
    onCopying: (reason) =>
      options.log.warn(
        { reason },
        'large inputs are copied for each sandbox, because overlays do not work here: see docs/reference/sandbox.md',
      ),
  });
  return selectDrivers(drivers, { allowed: options.jobs, log: options.log });
}

export function stageStarter({ installForSandbox, systemRoot, log }: AgentOptions, { found, plan, confinement }: Compute): StartStage {
  let sandboxSearch = confinement && Promise.resolve(confinement);
  return async (stage) => {
    sandboxSearch ??= findSandbox({ installForSandbox }).then((first) => {
      logSandbox(first, log);
      return first;
    });
    const [{ sandbox }, { createStage }] = await Promise.all([sandboxSearch, import('#agent/inference/stages/stage.ts')]);
    return createStage({ ...stage, sandbox, gpus: plan.uses.length === 0 ? undefined : gpuAccess(process.env, found.gpus, systemRoot) });
  };
}

export function printGpus(gpus: Capabilities['gpus'], problems: readonly string[], log: Log): void {
  for (const { name, memoryBytes, engine, unused, notOffered } of gpus) {
    if (notOffered !== undefined && notOffered !== unused) log.warn({ gpu: name, reason: notOffered }, 'jobs do not get this GPU');
    if (engine === undefined) log.warn({ gpu: name, reason: unused }, 'models do not use this GPU');
    else log.info({ gpu: name, memoryBytes, engine }, 'models use this GPU');
  }
  for (const problem of problems) log.warn({ problem }, 'GPU detection failed');
}
