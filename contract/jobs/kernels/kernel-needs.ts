import { KernelLanguage } from './kernel-sources.ts';

/** Which agents can run a kernel job. */

export function languageFeature(language: KernelLanguage): string {
  return `kernel-${language}`;
}

/** The languages of the kernels that an agent with these features runs. */
export function kernelLanguagesOf(features: readonly string[] = []): KernelLanguage[] {
  return KernelLanguage.options.filter((language) => features.includes(languageFeature(language)));
}
