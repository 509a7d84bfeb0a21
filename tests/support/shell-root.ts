import { execFileSync } from 'node:child_process';
import { copyFileSync, realpathSync } from 'node:fs';
import path from 'node:path';

import type { Layer } from '#agent/drivers/driver.ts';

import { writeLayer } from './run-command.ts';

type Files = Record<string, string | null>;

/** A layer whose folder `top` is a root with nothing but the shell and `files`. `others` are outside that folder. */
export function shellRoot(parent: string, top: string, files: Files, others: Files = {}): Layer {
  const shell = realpathSync('/bin/sh');
  const libraries = execFileSync('ldd', [shell], { encoding: 'utf8' }).match(/\/\S+/g) ?? [];
  const programs = [['/bin/sh', shell], ...libraries.map((file) => [file, file])];
  const all = { ...Object.fromEntries(programs.map(([name]) => [name, '#!'])), ...files };
  const layer = writeLayer(parent, { ...Object.fromEntries(Object.entries(all).map(([name, text]) => [top + name, text])), ...others });
  for (const [name, source] of programs) copyFileSync(source, path.join(layer.folder, top, name));
  return layer;
}
