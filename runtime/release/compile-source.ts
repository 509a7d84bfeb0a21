import { stripTypeScriptTypes } from 'node:module';

import { withoutWarnings } from '../os/without-warnings.ts';

/** A quoted path of a TypeScript file: an import, or the file of a child process, a worker or a sandbox's read list. */
const SOURCE_PATH = /(['"])([\w#./-]*\w)\.ts\1/g;

/** Makes the quoted paths of TypeScript files name their compiled files. */
export function withCompiledPaths(code: string): string {
  return code.replaceAll(SOURCE_PATH, '$1$2.js$1');
}

/** Compiles one source file for the npm package or an agent package. Types become blanks, so stack traces keep their positions. */
export function compileSource(source: string): string {
  return withCompiledPaths(withoutWarnings(() => stripTypeScriptTypes(source)));
}
