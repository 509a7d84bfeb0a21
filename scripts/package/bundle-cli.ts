import { hash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { isBuiltin } from 'node:module';
import path from 'node:path';

import { build, type Plugin, transformWithOxc } from 'vite';

import { BUNDLED_COMMANDS, stampOf } from '#bin/launcher/run-bundle.js';
import { ROOT } from '#runtime/programs/locations.js';
import { withCompiledPaths } from '#runtime/release/compile-source.ts';

/**
 * Bundles commands of the CLI for bin/launcher/run-bundle.js. The first line of a bundle is a comment with its header in JSON. The
 * rest is an ASCII expression: an object with one function for each CommonJS chunk, so that a command evaluates only what it imports.
 */

/** The files that a bundle was made from, by their paths below the root. */
export type Inputs = Map<string, ReturnType<typeof stampOf>>;

/** These decide what the bundle contains, without being in it. */
const SETTINGS = ['package.json', 'package-lock.json', 'tsconfig.json', 'bin/launcher/run-bundle.js', 'scripts/package/bundle-cli.ts'];

/** Only `completion`, `run --local` and `deploy` import these. */
const NEVER_REACHED = ['./commands/completion-command.ts', '#bin/commands/jobs/run-locally.ts', './pack-deployment.ts'];

/** A server loads these packages from their own files, when it needs them. */
const LOADED_ON_DEMAND = [
  'vite',
  'undici',
  'openid-client',
  '@aws-sdk/client-s3',
  '@aws-sdk/s3-request-presigner',
  'nodemailer',
  'ioredis',
];

const read = (name: string): string => readFileSync(path.join(ROOT, name), 'utf8');
const nameOf = (file: string): string => path.relative(ROOT, file).replaceAll(path.sep, '/');

/** The import specifiers of the commands that are not in this bundle. */
function otherCommands(bundled: readonly string[]): string[] {
  const rows = Array.from(read('bin/program.ts').matchAll(/^ +\['([a-z ]+)', async \(\) => \(await import\('([^']+)'\)/gm));
  const others = rows.filter(([, names = '']) => !names.split(' ').some((name) => bundled.includes(name)));
  return [...others.map(([, , specifier = '']) => specifier), ...NEVER_REACHED];
}

function selectInputs(inputs: Inputs, bundled: readonly string[]): Plugin {
  const leftOut = otherCommands(bundled);
  return {
    name: 'select-inputs',
    enforce: 'pre',
    resolveId: {
      filter: { id: /commands\/|pack-deployment/ },
      handler: (specifier) => (leftOut.includes(specifier) ? { id: 'not-in-the-bundle', external: true } : null),
    },
    async load(file) {
      if (!path.isAbsolute(file)) return null;
      // Before the file is read, so that a change during the build makes the bundle stale.
      inputs.set(nameOf(file), stampOf(file));
      const source = read(nameOf(file));
      if (!/import\.meta|__dirname|__filename/.test(source)) return source;
      // A module still finds the files beside its source.
      const meta = `BUNDLE_META(${JSON.stringify(nameOf(file))})`;
      const define = { 'import.meta': meta, __dirname: `${meta}.dirname`, __filename: `${meta}.filename` };
      return (await transformWithOxc(source, file, { define, sourcemap: false })).code;
    },
  };
}

/** Whether the bundled packages have the versions that the lockfile names. */
function matchesLockfile(inputs: Inputs): boolean {
  const { packages } = JSON.parse(read('package-lock.json')) as { packages: Record<string, { version: string }> };
  const folders = new Set([...inputs.keys()].flatMap((name) => /(?:\/?node_modules\/(?:@[^/]+\/)?[^/]+)+/.exec(name)?.[0] ?? []));
  const installed = (folder: string): unknown => (JSON.parse(read(`${folder}/package.json`)) as { version: string }).version;
  return [...folders].every((folder) => packages[folder.replace(/^\//, '')]?.version === installed(folder));
}

/** Bundles one server command, or else the client commands. A bundle for the package names no inputs, because its sources never change. */
export async function bundleCli(place: 'clone' | 'package', server?: string): Promise<{ readonly text: string; readonly inputs: Inputs }> {
  const inputs: Inputs = new Map(SETTINGS.map((name) => [name, stampOf(path.join(ROOT, name))]));
  const built = await build({
    root: ROOT,
    configFile: false,
    envDir: false,
    logLevel: 'error',
    plugins: [selectInputs(inputs, server === undefined ? BUNDLED_COMMANDS : [server])],
    ssr: { noExternal: true, external: server === undefined ? [] : LOADED_ON_DEMAND },
    build: {
      ssr: 'bin/main.ts',
      write: false,
      target: 'node26',
      rolldownOptions: {
        output: {
          format: 'cjs',
          strict: true,
          dynamicImportInCjs: false,
          entryFileNames: '[name].js',
          chunkFileNames: '[name].js',
          comments: { legal: true, annotation: false, jsdoc: false },
          // Names and lines stay, for stack traces. Errors take their names from their classes.
          keepNames: true,
          minify: { compress: false, mangle: false, codegen: { removeWhitespace: false, asciiOnly: true } },
        },
      },
    },
  });
  const chunks = ('output' in built ? built.output : []).flatMap((file) => (file.type === 'chunk' ? [file] : []));
  const known = new Set(chunks.map(({ fileName }) => fileName));
  const missing = chunks
    .flatMap(({ imports }) => imports)
    .find((name) => !known.has(name) && !isBuiltin(name) && !LOADED_ON_DEMAND.includes(name));
  if (missing !== undefined) throw new Error(`a command imports ${missing}, which the bundle lacks`);
  const joined = `\n({\n${chunks.map((chunk) => `'./${chunk.fileName}'(exports, require, BUNDLE_META) {\n${chunk.code}\n},\n`).join('')}})\n`;
  // The package has only the compiled files of the programs that a command starts.
  const code = place === 'package' ? withCompiledPaths(joined) : joined;
  const foreign = code.split('\n').find((line) => /\P{ASCII}/u.test(line) && !/^\s*(\/[/*]|\*)/.test(line));
  if (foreign !== undefined) throw new Error(`the bundle must be ASCII, so escape the other characters of: ${foreign}`);
  const header = {
    sha256: hash('sha256', code),
    size: Buffer.byteLength(code),
    matchesLockfile: matchesLockfile(inputs),
    inputs: place === 'clone' ? [...inputs] : [],
  };
  return { text: `//${JSON.stringify(header)}${code}`, inputs };
}
