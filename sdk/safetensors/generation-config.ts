import { z } from 'zod';

import type { GgufHeader } from '#contract/gguf/gguf-header.ts';
import { recommendedSampling } from '#contract/gguf/recommended-sampling.ts';

import { readJson } from './model-folder.ts';

/** Adds the sampling defaults of generation_config.json to the parsed header. The GGUF file stays unchanged: users pin its hash. */
export async function withSampling(header: GgufHeader, folder: string): Promise<GgufHeader> {
  const config = header.purpose === 'text' ? await readJson(folder, 'generation_config.json', z.looseObject({})) : null;
  return { ...header, ...recommendedSampling(({ json }) => config?.[json]) };
}
