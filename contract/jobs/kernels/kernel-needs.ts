import { languagesOf } from './gpu-kernel.ts';
import type { JobSpec } from '../job-spec.ts';
import { KernelLanguage } from './kernel-sources.ts';

/** Which agents can run a kernel job. */

/** The feature of agents that know every field of `KernelLaunch`, make checkpoints of kernels, and list their kernel languages. */
export const KERNELS_2 = 'kernels-2';

export function languageFeature(language: KernelLanguage): string {
  return `kernel-${language}`;
}

export interface KernelNeeds {
  /** An agent needs one of them. */
  readonly languages: readonly KernelLanguage[];
  readonly needsKernels2: boolean;
}

export interface KernelSupport {
  readonly languages: readonly KernelLanguage[];
  readonly hasKernels2: boolean;
}

/** Null for a job of another kind. */
export function kernelNeedsOf({ kernel, checkpoint, merge }: Pick<JobSpec, 'kernel' | 'checkpoint' | 'merge'>): KernelNeeds | null {
  if (kernel === undefined) return null;
  const { workgroups: _workgroups, outputBytes: _outputBytes, entry: _entry, steps: _steps, ...newer } = kernel;
  return {
    languages: languagesOf(kernel),
    needsKernels2: [checkpoint, merge, ...Object.values(newer)].some((field) => field !== undefined),
  };
}

/** What an agent that takes kernel jobs supports. One without `KERNELS_2` runs WGSL. */
export function kernelSupportOf(features: readonly string[] = []): KernelSupport {
  const hasKernels2 = features.includes(KERNELS_2);
  const listed = KernelLanguage.options.filter((language) => features.includes(languageFeature(language)));
  return { hasKernels2, languages: hasKernels2 ? listed : ['wgsl'] };
}

/** Why the agent cannot run the job; null if it can. */
export function kernelBlock(needs: KernelNeeds, support: KernelSupport): 'agentVersion' | 'kind' | null {
  if (needs.needsKernels2 && !support.hasKernels2) return 'agentVersion';
  return needs.languages.some((language) => support.languages.includes(language)) ? null : 'kind';
}
