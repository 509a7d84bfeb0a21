import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { buildUi } from '#bin/launcher/build-ui.ts';
import { ROOT } from '#runtime/programs/locations.js';

import { bundleCli } from './package/bundle-cli.ts';
import { addKoffiBinaries, compileModules } from './package/compile.ts';
import { emitDeclarations } from './package/declarations.ts';

/** `npm run build:package` writes `dist/`, the content of the npm package (docs/decisions/0036-the-npm-package.md). */

const output = path.join(ROOT, 'dist');
rmSync(output, { recursive: true, force: true });
compileModules(output);
mkdirSync(path.join(output, 'cli'));
writeFileSync(path.join(output, 'cli', 'bundle.js'), (await bundleCli('package')).text);
await addKoffiBinaries(output);
emitDeclarations(output);
await buildUi(ROOT, { output: path.join(output, 'ui', 'dist') });
