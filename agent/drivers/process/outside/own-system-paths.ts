import { posix as path } from 'node:path';

import { followLinks } from '#contract/data/input-links.ts';
import { mayBeOwnSystemPath, SYSTEM_PATH } from '#contract/environments/machine-paths.ts';
import { parentsOf } from '#runtime/files/relative-path.ts';

import type { PreparedProcess } from '../../driver.ts';
import type { CapturedLayers } from '../captured-layers.ts';
import { leadsToUser } from './outer-writes.ts';
import { sharedLinksOf } from './shared-links.ts';

/** Finds the user's own data and code in the system folders. The sandbox checks them like any other path of the user. */

const SEARCH_PATH = /(PATH|INPUTS)$/;
/** Above this number, their folders stand for them. */
const MAX_PATHS = 100;

function endsOfLinks(captured: CapturedLayers, { links: own = [] }: PreparedProcess): string[] {
  const ofShard = new Map(own);
  const { targetOf } = sharedLinksOf(captured);
  const inProject = captured.links.entries.map((entry) => `${captured.view.workdir}/${entry.path}`);
  const outer = captured.plan.entries.values().flatMap((entry) => (entry.kind === 'link' ? [`/${entry.path}`] : []));
  return [...inProject, ...outer, ...ofShard.keys()].flatMap(
    (link) => followLinks(link, (step) => ofShard.get(step) ?? targetOf(step)) ?? [],
  );
}

function searchedPaths({ view }: CapturedLayers, { env }: PreparedProcess): string[] {
  const variables = { ...Object.fromEntries(view.variables ?? []), ...env };
  // Java and Lua have wildcards in their entries.
  const entriesOf = (name: string): string[] =>
    (variables[name] ?? '').split(/[:;]/).flatMap((entry) => (entry.startsWith('/') ? path.resolve(entry.replace(/[*?].*/s, '')) : []));
  // Every program tries these folders, so only a search that finds nothing counts there.
  const ofPrograms = ['PATH', 'LD_LIBRARY_PATH'].flatMap(entriesOf);
  const names = Object.keys(variables).filter((name) => SEARCH_PATH.test(name));
  return names.flatMap(entriesOf).filter((entry) => !leadsToUser(ofPrograms, entry));
}

/** `CommandChecks.system` for a plain job: the system folders without what the user's links and search paths name in them. */
export function systemPatternOf(captured: CapturedLayers | undefined, process: PreparedProcess | undefined): string {
  if (captured?.view.scope !== 'user' || process === undefined) return SYSTEM_PATH.source;
  const named = [...endsOfLinks(captured, process), ...searchedPaths(captured, process)].filter(mayBeOwnSystemPath);
  const folders = named.map((each) => path.dirname(each)).filter(mayBeOwnSystemPath);
  const own = named.length > MAX_PATHS ? [...folders, ...named.filter((each) => !mayBeOwnSystemPath(path.dirname(each)))] : named;
  // `realpath` ends at the first folder that is missing.
  const steps = folders.flatMap((folder) => parentsOf(`${folder}/`)).filter(mayBeOwnSystemPath);
  const quoted = (location: string): string => location.replaceAll(/[\\^$.*+?()[\]{}|]/g, String.raw`\$&`);
  const exceptions = new Set([...own.map((each) => `(?!${quoted(each)}(?:/|$))`), ...steps.map((step) => `(?!${quoted(step)}$)`)]);
  return `^${[...exceptions].join('')}${SYSTEM_PATH.source}`;
}
