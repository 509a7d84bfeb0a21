import { execFileSync } from 'node:child_process';
import { globSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { ROOT } from '#runtime/programs/locations.js';
import { withCompiledPaths } from '#runtime/release/compile-source.ts';

/** Writes the type declarations of the SDK's entry points and of what they import. `npm run check` checks the types. */
export function emitDeclarations(output: string): void {
  const tsc = path.join(ROOT, 'node_modules', 'typescript', 'bin', 'tsc');
  const flags = ['--noEmit', 'false', '--noCheck', '--declaration', '--emitDeclarationOnly', '--outDir', output];
  execFileSync(process.execPath, [tsc, '--project', path.join(import.meta.dirname, 'tsconfig.declarations.json'), ...flags], {
    stdio: ['ignore', 2, 2],
  });
  for (const name of globSync('**/*.d.ts', { cwd: output })) {
    const file = path.join(output, name);
    writeFileSync(file, withCompiledPaths(readFileSync(file, 'utf8')));
  }
}
