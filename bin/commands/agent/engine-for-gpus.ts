import type { EngineName } from '#agent/engines/engines.ts';
import { planGpus } from '#agent/inference/gpu-plan.ts';
import { installingTrial } from '#agent/inference/llama-cpp/engine-trial.ts';
import { findGpus } from '#agent/telemetry/gpus/find-gpus.ts';
import type { FoundGpu } from '#agent/telemetry/gpus/found-gpu.ts';
import { note } from '#bin/terminal/print.ts';
import type { ModelEngine } from '#contract/jobs/requirements.ts';
import { GridError } from '#runtime/errors.ts';

interface Hardware {
  readonly gpus: readonly FoundGpu[];
  readonly engines?: Parameters<typeof installingTrial>[2];
}

/** The binary for Metal is part of the `cpu` engine. */
const packageOf = (engine: ModelEngine): EngineName => (engine === 'metal' ? 'cpu' : engine);

/**
 * Installs engines in the order in which an agent would try them, until one runs on each GPU. Returns the engine of the first GPU, or `cpu`
 * on a machine without a GPU for models.
 *
 * @throws GridError MODEL_FAILED if there are such GPUs and no engine loads for any of them
 */
export async function installForGpus(install: (name: EngineName) => Promise<void>, hardware?: Hardware): Promise<EngineName> {
  const { gpus, engines }: Hardware =
    hardware ?? (await findGpus({ platform: process.platform, root: process.env['CORPGRID_SYSTEM_ROOT'] }));
  await install('cpu');
  let tried = false;
  const { uses } = await planGpus(gpus, {
    selection: 'auto',
    environment: process.env,
    async tryEngine(engine, visible) {
      tried = true;
      return installingTrial(gpus, install, engines)(engine, visible);
    },
  });
  for (const [index, use] of uses.entries()) {
    note(`${gpus[index]?.name}: ${typeof use === 'string' ? `runs models with ${use}` : [use.reason, use.fix ?? []].flat().join('; ')}`);
  }
  const engine = uses.find((use) => typeof use === 'string');
  if (engine !== undefined) return packageOf(engine);
  if (tried) throw new GridError('MODEL_FAILED', 'no engine runs on this machine’s GPUs', { fix: 'the lines above name the cause' });
  note('no GPU for models was found, so they run on the CPU');
  return 'cpu';
}
