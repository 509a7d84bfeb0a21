import { createHash } from 'node:crypto';
import { existsSync, globSync, readFileSync } from 'node:fs';
import { chmod, mkdir, mkdtemp, rename, rm } from 'node:fs/promises';
import path from 'node:path';

import { download, deletePartialFile } from '#actors/model-download/download.ts';
import type { HttpSession } from '#actors/model-download/http-requests.ts';
import { resolveSource } from '#actors/model-download/hub-repository.ts';
import { hubOf, parseModelSource } from '#actors/model-download/model-source.ts';
import { modelConverter } from '#bin/conversion/converter.ts';
import type { Quantization } from '#contract/inference/quantization.ts';
import { descriptionFilesOf, weightFilesOf } from '#contract/inference/safetensors-folder.ts';
import { realHost } from '#runtime/host.ts';
import { CACHE_FOLDER, ROOT } from '#runtime/programs/locations.js';

/** Trained models from Hugging Face, or from `HF_ENDPOINT`. Each is downloaded and converted once, with the code of `models pull`. */

export const SMOL = 'HuggingFaceTB/SmolLM2-135M-Instruct';

const FOLDER = path.join(CACHE_FOLDER, 'hub-models');
const signal = new AbortController().signal;

/** The folder with a repository's configuration, tokenizer and safetensors, and the files `more`. */
export function hubFolder(repository: string, more: readonly string[] = []): Promise<string> {
  return once(path.join(FOLDER, repository), async (draft) => {
    const { scheduler } = realHost();
    const hub = hubOf(process.env['HF_ENDPOINT'], process.env['HF_TOKEN']);
    const session: HttpSession = { hub, signal, after: (ms, run) => scheduler.after(ms, run), random: Math.random };
    const found = await resolveSource(session, parseModelSource(`hf:${repository}`, hub.url));
    if (!('files' in found)) throw new Error(`${repository} has GGUF files`);
    const paths = [...found.files.keys()];
    const wanted = [...descriptionFilesOf(paths), ...weightFilesOf(paths, null), ...more];
    const part = path.join(draft, 'part');
    for (const [name, remote] of [...found.files].filter(([name]) => wanted.includes(name))) {
      await download({ ...session, url: remote.url, part, sha256: undefined, missingSpace: async () => 0, onProgress() {} }, remote);
      await mkdir(path.dirname(path.join(draft, 'model', name)), { recursive: true });
      await rename(part, path.join(draft, 'model', name));
      await chmod(path.join(draft, 'model', name), 0o644);
      await deletePartialFile(part);
    }
    return path.join(draft, 'model');
  });
}

/** The path of a repository's model as a GGUF file. */
export async function hubModel(repository: string, quantize?: Quantization): Promise<string> {
  const source = await hubFolder(repository);
  const file = path.join(FOLDER, `converted-${converterHash()}`, `${path.basename(repository)}${quantize ? `-${quantize}` : ''}.gguf`);
  return once(file, (workFolder) => modelConverter.convert({ source, quantize, workFolder }, { signal, onStep() {} }));
}

/** A change of the conversion must reach the tests. */
function converterHash(): string {
  const hash = createHash('sha256');
  for (const file of globSync('{sdk/safetensors,bin/conversion}/**/*.ts', { cwd: ROOT }).sort())
    hash.update(readFileSync(path.join(ROOT, file)));
  return hash.digest('hex').slice(0, 8);
}

/** @param make returns the path of its result in the draft folder */
export async function once(target: string, make: (draft: string) => Promise<string>): Promise<string> {
  if (existsSync(target)) return target;
  await mkdir(path.dirname(target), { recursive: true });
  const draft = await mkdtemp(path.join(FOLDER, '.draft-'));
  try {
    await rename(await make(draft), target);
  } catch (error) {
    // Another test file may have made it meanwhile.
    if (!existsSync(target)) throw error;
  } finally {
    await rm(draft, { recursive: true, force: true });
  }
  return target;
}
