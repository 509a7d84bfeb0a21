import { cpSync, existsSync } from 'node:fs';
import { registerHooks } from 'node:module';
import path from 'node:path';

import { ROOT } from '#runtime/programs/locations.js';

/** Preloaded: the process passes for one on Apple silicon, and Linux's binary stands in for the only one that such a Mac has. */
const bins = process.env['MAC_BINS'] ?? '';
const own = `linux-${process.arch}`;
if (!existsSync(bins))
  cpSync(path.join(ROOT, 'node_modules/@node-llama-cpp', own, 'bins', own), path.join(bins, 'mac-arm64-metal'), { recursive: true });
Object.defineProperties(process, { platform: { value: 'darwin' }, arch: { value: 'arm64' }, execPath: { value: process.env['MAC_NODE'] } });
const source = `export const getBinsDir = () => ({ binsDir: ${JSON.stringify(bins)}, packageVersion: '3.22.3' })`;
registerHooks({
  resolve: (name, context, next) => next(name === '@node-llama-cpp/mac-arm64-metal' ? `data:text/javascript,${source}` : name, context),
});
