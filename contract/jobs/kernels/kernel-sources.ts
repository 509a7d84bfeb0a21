import { z } from 'zod';

import { parseJson } from '../../json-value.ts';
import { MIB } from '../../primitives.ts';

/**
 * The module of a kernel job. With one source it is that file. With several it is a JSON object of the sources by language, so that the
 * votes of all back ends sign the same hash.
 */

export const MAX_KERNEL_BYTES = MIB;

/** Each is also the extension of its files. */
export const KernelLanguage = z.enum(['wgsl', 'ptx', 'cu', 'metal']);
export type KernelLanguage = z.infer<typeof KernelLanguage>;

export type KernelBackend = 'webgpu' | 'cuda' | 'metal';

interface LanguageRule {
  readonly backend: KernelBackend;
  readonly name: string;
  /** Every source has this word. The GPU's compiler checks the rest. */
  readonly keyword: string;
}

const LANGUAGES: Readonly<Record<KernelLanguage, LanguageRule>> = {
  wgsl: { backend: 'webgpu', name: 'a WGSL compute shader', keyword: '@compute' },
  ptx: { backend: 'cuda', name: 'a PTX kernel', keyword: '.entry' },
  cu: { backend: 'cuda', name: 'a CUDA kernel', keyword: '__global__' },
  metal: { backend: 'metal', name: 'a Metal kernel', keyword: 'kernel' },
};

export function backendOf(language: KernelLanguage): KernelBackend {
  return LANGUAGES[language].backend;
}

/** Whether the language reaches memory outside the kernel's buffers. */
export function isNative(language: KernelLanguage): boolean {
  return language !== 'wgsl';
}

/** WebGPU runs on every GPU, and the other back ends on their vendor's. */
export function runsOn(language: KernelLanguage, gpu: { readonly backend: string }): boolean {
  return !isNative(language) || backendOf(language) === gpu.backend;
}

/** A file with any other extension is WGSL. */
export function languageOfFile(name: string): KernelLanguage {
  return KernelLanguage.safeParse(/\.(\w+)$/.exec(name)?.[1]?.toLowerCase()).data ?? 'wgsl';
}

export type KernelSources = ReadonlyMap<KernelLanguage, string>;
type ReadSources = { readonly ok: true; readonly sources: KernelSources } | { readonly ok: false; readonly reason: string };

const SourceSet = z.partialRecord(KernelLanguage, z.string());

/** The module for several sources. */
export function encodeSources(sources: KernelSources): Uint8Array<ArrayBuffer> {
  const sorted = [...sources].sort(([a], [b]) => (a < b ? -1 : 1));
  return new TextEncoder().encode(JSON.stringify(Object.fromEntries(sorted)));
}

/** Reads a module that must have a source in each of these languages. */
export function readSources(bytes: Uint8Array, languages: readonly KernelLanguage[] = ['wgsl']): ReadSources {
  let text: string;
  try {
    text = new TextDecoder('utf-8', { fatal: true }).decode(bytes);
  } catch {
    return { ok: false, reason: 'this is not the source of a kernel: it is not text' };
  }
  const set = languages.length === 1 ? null : parseSourceSet(text);
  const sources = new Map<KernelLanguage, string>();
  for (const language of languages) {
    const { name, keyword } = LANGUAGES[language];
    const source = set === null ? text : set[language];
    if (source === undefined) return { ok: false, reason: `this is not a JSON object with the sources ${languages.join(', ')}` };
    if (!source.includes(keyword)) return { ok: false, reason: `this is not ${name}: it has no function with ${keyword}` };
    // A native compiler would stop reading at a NUL character.
    if (isNative(language) && source.includes('\0')) return { ok: false, reason: `this is not ${name}: it contains a NUL character` };
    sources.set(language, source);
  }
  return { ok: true, sources };
}

function parseSourceSet(text: string): z.infer<typeof SourceSet> {
  return SourceSet.safeParse(parseJson(text)).data ?? {};
}
