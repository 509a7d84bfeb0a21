import { existsSync, readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import path from 'node:path';
import { fileURLToPath } from 'node:url';

import { engineFolder, type EngineName } from '#agent/engines/engines.ts';
import type { ConfinedProgram, GpuAccess } from '#agent/sandbox/sandbox.ts';
import { MIB } from '#contract/primitives.ts';
import { ROOT } from '#runtime/programs/locations.js';

import type { LoadOptions } from '../host-protocol.ts';
import { engineEnvironment, engineFlags, runtimeFolders } from '../llama-cpp/installed-engine.ts';

const PROGRAM = fileURLToPath(new URL('./child/stage.main.ts', import.meta.url));
/** Otherwise the young generation grows by about 30 MB while a head starts, and a stage allocates too little afterwards to need it. */
const SMALL_YOUNG_GENERATION = '--max-semi-space-size=4';
/** The modules that the program imports. The rest of an installation's folder may hold the agent's state. */
const SOURCES = ['../..', '../../../contract', '../../../runtime', '../../../package.json'].map((relative) =>
  path.resolve(import.meta.dirname, relative),
);

/** The folder of the libllama that node-llama-cpp loads on this machine without a GPU package. */
export function libraryFolder(): string {
  const system = process.platform === 'win32' ? 'win' : process.platform === 'darwin' ? 'mac' : process.platform;
  const name = `${system}-${process.arch}${system === 'mac' && process.arch === 'arm64' ? '-metal' : ''}`;
  return path.join(engineFolder('cpu'), 'node_modules', '@node-llama-cpp', name, 'bins', name);
}

export interface StageAccess {
  readonly slicePath: string;
  readonly gpu: LoadOptions['gpu'];
  /** The machine's GPUs. They are used only if `gpu` is set. */
  readonly gpus: GpuAccess | undefined;
  readonly environment: Readonly<Record<string, string>>;
  readonly memoryBytes: number;
  readonly isDedicated: boolean;
}

/** A stage's process may read its slice, its code and the system's libraries. It may write nothing. */
export function stageProgram({ slicePath, gpu, gpus, environment, memoryBytes, isDedicated }: StageAccess): ConfinedProgram {
  const engines = gpu === 'cuda' || gpu === 'vulkan' ? (['cpu', gpu] as const) : (['cpu'] as const);
  const own = gpu === false ? undefined : gpus;
  return {
    file: process.execPath,
    args: ['--no-warnings', SMALL_YOUNG_GENERATION, ...engineFlags(), PROGRAM],
    cwd: path.parse(PROGRAM).root,
    reads: [...codeOfEngines(engines), slicePath],
    writes: [],
    memoryMiB: memoryBytes / MIB,
    // Set even without a GPU, because this shows the system's C++ library to the process.
    gpus: { devices: [], ...own, environment: engineEnvironment({ ...environment, ...own?.environment }) },
    loadsCuda: gpu === 'cuda',
    hasNormalPriority: isDedicated,
  };
}

/** What a sandboxed process must read to run these engines. */
export function codeOfEngines(engines: readonly EngineName[]): string[] {
  const packages = [...engines.map((engine) => path.join(engineFolder(engine), 'node_modules')), ...dependencyFolders()];
  // The presence of the lockfile distinguishes a clone from an installed package.
  const lockfile = path.join(ROOT, 'package-lock.json');
  return [...new Set([...SOURCES, lockfile, ...packages, ...runtimeFolders()])].filter((file) => existsSync(file));
}

/**
 * The folders in which Node finds the dependencies. In an npm package `ROOT` is `dist/`, and npm installs them in the package or in any
 * folder above it.
 */
function dependencyFolders(): string[] {
  const manifest = path.join(ROOT, 'package.json');
  const { dependencies, optionalDependencies } = JSON.parse(readFileSync(manifest, 'utf8')) as Record<string, object | undefined>;
  const searched = createRequire(manifest).resolve.paths('koffi') ?? [];
  const names = Object.keys({ ...dependencies, ...optionalDependencies });
  return names.flatMap((name) => searched.find((folder) => existsSync(path.join(folder, name))) ?? []);
}
