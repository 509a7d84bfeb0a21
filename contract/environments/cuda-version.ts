import type { EnvironmentLock } from './environment-lock.ts';

/** Which CUDA an environment has, and which of NVIDIA's drivers runs it. Within a major version, CUDA runs on that version's first driver. */

/** From the table of minor version compatibility in the release notes of the CUDA toolkit. */
const FIRST_DRIVERS: ReadonlyMap<number, number> = new Map([
  [11, 450],
  [12, 525],
  [13, 580],
]);

/** The oldest driver version that runs this major version of CUDA; 0 for a version that is not in the table. */
export function firstDriverOf(cuda: number): number {
  return FIRST_DRIVERS.get(cuda) ?? 0;
}

/** The oldest major version of the CUDA runtimes in a lock, because a program may use only that one. */
export function cudaOfLock({ conda = [], pip = [] }: Pick<EnvironmentLock, 'conda' | 'pip'>): number | undefined {
  const found = (texts: readonly string[], pattern: RegExp): number[] => texts.flatMap((text) => pattern.exec(text)?.[1] ?? []).map(Number);
  const files = conda.map(({ file }) => file);
  const runtimes = [...found(files, /\/cuda-cudart-(\d+)\./), ...found(pip, /^nvidia[-_]cuda[-_]runtime(?:[-_]cu\d+)?==(\d+)\./i)];
  // These packages contain a runtime, or use the machine's. They must not hide a newer one that another package needs.
  const others = [...found(files, /\/cudatoolkit-(\d+)\./), ...found(pip, /^(?:(?:cupy|jax)[-_]cuda|\S+\+cu)(1\d)/i)];
  const majors = runtimes.length > 0 ? runtimes : others;
  return majors.length === 0 ? undefined : Math.min(...majors);
}

/** The major version that NVIDIA's base images, and the images built on them, state in their environment variables. */
export function cudaOfImage(variables: Readonly<Record<string, string>>): number | undefined {
  const major = /^\d{1,2}(?=\.)/.exec(variables['CUDA_VERSION'] ?? '');
  return major === null ? undefined : Number(major[0]);
}

/**
 * Constraints that make a resolver choose releases of packages such as torch that need no newer CUDA than this version. Up to 12, NVIDIA's
 * packages have the major version in their names.
 */
export function cudaConstraints(version: string): string[] {
  const next = Number.parseInt(version) + 1;
  const suffixed = [12, 13]
    .filter((major) => major >= next)
    .flatMap((major) => [`nvidia-cuda-runtime-cu${major}`, `nvidia-cudnn-cu${major}`]);
  return [`cuda-toolkit<${next}`, `nvidia-cuda-runtime<${next}`, ...suffixed.map((name) => `${name}<0`)];
}
