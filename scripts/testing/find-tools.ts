import { spawnSync } from 'node:child_process';
import { existsSync, globSync, readFileSync } from 'node:fs';
import path from 'node:path';

import { CACHE_FOLDER, ROOT } from '#runtime/programs/locations.js';

import { TOOLS } from '../tools.ts';
import type { FilePattern, Tool } from './tool.ts';

/** Which tools a test file needs, and whether they work on this machine. */

const sources = new Map<string, { readonly text: string; readonly imports: readonly string[] }>();

/** Whether the expression matches the file, or a file in `tests/` that it imports directly or indirectly. */
function mentions(file: string, expression: RegExp): boolean {
  const reached = new Set([path.join(ROOT, file)]);
  for (const each of reached) {
    let source = sources.get(each);
    if (source === undefined) {
      const text = readFileSync(each, 'utf8');
      const imports = [...text.matchAll(/^import (?!type )[^;]*?'(#tests\/.+|\..+)';$/gm)]
        .map(([, name = '']) => (name.startsWith('#') ? path.join(ROOT, name.slice(1)) : path.join(each, '..', name)))
        .filter((name) => name.startsWith(path.join(ROOT, 'tests')) && existsSync(name));
      sources.set(each, (source = { text, imports }));
    }
    if (expression.test(source.text)) return true;
    for (const name of source.imports) reached.add(name);
  }
  return false;
}

export function filesMatching(patterns: readonly FilePattern[] | undefined, files: readonly string[]): string[] {
  const globs = (patterns ?? []).flatMap((pattern) => (typeof pattern === 'string' ? `tests/${pattern}.test.ts` : []));
  const named = new Set(globSync(globs, { cwd: ROOT }));
  return files.filter(
    (file) => named.has(path.normalize(file)) || patterns?.some((pattern) => pattern instanceof RegExp && mentions(file, pattern)),
  );
}

/** The named tools and those that they need, in the order of the table. @throws for an unknown name */
export function toolsNamed(names: Iterable<string>): Tool[] {
  const wanted = new Set(names);
  for (const name of wanted) {
    const tool = TOOLS.find((each) => each.name === name);
    if (tool === undefined) throw new Error(`There is no tool "${name}". The tools are ${TOOLS.map((each) => each.name).join(', ')}.`);
    for (const other of tool.needs ?? []) wanted.add(other);
  }
  return TOOLS.filter(({ name }) => wanted.has(name));
}

export function toolsFor(selected: readonly string[]): Tool[] {
  const used = TOOLS.filter(({ files = [], usedBy = [] }) => filesMatching([...files, ...usedBy], selected).length > 0);
  return toolsNamed(used.map(({ name }) => name));
}

export function folderOf({ name, folder }: Tool): string {
  return folder ?? path.join(CACHE_FOLDER, name);
}

/** Points the tool's variable at its folder, if it is installed there and the user has not set the variable. */
export function setVariable(tool: Tool): void {
  if (tool.variable === undefined) return;
  const value = path.join(folderOf(tool), tool.variable[1]);
  if (existsSync(value)) process.env[tool.variable[0]] ??= value;
}

export function works({ check }: Tool): boolean {
  return spawnSync('/bin/sh', ['-c', check], { cwd: ROOT, env: { ...process.env, NODE: process.execPath }, stdio: 'ignore' }).status === 0;
}

/** The tools named in CORPGRID_REQUIRE. If one is missing, the run fails instead of skipping its tests. */
export function requiredTools(): Set<string> {
  return new Set((process.env['CORPGRID_REQUIRE'] ?? '').split(',').filter((name) => name !== ''));
}
