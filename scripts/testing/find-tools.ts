import { spawnSync } from 'node:child_process';
import { existsSync, globSync, readFileSync } from 'node:fs';
import path from 'node:path';

import { CACHE_FOLDER, ROOT } from '#runtime/programs/locations.js';

import { TOOLS } from '../tools.ts';
import type { FilePattern, Tool } from './tool.ts';

/** Which tools a test file needs, and whether they work on this machine. */

interface Source {
  readonly text: string;
  /** The files in `tests/` that it imports. */
  readonly imports: Source[];
}

const sources = new Map<string, Source>();

function sourceOf(file: string): Source {
  const known = sources.get(file);
  if (known !== undefined) return known;
  const source: Source = { text: readFileSync(path.join(ROOT, file), 'utf8'), imports: [] };
  sources.set(file, source);
  for (const [, name = ''] of source.text.matchAll(/^import (?!type )[^;']*'(#tests\/.+|\..+)';$/gm)) {
    const imported = name.startsWith('#') ? name.slice(1) : path.posix.join(file, '..', name);
    if (imported.startsWith('tests/') && existsSync(path.join(ROOT, imported))) source.imports.push(sourceOf(imported));
  }
  return source;
}

/** The files in which the expression matches, or in something that they import directly or indirectly. */
function mentioning(expression: RegExp, files: readonly string[]): string[] {
  for (const file of files) sourceOf(file);
  const all = [...sources.values()];
  const found = new Set(all.filter(({ text }) => expression.test(text)));
  for (const imported of found) for (const source of all) if (source.imports.includes(imported)) found.add(source);
  return files.filter((file) => found.has(sourceOf(file)));
}

const globbed = new Map<string, readonly string[]>();

function named(glob: string): readonly string[] {
  const files = globbed.get(glob) ?? globSync(`tests/${glob}.test.ts`, { cwd: ROOT }).map((file) => file.replaceAll(path.sep, '/'));
  globbed.set(glob, files);
  return files;
}

export function filesMatching(patterns: readonly FilePattern[] | undefined, files: readonly string[]): string[] {
  const found = new Set(patterns?.flatMap((pattern) => (typeof pattern === 'string' ? named(pattern) : mentioning(pattern, files))));
  return files.filter((file) => found.has(file));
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
