/**
 * Bundles the WASM runner: agent/drivers/wasm/{child,io-thread}.ts → agent/drivers/wasm/built/*.cjs. Stripping the types of a dozen files
 * would double a runner's start time. The bundles are committed, so an agent builds nothing. `--check` compares them with their sources.
 */
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { build } from 'vite';

const ROOT = path.dirname(import.meta.dirname);
const FOLDER = 'agent/drivers/wasm';

/** Bundles a file with its imports, without minifying it. */
async function bundle(name: string): Promise<string> {
  const built = await build({
    root: ROOT,
    configFile: false,
    envDir: false,
    logLevel: 'warn',
    build: {
      ssr: `${FOLDER}/${name}.ts`,
      write: false,
      minify: false,
      target: 'esnext',
      rolldownOptions: {
        output: {
          // CommonJS starts about 10% faster than an ES module.
          format: 'cjs',
          strict: true,
          comments: false,
          banner: '// Made by `npm run build:child`; change the sources instead.',
        },
      },
    },
  });
  const [file, ...more] = 'output' in built ? built.output : [];
  if (file?.type !== 'chunk' || more.length > 0) throw new Error(`${name}.ts did not bundle into one file`);
  return file.code;
}

const check = process.argv.includes('--check');
for (const name of ['child', 'io-thread']) {
  const code = await bundle(name);
  const file = path.join(ROOT, FOLDER, 'built', `${name}.cjs`);
  const current = (await readFile(file, 'utf8').catch(() => null)) === code;
  if (!current && !check) {
    await mkdir(path.dirname(file), { recursive: true });
    await writeFile(file, code);
  }
  if (!current && check) process.exitCode = 1;
  const state = current ? 'is current' : check ? 'is out of date: run `npm run build:child`' : 'written';
  process.stdout.write(`${FOLDER}/built/${name}.cjs ${state}\n`);
}
