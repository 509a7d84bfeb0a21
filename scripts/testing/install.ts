import { spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { ROOT } from '#runtime/programs/locations.js';

import { folderOf, setVariable, works } from './find-tools.ts';
import type { Recipe, Tool } from './tool.ts';

/** @throws with the end of the script's output */
function run(script: string, FOLDER = ''): void {
  const SUDO = process.getuid?.() === 0 ? '' : 'sudo';
  const env = { ...process.env, ROOT, FOLDER, SUDO };
  const { status, stdout, error } = spawnSync('/bin/sh', ['-ec', `exec 2>&1\n${script}`], { env, encoding: 'utf8', maxBuffer: Infinity });
  if (status !== 0) throw new Error(`${error?.message ?? stdout.slice(-4000)}\nThis script failed:\n${script}`);
}

/** Installs the Debian packages of all the tools in one step. */
export function installDebianPackages(tools: readonly Tool[]): void {
  const isInstalled = (name: string): boolean =>
    spawnSync('dpkg-query', ['--show', '--showformat=${db:Status-Status}', name], { encoding: 'utf8' }).stdout === 'installed';
  const missing = [...new Set(tools.flatMap(({ recipe }) => recipe?.apt?.split(' ') ?? []))].filter((name) => !isInstalled(name));
  if (missing.length > 0 || tools.some(({ recipe }) => recipe?.unpack !== undefined)) run('$SUDO apt-get update -q');
  if (missing.length > 0) run(`$SUDO env DEBIAN_FRONTEND=noninteractive apt-get install -yq --no-install-recommends ${missing.join(' ')}`);
}

/** The script that fills a tool's folder. It is empty if the tool has no files of its own. */
function scriptOf({ unpack, conda, npm, script }: Recipe): string {
  // To conda, `NAME=1.2` means any version that starts with 1.2.
  const exact = conda?.replaceAll(/([^ =]+)=(\S+)/g, "'$1==$2'");
  return [
    exact && `micromamba create --yes --quiet --prefix "$FOLDER" --override-channels --channel conda-forge ${exact}`,
    (unpack ?? npm ?? script) && 'mkdir -p "$FOLDER"; cd "$FOLDER"',
    unpack && `apt-get download -q ${unpack}; for file in *.deb; do dpkg -x "$file" .; rm "$file"; done`,
    npm && `npm install --prefix . --save-exact --no-audit --no-fund ${npm}`,
    script,
  ]
    .filter(Boolean)
    .join('\n');
}

/**
 * Runs the rest of a tool's recipe, unless the user's variable names another copy. It starts again from an empty folder after an
 * interruption, after a change of the recipe, and if the tool no longer works.
 * @throws if a step or the tool's check fails
 */
export function installTool(tool: Tool): void {
  const isGiven = tool.variable !== undefined && process.env[tool.variable[0]] !== undefined;
  const folder = folderOf(tool);
  const script = isGiven ? '' : scriptOf(tool.recipe ?? {});
  const stamp = path.join(folder, '.recipe');
  setVariable(tool);
  if (script !== '' && !(existsSync(stamp) && readFileSync(stamp, 'utf8') === script && works(tool))) {
    rmSync(folder, { recursive: true, force: true });
    mkdirSync(path.dirname(folder), { recursive: true });
    run(script, folder);
    writeFileSync(stamp, script);
    setVariable(tool);
  }
  if (!works(tool)) throw new Error(`Its check fails: ${tool.check}`);
}
