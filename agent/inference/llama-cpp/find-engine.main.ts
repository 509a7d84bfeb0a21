import { registerHooks } from 'node:module';
import path from 'node:path';
import { pathToFileURL } from 'node:url';

import { engineFolder } from '#agent/engines/engines.ts';

/** Preloaded with `--import`: resolves `node-llama-cpp` in the folder where `installEngine` put it. */
const parentURL = pathToFileURL(path.join(engineFolder('cpu'), 'package.json')).href;

registerHooks({
  resolve: (specifier, context, next) => next(specifier, specifier === 'node-llama-cpp' ? { ...context, parentURL } : context),
});
