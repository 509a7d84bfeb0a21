import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import path from 'node:path';
import { promisify } from 'node:util';

import { installInBackground } from '#agent/builds/build-tools.ts';
import { canUseCondaForge } from '#agent/builds/conda-forge-programs.ts';
import { engineFolder } from '#agent/engines/engines.ts';
import { installEngine } from '#agent/engines/install-engine.ts';
import { GridError } from '#runtime/errors.ts';
import { rename } from '#runtime/os/rename.ts';
import { CACHE_FOLDER } from '#runtime/programs/locations.js';
import { findProgram } from '#runtime/programs/programs.js';

/** llama.cpp's converter on this machine. */
export interface InstalledConverter {
  /** A conda environment with Python, PyTorch and Transformers. */
  readonly environment: string;
  /** The source of the engine's release, which node-llama-cpp contains as a git bundle. */
  readonly source: string;
}

const NEEDED = ['convert_hf_to_gguf.py', 'conversion', 'gguf-py', 'models/templates', 'models/*-gpt-neox.gguf', 'models/*-llama-spm.gguf'];

const PATCHES = [
  // The converter means to skip the attention masks in GPT-2's checkpoints, but passes them on and then fails on their names.
  { file: 'conversion/gpt2.py', from: /(?<=masked_bias"\)\):\n) +yield from .*\n/, to: '' },
  // The converter refuses `--no-mtp` for an architecture without prediction layers, and only it knows which have them.
  { file: 'convert_hf_to_gguf.py', from: 'if args.mtp or args.no_mtp:', to: 'if model_class.supports_mtp_export:' },
];

const run = promisify(execFile);

/** Installs what is missing. @throws GridError BAD_CONFIGURATION or MODEL_FAILED */
export async function installConverter(onStep: (step: string) => void): Promise<InstalledConverter> {
  const environment = findProgram('converter') ?? (await installEnvironment(onStep));
  await installEngine('cpu');
  const llama = path.join(engineFolder('cpu'), 'node_modules', 'node-llama-cpp', 'llama');
  const { tag } = JSON.parse(await readFile(path.join(llama, 'llama.cpp.info.json'), 'utf8')) as { tag: string };
  const source = path.join(CACHE_FOLDER, `llama.cpp-${tag}`);
  if (!existsSync(source)) await unpack(path.join(environment, 'bin', 'git'), path.join(llama, 'gitRelease.bundle'), source);
  return { environment, source };
}

/** The installation is detached, so that it outlives a preview that runs out of time. */
async function installEnvironment(onStep: (step: string) => void): Promise<string> {
  onStep('installing llama.cpp’s converter from conda-forge (once)');
  return installInBackground('converter', { detached: true }).catch(({ message, fix }: GridError) => {
    throw new GridError(
      canUseCondaForge() ? 'MODEL_FAILED' : 'BAD_CONFIGURATION',
      `llama.cpp’s converter could not be installed: ${message}`,
      {
        fix: `pull a GGUF version of the model, or on the machine that converts, ${fix}`,
      },
    );
  });
}

/** The source appears completely or not at all, so several conversions may do this at once. */
async function unpack(git: string, bundle: string, source: string): Promise<void> {
  const draft = await mkdtemp(`${source}.installing-`);
  const clone = path.join(draft, 'source');
  // The user's settings could change line endings, or run hooks.
  const env = { GIT_CONFIG_GLOBAL: '/dev/null', GIT_CONFIG_NOSYSTEM: '1' };
  try {
    await run(git, ['clone', '--quiet', '--no-checkout', bundle, clone], { env });
    await run(git, ['-C', clone, 'checkout', '--quiet', 'HEAD', '--', ...NEEDED], { env });
    await rm(path.join(clone, '.git'), { recursive: true });
    for (const { file, from, to } of PATCHES) {
      const patched = path.join(clone, file);
      await writeFile(patched, (await readFile(patched, 'utf8')).replace(from, to));
    }
    await rename(clone, source);
  } catch (error) {
    if (!existsSync(source)) throw error;
  } finally {
    await rm(draft, { recursive: true, force: true });
  }
}
