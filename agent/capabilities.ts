import { hostname } from 'node:os';

import { identityOf, needOf, type OfferedModel, takesImages } from '#agent/models/offered-model.ts';
import { STAGES } from '#contract/agent/stage-link.ts';
import { MAX_OFFERED_MODELS } from '#contract/agent/upstream-report.ts';
import { kindOf } from '#contract/inference/model-kind.ts';
import { Capabilities } from '#contract/agent/agent-link.ts';
import { PROJECTORS } from '#contract/inference/chat-image.ts';
import type { JobKind } from '#contract/jobs/requirements.ts';
import { GridError } from '#runtime/errors.ts';
import { systemVersion } from '#runtime/os/node-libraries.ts';
import { LEVEL } from '#contract/level.ts';

import { readCpuFamily } from '#agent/telemetry/cpu-family.ts';
import { usableMemoryBytes } from '#agent/telemetry/group-kill.ts';
import { allocatedBytes, allocatedCores } from '#agent/telemetry/allocation.ts';
import { validBytes, validGpu } from '#agent/telemetry/valid-readings.ts';

interface Options extends Pick<Capabilities, 'gpus' | 'site' | 'sandbox' | 'ownSandbox' | 'withoutCommands' | 'access' | 'installation'> {
  version: string;
  slots: number | undefined;
  /** The files that the machine's owner offers. */
  models: readonly OfferedModel[];
  cachedModels?: readonly OfferedModel[];
  hasUpstreams?: boolean;
  /** Whether the agent downloads model files from the grid. */
  takesModels: boolean;
  /** Whether the agent's engine is a llama-server, which can load image projectors. */
  loadsProjectors?: boolean;
  /** Whether the agent runs stages of split models. */
  runsStages?: boolean;
  maxMemoryBytes?: number | undefined;
  /** Generations at once per model. */
  sequences: number;
  /** The kinds of jobs that the agent runs if it has any slots. */
  kinds: readonly JobKind[];
  /** The link features that depend on the agent's job drivers. */
  driverFeatures?: readonly string[];
  checkOnly?: boolean | undefined;
}

/** The capabilities that this machine advertises. `slots` defaults to its cores; an agent that only serves models has none. */
export function readCapabilities(options: Options): Capabilities {
  const cores = Math.min(allocatedCores(), Capabilities.shape.cores.maxValue ?? Infinity);
  const slots = options.slots ?? cores;
  const ownSandbox = options.kinds.includes('process') ? options.ownSandbox : undefined;
  const hasOwnModels = options.models.length > 0 || options.hasUpstreams === true;
  const parsed = Capabilities.safeParse({
    agentVersion: options.version,
    hostname: hostname().slice(0, 120) || 'unnamed',
    os: process.platform,
    arch: process.arch,
    systemVersion: systemVersion(),
    cpu: readCpuFamily(process.platform),
    cores,
    memoryBytes: validBytes(Math.min(usableMemoryBytes(), allocatedBytes(), options.maxMemoryBytes ?? Infinity)),
    slots,
    kinds: [...(slots > 0 ? options.kinds : []), ...(options.takesModels || hasOwnModels ? ['inference'] : [])],
    gpus: options.gpus.map(validGpu),
    models: options.models.map((model) => ({
      name: model.name,
      sha256: identityOf(model),
      size: model.file.size,
      contextSize: model.contextSize,
      sequences: model.sequences ?? options.sequences,
      ...needOf(model, model.sequences ?? options.sequences),
      ...(takesImages(model) && { images: true }),
      kind: kindOf(model.file.header),
    })),
    cachedModels: options.cachedModels?.slice(0, MAX_OFFERED_MODELS).map(identityOf),
    sequences: options.sequences,
    level: LEVEL,
    features: [
      ...(options.loadsProjectors === true ? [PROJECTORS] : []),
      ...(options.runsStages === true ? [STAGES] : []),
      ...(options.driverFeatures ?? []),
    ],
    site: options.site,
    sandbox: options.sandbox,
    ...(ownSandbox && { ownSandbox }),
    ...(options.withoutCommands && { withoutCommands: options.withoutCommands }),
    ...(options.access && { access: options.access }),
    ...(!options.takesModels && hasOwnModels && { downloadsModels: false }),
    ...(options.installation && { installation: options.installation }),
    ...(options.checkOnly === true && { checkOnly: true }),
  });
  if (parsed.success) return parsed.data;
  const [issue] = parsed.error.issues;
  throw new GridError('BAD_CONFIGURATION', `this machine cannot be an agent: ${issue?.path.join('.')}: ${issue?.message}`);
}
