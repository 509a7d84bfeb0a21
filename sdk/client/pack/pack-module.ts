import type { JobFile } from '#contract/jobs/job-file.ts';
import { backendOf, encodeSources, type KernelLanguage, languageOfFile, MAX_KERNEL_BYTES } from '#contract/jobs/kernels/kernel-sources.ts';
import { MODULE_RULES } from '#contract/jobs/module-rules.ts';
import type { ObjectRef } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';
import { path } from '#runtime/files/file-platform.ts';

import { bytesObject } from './packed-object.ts';
import type { Packing } from './packing.ts';
import { readBounded } from './read-bounded.ts';

export interface PackedModules {
  readonly module: ObjectRef | undefined;
  readonly mergeModule: ObjectRef | undefined;
  /** Undefined unless the job is a kernel with a source other than WGSL. */
  readonly languages: readonly KernelLanguage[] | undefined;
}

/** Reads, checks and packs `module` and `merge.module`. */
export async function packModules(packing: Packing, job: JobFile): Promise<PackedModules> {
  const files = [job.module ?? []].flat();
  const mergeFiles = [job.merge?.module ?? []].flat();
  const languages = job.kind === 'kernel' ? languagesOfFiles(files, 'module') : [];
  if (job.kind === 'kernel' && mergeFiles.length > 0 && languagesOfFiles(mergeFiles, 'merge.module').join() !== languages.join()) {
    throw new GridError('BAD_SPEC', 'the merge step runs on the same machines as the shards, so it needs sources in the same languages', {
      path: 'merge.module',
      fix: `give it one source for each of ${languages.map((language) => `.${language}`).join(', ')}`,
    });
  }
  const module = files.length === 0 ? undefined : await packModule(packing, files, 'module', job);
  return {
    module,
    mergeModule: mergeFiles.length === 0 ? module : await packModule(packing, mergeFiles, 'merge.module', job),
    languages: languages.every((language) => language === 'wgsl') ? undefined : languages,
  };
}

function languagesOfFiles(files: readonly string[], field: string): KernelLanguage[] {
  for (const backend of files.map(languageOfFile).map(backendOf)) {
    const sources = files.filter((file) => backendOf(languageOfFile(file)) === backend);
    if (sources.length === 1) continue;
    throw new GridError('BAD_SPEC', `${sources.join(' and ')} are kernels for the same GPU API (${backend}); only one is allowed`, {
      path: field,
      fix: 'give at most one .wgsl file, one .ptx or .cu file, and one .metal file',
    });
  }
  return files.map(languageOfFile).sort();
}

async function packModule(packing: Packing, files: readonly string[], field: string, { kind, limits }: JobFile): Promise<ObjectRef> {
  const { maxBytes, judge, fix } = MODULE_RULES[kind];
  const contents = new Map<string, Uint8Array<ArrayBuffer>>();
  for (const file of files) {
    const bytes = await readBounded(path.resolve(packing.folder, file), maxBytes, `the ${field}`).catch((error: unknown) => {
      if (!(error instanceof GridError)) throw error;
      throw new GridError(error.code, error.message, {
        path: field,
        fix: error.code === 'TOO_LARGE' ? fix : `paths are relative to ${packing.base}`,
        cause: error,
      });
    });
    const verdict = judge(bytes, limits, [languageOfFile(file)]);
    if (!verdict.ok) throw new GridError('BAD_BUNDLE', `${file}: ${verdict.reason}`, { path: field, fix: verdict.fix ?? fix });
    contents.set(file, bytes);
  }
  const [only] = contents.values();
  const object = bytesObject(only !== undefined && files.length === 1 ? only : joinSources(contents, field));
  packing.parts.push({
    label: `module ${files.join(', ')}`,
    contents: files.length === 1 ? '1 file' : `${files.length} files`,
    objects: [object],
  });
  return object.ref;
}

function joinSources(contents: ReadonlyMap<string, Uint8Array>, field: string): Uint8Array<ArrayBuffer> {
  const bytes = encodeSources(new Map([...contents].map(([file, source]) => [languageOfFile(file), new TextDecoder().decode(source)])));
  if (bytes.length <= MAX_KERNEL_BYTES) return bytes;
  throw new GridError('TOO_LARGE', `the kernel’s sources have ${bytes.length} bytes; the limit is ${MAX_KERNEL_BYTES}`, { path: field });
}
