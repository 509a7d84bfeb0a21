import path from 'node:path';

import type { Capture } from '#contract/environments/capture.ts';
import { sharedPattern } from '#runtime/secrets/patterns.ts';

import { listed, sizeText } from '../pack/amounts.ts';
import type { CapturedTrees } from './captured-tree.ts';
import type { StandIns } from './stand-ins.ts';
import type { UserSettings } from './user-settings.ts';

/** Tells the user what a captured job sends. */

const SYSTEM_PATH = sharedPattern('systemPath');
const SYSTEM = 'system software';

export interface CaptureSummary {
  readonly lines: readonly string[];
  /** The files, or else the folders whose names are sent. */
  readonly brief: string;
  /** The folders, and the names of the variables after a `$`. */
  readonly items: readonly string[];
}

export function shortPath(location: string, { workdir, home }: Pick<Capture, 'workdir' | 'home'>): string {
  if (location.startsWith(`${workdir}/`)) return location.slice(workdir.length + 1);
  return location.startsWith(`${home}/`) ? `~${location.slice(home.length)}` : location;
}

/** The folder under which a file is reported. */
export function groupOf(location: string, capture: Capture): string {
  const name = shortPath(location, capture);
  if (SYSTEM_PATH.test(name) && !/^\/(usr\/local|var)\//.test(name)) return SYSTEM;
  return /^(~\/(\.(cache|config|local(\/\w+)?)\/)?|\/(usr\/local\/|var\/lib\/|[^/]+\/)?)?[^/]+\/?/.exec(name)?.[0] ?? name;
}

export function summaryOf(
  { project, root }: CapturedTrees,
  standIns: StandIns,
  widened: readonly string[],
  settings: UserSettings,
): CaptureSummary {
  const { capture, variables, leftOut } = settings;
  const sizes = new Map<string, number>();
  for (const { location, size } of [...project.files, ...root.files]) {
    const group = groupOf(location, capture);
    sizes.set(group, (sizes.get(group) ?? 0) + size);
  }
  const groups = [...sizes].sort((a, b) => b[1] - a[1]);
  const folders = new Set(Array.from(standIns.entries.keys(), (location) => path.dirname(location)));
  const named = [...new Set(Array.from(folders, (folder) => (folder === '/' ? folder : groupOf(`${folder}/`, capture) || './')))].sort();
  const whole = widened.map((folder) => shortPath(`${folder}/`, capture) || './');
  const names = [...Object.keys(variables), ...(capture.variables ?? []).map(([name]) => variableLabel(name))].sort();
  const files = groups.map(([group, bytes]) => `${group} (${sizeText(bytes)})`).join(', ');
  return {
    brief: files || (named.length === 0 ? '' : `the names in ${listed(named)}`),
    lines: [
      `captured files: ${files}`,
      ...(whole.length === 0 ? [] : [`captured folders: all visible files in ${whole.join(', ')}, because shards use different ones`]),
      ...(named.length === 0 ? [] : [`captured names: those of unsent entries in ${named.join(', ')}`]),
      `captured variables: ${names.join(', ')}`,
      ...Array.from(leftOut, ([reason, own]) => `left out: ${listed(own.map(variableLabel), Infinity)} (each variable ${reason})`),
    ],
    items: [
      ...sizes.keys(),
      ...whole.map((folder) => `all files in ${folder}`),
      ...named.map((folder) => `the names in ${folder}`),
      ...names.map((name) => `$${name}`),
    ],
  };
}

/** Bash exports the function `f` as the variable `BASH_FUNC_f%%`. */
function variableLabel(name: string): string {
  return name.replace(/^BASH_FUNC_(.*)(%%|\(\))$/s, '$1()');
}
