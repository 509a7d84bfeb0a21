import { readFileSync } from 'node:fs';
import path from 'node:path';

import type { JobObservation } from '#contract/agent/watch-record.ts';
import { ifPossible } from '#runtime/errors.ts';
import { sha256Of } from '#runtime/files/file-platform.ts';
import { pathProblem } from '#runtime/files/relative-path.ts';
import { readScan, writeScan } from '#runtime/files/scan-cache.ts';
import { shellWord } from '#runtime/os/shell-word.ts';

import { sharedPattern } from '../file-rules/patterns.ts';
import { isPackageFile } from '../file-rules/secrets.ts';
import { listed } from '../pack/amounts.ts';
import type { Surroundings } from './miss.ts';

/** Names the settings of the user's shell that a job's shards lacked, and that its record shows them to depend on. */

const MAX_SOURCES = 500;
const MAX_SOURCE_BYTES = 8_000_000;
const USES_ENVIRONMENT = sharedPattern('usesEnvironment');
const USES_LOCAL_TIME = sharedPattern('usesLocalTime');
const VARIABLE_READ = new RegExp(sharedPattern('variableRead'), 'g');
/** The files in which `$NAME` is a variable of the environment, by their path or their first line. */
const EXPANDS_VARIABLES = /(\.(sh|bash|mk|ya?ml)|[Mm]akefile)$|^#!.*sh\b/;

export function timeZoneNotes(observations: readonly JobObservation[], around: Surroundings): string[] {
  const given = around.origin.unsent?.timeZone;
  const read = observations.find(({ kind }) => kind === 'timeZone');
  if (given === undefined || read === undefined) return [];
  if (isRepeatedGuess(observations, around)) return [];
  const zone = given || new Intl.DateTimeFormat().resolvedOptions().timeZone;
  return [`shard ${read.shard} read the time zone, which is UTC on the grid. For yours, add --env TZ=${shellWord(zone)}`];
}

/**
 * Python reads the time zone at every start, and no sandbox sees whether it uses it. If the project's sources do not, a package still may,
 * so the first job with these sources and imports gets the note.
 */
function isRepeatedGuess(observations: readonly JobObservation[], around: Surroundings): boolean {
  if (observations.some(({ kind, detail }) => kind === 'timeZone' && detail !== 'start')) return false;
  const sources = sourcesIn(observations).sort();
  const code = sources.map((name) => textOf(name, around)).join('\n');
  const { root, packedAt, commandHash } = around.origin;
  if (commandHash === undefined || USES_LOCAL_TIME.test(code)) return false;
  const program = [root, sources.length === 0 ? commandHash : sources, code.match(/^[ \t]*(from|import) .*/gm)];
  const name = `zone-${sha256Of(Buffer.from(JSON.stringify(program)))}`;
  const first = readScan(name);
  if (!first) writeScan(name, String(packedAt));
  return Boolean(first) && first !== String(packedAt);
}

function textOf(name: string, { origin, disk }: Surroundings): string {
  const file = disk.find(path.join(origin.root, name));
  return (file && file.stats.size <= MAX_SOURCE_BYTES ? ifPossible(() => readFileSync(file.real, 'latin1')) : undefined) ?? '';
}

export function variableWarnings(observations: readonly JobObservation[], around: Surroundings): string[] {
  const unsent = around.origin.unsent?.variables ?? [];
  const readers = new Map<string, string>();
  for (const name of unsent.length === 0 ? [] : sourcesIn(observations)) {
    for (const variable of variablesReadBy(name, textOf(name, around), unsent)) readers.set(variable, readers.get(variable) ?? name);
  }
  const [first] = readers.keys();
  if (first === undefined) return [];
  const sources = [...new Set(readers.values())];
  const what = `${listed(sources)} ${sources.length === 1 ? 'reads' : 'read'} ${listed([...readers.keys()], 8)}`;
  return [`${what}, which your shell has and a shard does not. Add --env ${first}=VALUE, or --secret for a credential`];
}

function sourcesIn(observations: readonly JobObservation[]): string[] {
  const names = new Set(observations.filter(({ kind }) => kind === 'source').map(({ subject }) => subject));
  return [...names].filter((name) => pathProblem(name) === null && !/[\\:]/.test(name) && !isPackageFile(name)).slice(0, MAX_SOURCES);
}

/** No sandbox can see a program read a variable, so this searches the file's text for the `candidates`. */
function variablesReadBy(name: string, text: string, candidates: readonly string[]): string[] {
  const mentioned = candidates.filter((variable) => text.includes(variable));
  if (mentioned.length === 0) return [];
  if (text.startsWith('\x7fELF')) return text.includes('getenv\0') ? mentioned.filter((variable) => text.includes(`\0${variable}\0`)) : [];
  const code = text.replaceAll(/^[ \t]*(#|\/\/).*/gm, '');
  const read = new Set(USES_ENVIRONMENT.test(code) ? code.match(VARIABLE_READ) : []);
  const expands = EXPANDS_VARIABLES.test(name) || EXPANDS_VARIABLES.test(text.split('\n', 1)[0] ?? '');
  return mentioned.filter((variable) => read.has(variable) || (expands && isExpanded(variable, code)));
}

/** A script that assigns the variable without using its old value does not depend on the environment. */
function isExpanded(variable: string, script: string): boolean {
  const use = String.raw`\$[{(]?${variable}\b`;
  return new RegExp(use).test(script) && !new RegExp(String.raw`^(export )?${variable} *:?=(?!.*${use})`, 'm').test(script);
}
