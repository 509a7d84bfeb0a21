/**
 * Makes the program of an attempt's process: agent/drivers/wasm/{child,lifeline}.ts → agent/drivers/wasm/built/*.cjs. Node would take longer
 * to strip the types of a dozen files, for each attempt anew, than to do all the rest of a small one. The results are committed, as those of the
 * examples are, so an agent has nothing to build. `--check` compares them with what the sources give now.
 */
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { build } from 'vite';

const ROOT = path.dirname(import.meta.dirname);
const FOLDER = 'agent/drivers/wasm';

/** One file with all that it imports, each function as it was written. */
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
          // Starts a tenth faster than an ES module.
          format: 'cjs',
          strict: true,
          comments: false,
          banner: '// Made by `npm run build:child`; change the sources instead.',
        },
      },
    },
  });
  const [file, ...more] = 'output' in built ? built.output : [];
  if (file?.type !== 'chunk' || more.length > 0) throw new Error(`${name}.ts does not give one file`);
  return file.code;
}

const check = process.argv.includes('--check');
for (const name of ['child', 'lifeline']) {
  const code = await bundle(name);
  const file = path.join(ROOT, FOLDER, 'built', `${name}.cjs`);
  const current = (await readFile(file, 'utf8').catch(() => null)) === code;
  if (!current && !check) {
    await mkdir(path.dirname(file), { recursive: true });
    await writeFile(file, code);
  }
  if (!current && check) process.exitCode = 1;
  const state = current ? 'is current' : check ? 'is not what its sources give: run `npm run build:child`' : 'written';
  process.stdout.write(`${FOLDER}/built/${name}.cjs ${state}\n`);
}
