import { z } from 'zod';

import type { GgufHeader } from '#contract/gguf/gguf-header.ts';
import { recommendedSampling } from '#contract/gguf/recommended-sampling.ts';

import { readJson } from './model-folder.ts';

/** Adds the folder's sampling values. They go only into the stored header, because users pin the file's hash. */
export async function withSampling(header: GgufHeader, folder: string): Promise<GgufHeader> {
  const config = header.purpose === 'text' ? await readJson(folder, 'generation_config.json', z.looseObject({})) : null;
  return { ...header, ...recommendedSampling(({ json }) => config?.[json]) };
}
