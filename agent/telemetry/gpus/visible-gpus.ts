import type { FoundGpu } from './found-gpu.ts';

/** The variables with which Slurm, or the machine's owner, restricts each vendor's runtime to some GPUs. The first that is set counts. */
const VARIABLES: Readonly<Record<string, readonly string[]>> = {
  NVIDIA: ['CUDA_VISIBLE_DEVICES'],
  AMD: ['ROCR_VISIBLE_DEVICES', 'HIP_VISIBLE_DEVICES'],
  Intel: ['ZE_AFFINITY_MASK'],
};

export const GPU_VARIABLES: readonly string[] = Object.values(VARIABLES).flat();

const vendorOf = ({ backend, name }: FoundGpu): string => (backend === 'cuda' ? 'NVIDIA' : (/^(AMD|Intel)/.exec(name)?.[0] ?? ''));

/** The variable that hides this GPU, which is one of `found`, from the agent; undefined if none does. */
export function hidingVariable(
  environment: Readonly<Record<string, string | undefined>>,
  gpu: FoundGpu,
  found: readonly FoundGpu[],
): string | undefined {
  const vendor = vendorOf(gpu);
  const variable = VARIABLES[vendor]?.find((name) => environment[name] !== undefined);
  if (variable === undefined || (vendor === 'Intel' && environment[variable] === '')) return undefined;
  // A runtime numbers only the GPUs that it can open, and Intel's puts cards first.
  const ofVendor = found.filter((other) => vendorOf(other) === vendor);
  const accessible = ofVendor.filter(({ isAccessible }) => isAccessible === true);
  const numbered = accessible.length > 0 ? accessible : ofVendor;
  if (vendor === 'Intel') numbered.sort((a, b) => Number(a.integrated) - Number(b.integrated));
  const uuid = vendor === 'AMD' ? `GPU-${gpu.uuid}` : gpu.uuid;
  const selects = (name: string): boolean =>
    // Intel's `1.0` is a tile of GPU 1.
    numbered[Number.parseInt(name, 10)] === gpu ||
    gpu.migInstances?.includes(name) === true ||
    (name.startsWith('GPU-') && uuid?.startsWith(name) === true);
  return environment[variable]?.split(',').some(selects) === true ? undefined : variable;
}
