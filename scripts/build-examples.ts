/**
 * Compiles the example jobs: examples/NAME/assembly/index.ts → examples/NAME/NAME.wasm. The results are committed, so running them needs no
 * compiler. `--check` compares them byte for byte with a fresh build. Given folder names, it compiles those instead, such as a user's copy
 * of an example. The examples use AssemblyScript because the lockfile pins its compiler, unlike clang or Rust.
 */
import { readFile, writeFile } from 'node:fs/promises';
import path from 'node:path';
import { fileURLToPath } from 'node:url';

interface CompilerFiles {
  readFile(file: string, folder: string): Promise<string | null>;
  writeFile(file: string, contents: string | Uint8Array): void;
  listFiles(): null;
}
type Compile = (args: string[], files: CompilerFiles) => Promise<{ error: Error | null; stderr: { toString(): string } }>;

// The package's own types would replace that of the global `console`.
const { main: asc } = (await import(import.meta.resolve('assemblyscript/asc'))) as { main: Compile };

const ROOT = path.dirname(path.dirname(fileURLToPath(import.meta.url)));
const EXAMPLES = ['word-count', 'render', 'long-walk'];

/** Optimizes for speed, omits assertions, starts in `_start`, and uses the `abort` of our `process.ts`, which needs no host import. */
const OPTIONS = [
  '--optimizeLevel=3',
  '--shrinkLevel=0',
  '--noAssert',
  '--runtime=minimal',
  '--exportStart=_start',
  '--use=abort=examples/wasi/assembly/process/abort',
  '--noColors',
];

async function compile(name: string): Promise<Uint8Array> {
  let module: Uint8Array | undefined;
  const { error, stderr } = await asc([`examples/${name}/assembly/index.ts`, `--baseDir=${ROOT}`, `--outFile=${name}.wasm`, ...OPTIONS], {
    readFile: (file, folder) => readFile(path.resolve(folder, file), 'utf8').catch(() => null),
    writeFile: (_file, contents) => {
      module = typeof contents === 'string' ? new TextEncoder().encode(contents) : contents;
    },
    listFiles: () => null,
  });
  const messages = stderr.toString();
  // A warning fails the build too, because users read and copy the examples.
  if (error || messages !== '' || !module) throw new Error(`examples/${name} does not compile:\n${messages}${error?.message ?? ''}`);
  return module;
}

async function isCurrent(file: string, module: Uint8Array): Promise<boolean> {
  const committed = await readFile(file).catch(() => undefined);
  return committed?.equals(module) ?? false;
}

const check = process.argv.includes('--check');
const named = process.argv.slice(2).filter((argument) => argument !== '--check');
for (const name of named.length > 0 ? named : EXAMPLES) {
  const file = path.join(ROOT, 'examples', name, `${name}.wasm`);
  const module = await compile(name).catch((error: Error) => void process.stderr.write(`${error.message}\n`));
  if (module === undefined) {
    process.exitCode = 1;
    continue;
  }
  const current = await isCurrent(file, module);
  if (!current && !check) await writeFile(file, module);
  if (!current && check) process.exitCode = 1;
  const state = current ? 'is current' : check ? 'is out of date: run `npm run build:examples`' : 'written';
  process.stdout.write(`examples/${name}/${name}.wasm ${state} (${module.length} bytes)\n`);
}
