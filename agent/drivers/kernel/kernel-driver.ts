import { completeOutput } from '#agent/drivers/complete-output.ts';
import type { Driver, DriverContext, PreparedAttempt } from '#agent/drivers/driver.ts';
import { languagesOf } from '#contract/jobs/kernels/gpu-kernel.ts';
import { languageFeature } from '#contract/jobs/kernels/kernel-needs.ts';
import { backendOf, isNative, KernelLanguage, runsOn } from '#contract/jobs/kernels/kernel-sources.ts';

import { knownProblem, runKnownKernel } from './backends.ts';
import { failure } from './child/verdict.ts';
import { runKernel } from './run-kernel.ts';

export const kernelFeatures = (languages: readonly KernelLanguage[]): string[] => languages.map(languageFeature);

const NO_OPT_IN = 'the agent was started without --native-kernels';

/**
 * Runs GPU kernels, each attempt in its own process in the sandbox. WGSL is designed for untrusted code. CUDA and Metal are not
 * memory-safe, so they need the owner's opt-in and the operating system's sandbox.
 */
export function createKernelDriver(context: DriverContext): Driver {
  const { gpus, nativeKernels = false } = context;
  /** Why a language is not available. */
  const reasons = new Map<KernelLanguage, string>();
  for (const language of KernelLanguage.options) {
    const reason = knownProblem(context, backendOf(language)) ?? (isNative(language) && !nativeKernels ? NO_OPT_IN : null);
    if (reason !== null) reasons.set(language, reason);
  }
  const available = (): KernelLanguage[] => KernelLanguage.options.filter((language) => !reasons.has(language));

  /** Chooses a language of the kernel that runs on the granted GPU. CUDA and Metal are preferred to WebGPU. */
  function chooseLanguage({ kernel, gpus: [grant] = [] }: PreparedAttempt): KernelLanguage | undefined {
    const gpu = grant && gpus?.each?.[grant.index];
    const possible = languagesOf(kernel).filter((language) => !reasons.has(language) && (gpu === undefined || runsOn(language, gpu)));
    return possible.find(isNative) ?? possible[0];
  }

  return {
    kind: 'kernel',
    async fingerprint() {
      const tried = available();
      for (const language of tried) {
        const problem = await runKnownKernel(context, language);
        if (problem !== null) reasons.set(language, problem.missing);
      }
      if (available().length > 0) return { state: 'healthy', features: kernelFeatures(available()) };
      const relevant: readonly KernelLanguage[] = tried.length > 0 ? tried : ['wgsl'];
      const reason = [...new Set(relevant.map((language) => reasons.get(language)))].join('; ');
      return { state: tried.length > 0 ? 'unhealthy' : 'undetected', reason };
    },
    run: (request) =>
      completeOutput(request, async () => {
        const { kernel } = request;
        if (kernel === undefined) return failure('KERNEL_LAUNCH', 'the command has no launch settings for the kernel');
        const language = chooseLanguage(request);
        if (gpus !== null && language !== undefined) return runKernel({ ...context, gpus }, language, { ...request, kernel });
        const why = languagesOf(kernel).map((each) => `.${each}: ${reasons.get(each) ?? 'the granted GPU is of another vendor'}`);
        return failure('KERNEL_UNAVAILABLE', `no source of the kernel runs on this machine (${why.join('; ')})`);
      }),
  };
}
