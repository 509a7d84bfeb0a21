import { globSync } from 'node:fs';
import { realpath, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { z } from 'zod';

import { descriptionFilesOf, WEIGHT_INDEX, weightFilesOf } from '#contract/inference/safetensors-folder.ts';
import { configForConverter } from '#sdk/safetensors/encoder-config.ts';
import { readJson } from '#sdk/safetensors/model-folder.ts';

const TOKENIZER_CONFIG = 'tokenizer_config.json';
const TokenizerConfig = z.looseObject({ tokenizer_class: z.unknown().optional(), extra_special_tokens: z.unknown().optional() });

/** The files that llama.cpp's converter may see: where each is on this machine, by its name in the model's folder. */
export async function converterInputs(folder: string, workFolder: string): Promise<Map<string, string>> {
  const paths = globSync(['*', '*/*'], { cwd: folder });
  const weights = weightFilesOf(paths, await readJson(folder, WEIGHT_INDEX, z.unknown()));
  const inputs = new Map<string, string>();
  // The cache of `hf download` holds links.
  for (const name of [...descriptionFilesOf(paths), ...weights]) inputs.set(name, await realpath(path.join(folder, name)));
  // Without an index, the converter finds only weights whose names start with "model".
  for (const [index, name] of inputs.has(WEIGHT_INDEX) ? [] : weights.entries()) {
    if (name.startsWith('model')) continue;
    inputs.set(`model-${index}.safetensors`, inputs.get(name) ?? '');
    inputs.delete(name);
  }
  const config = await readJson(folder, TOKENIZER_CONFIG, TokenizerConfig);
  const rewritten = { [TOKENIZER_CONFIG]: config && forTransformers4(config), 'config.json': await configForConverter(folder) };
  for (const [name, content] of Object.entries(rewritten)) {
    if (content === null) continue;
    await writeFile(path.join(workFolder, name), JSON.stringify(content));
    inputs.set(name, path.join(workFolder, name));
  }
  return inputs;
}

/** The converter requires Transformers 4, which fails on these two settings of a tokenizer that Transformers 5 has saved. */
function forTransformers4(config: z.infer<typeof TokenizerConfig>): object {
  const { tokenizer_class: name, extra_special_tokens: extra } = config;
  return {
    ...config,
    ...(name === 'TokenizersBackend' && { tokenizer_class: 'PreTrainedTokenizerFast' }),
    ...(Array.isArray(extra) && { extra_special_tokens: undefined, additional_special_tokens: extra }),
  };
}
