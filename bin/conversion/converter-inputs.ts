import { globSync } from 'node:fs';
import { realpath, stat, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { z } from 'zod';

import { switchesUser } from '#agent/sandbox/bubblewrap/job-user.ts';
import { descriptionFilesOf, WEIGHT_INDEX, weightFilesOf } from '#contract/inference/safetensors-folder.ts';
import { GridError } from '#runtime/errors.ts';
import { configForConverter } from '#sdk/safetensors/encoder-config.ts';
import { readJson } from '#sdk/safetensors/model-folder.ts';

const TOKENIZER_CONFIG = 'tokenizer_config.json';
const TokenizerConfig = z.looseObject({ tokenizer_class: z.unknown().optional(), extra_special_tokens: z.unknown().optional() });

/** The files that llama.cpp's converter may see: where each is on this machine, by its name in the model's folder. */
export async function converterInputs(folder: string, workFolder: string): Promise<Map<string, string>> {
  const paths = globSync(['*', '*/*'], { cwd: folder });
  const weights = weightFilesOf(paths, await readJson(folder, WEIGHT_INDEX, z.unknown()));
  const inputs = new Map<string, string>();
  for (const name of descriptionFilesOf(paths)) inputs.set(name, await readablePath(path.join(folder, name)));
  // The converter finds only weights whose names start with "model", and needs no index for them.
  const isRenamed = weights.some((name) => !name.startsWith('model'));
  if (isRenamed) inputs.delete(WEIGHT_INDEX);
  for (const [index, name] of weights.entries())
    inputs.set(isRenamed ? `model-${index}.safetensors` : name, await readablePath(path.join(folder, name)));
  const config = await readJson(folder, TOKENIZER_CONFIG, TokenizerConfig);
  const rewritten = { [TOKENIZER_CONFIG]: config && forTransformers4(config), 'config.json': await configForConverter(folder) };
  for (const [name, content] of Object.entries(rewritten)) {
    if (content === null) continue;
    await writeFile(path.join(workFolder, name), JSON.stringify(content));
    inputs.set(name, path.join(workFolder, name));
  }
  return inputs;
}

/** Resolves links, as in the cache of `hf download`. @throws GridError BAD_REQUEST if the sandbox's user cannot read the file */
async function readablePath(file: string): Promise<string> {
  const real = await realpath(file);
  if (!switchesUser() || ((await stat(real)).mode & 0o004) !== 0) return real;
  throw new GridError('BAD_REQUEST', `under root the converter runs as another user, who cannot read ${real}`, {
    path: 'source',
    fix: 'make the model’s files readable with `chmod a+r`, or run the command as another user',
  });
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
