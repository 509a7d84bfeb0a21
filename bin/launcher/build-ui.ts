import { createHash } from 'node:crypto';
import { existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { fileURLToPath } from 'node:url';

import { GridError } from '#runtime/errors.ts';
import { ROOT } from '#runtime/programs/locations.js';
import { renameSync } from '#runtime/programs/rename-sync.js';

import { recordOf, staleness, type Inputs } from './ui-staleness.ts';

/**
 * Builds the web UI into `ui/dist`. `npm run build:ui` always builds; the coordinator calls `ensureUiBuilt` at its start, which builds only
 * when a source has changed.
 */

const OUTPUT = 'ui/dist';
/** The output folder, and its temporary siblings during a build. */
const BUILT = /^ui\/dist(\.\d+(\.old)?)?\//;
const RECORD = '.inputs';
/** The inputs of the UI build: ui/, what it may import of other modules, and the dependency versions. */
const SOURCES = [
  'ui',
  'contract',
  'runtime/actor',
  'runtime/files',
  'runtime/identity',
  'runtime/errors.ts',
  'runtime/map-bounded.ts',
  'sdk/client',
  'sdk/python/src/corpgrid/file_patterns.json',
  'tsconfig.json',
  'package-lock.json',
];

function read(file: string): string | null {
  try {
    return readFileSync(file, 'utf8');
  } catch {
    return null;
  }
}

/** All inputs of the build with their hashes. */
export function uiInputs(root: string = ROOT): Inputs {
  const inputs = new Map<string, string>();
  const addInput = (relative: string): void => {
    inputs.set(
      relative,
      createHash('sha256')
        .update(readFileSync(path.join(root, relative)))
        .digest('hex'),
    );
  };
  for (const source of SOURCES) {
    if (path.extname(source) !== '') {
      addInput(source);
      continue;
    }
    for (const entry of readdirSync(path.join(root, source), { recursive: true, withFileTypes: true })) {
      const relative = path.relative(root, path.join(entry.parentPath, entry.name)).replaceAll(path.sep, '/');
      if (entry.isFile() && !BUILT.test(relative)) addInput(relative);
    }
  }
  return inputs;
}

/** Why `ui/dist` must be rebuilt; null when it is up to date. */
export function uiStaleness(root: string = ROOT): string | null {
  const output = path.join(root, OUTPUT);
  return staleness({
    current: uiInputs(root),
    recorded: read(path.join(output, RECORD)),
    complete: read(path.join(output, 'index.html')) !== null,
  });
}

/**
 * Builds the web UI atomically: into a temporary folder, which then replaces the output.
 *
 * @throws GridError BAD_CONFIGURATION when the build tools are not installed
 */
export async function buildUi(root: string = ROOT, { output = path.join(root, OUTPUT) } = {}): Promise<void> {
  const tools = await import('vite').catch((cause: unknown) => {
    throw new GridError('BAD_CONFIGURATION', 'The web UI is not built, and its build tools are not installed.', {
      fix: 'Run `npm ci` with development dependencies, or start where ui/dist was built.',
      cause,
    });
  });
  // The inputs are hashed before the build, so that a file that changes during it causes another build at the next start.
  const record = recordOf(uiInputs(root));
  const fresh = `${output}.${process.pid}`;
  // With any other NODE_ENV, such as a test runner's, Vite includes Svelte's larger and slower development code.
  const nodeEnv = process.env['NODE_ENV'];
  process.env['NODE_ENV'] = 'production';
  try {
    await tools.build({
      configFile: path.join(root, 'ui', 'vite.config.ts'),
      logLevel: 'warn',
      build: { outDir: fresh, emptyOutDir: true },
    });
    writeFileSync(path.join(fresh, RECORD), record);
    exchange(fresh, output);
  } finally {
    if (nodeEnv !== undefined) process.env['NODE_ENV'] = nodeEnv;
    rmSync(fresh, { recursive: true, force: true });
  }
}

/** Replaces `output` with `fresh`, and restores the old folder if that fails. */
export function exchange(fresh: string, output: string): void {
  const old = `${fresh}.old`;
  const wasThere = existsSync(output);
  if (wasThere) renameSync(output, old);
  try {
    renameSync(fresh, output);
  } catch (error) {
    if (wasThere) renameSync(old, output);
    throw error;
  }
  rmSync(old, { recursive: true, force: true });
}

/**
 * Builds the web UI if it is missing or stale, and returns whether it did. `tell` receives the reason before the build starts.
 *
 * @throws GridError BAD_CONFIGURATION as `buildUi` does
 */
export async function ensureUiBuilt(tell: (line: string) => void = () => {}, root: string = ROOT): Promise<boolean> {
  const why = uiStaleness(root);
  if (why === null) return false;
  tell(`Building the web UI: ${why}`);
  await buildUi(root);
  return true;
}

async function main(): Promise<void> {
  const started = performance.now();
  await buildUi();
  process.stdout.write(`Built ${OUTPUT} in ${((performance.now() - started) / 1000).toFixed(1)} s\n`);
}

// The bundle of `up` contains this module, and cannot have a top-level `await`.
if (process.argv[1] === fileURLToPath(import.meta.url)) void main();
