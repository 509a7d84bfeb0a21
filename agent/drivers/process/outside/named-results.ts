import { isHomeCache } from '#contract/environments/machine-paths.ts';

import type { PreparedProcess } from '../../driver.ts';
import { NO_RESULT } from './results-in-tmp.ts';

/** Finds the results in /tmp and in the hidden folders of the home folder, which only the command's text tells from scratch files. */

const WORD = /2>&1|[&2]?>>?|[^\s;|&<>(),=]+/g;
const VARIABLE = /\$\w+|\$\{\w+(?::-[^}]*)?\}/g;
/** What comes before the path of a log, of a copy of stdout, or of a program's own files. */
const NO_OUTPUT = /^([&2]>>?|tee)$|^(-.*|[A-Z_]*)(log|LOG|cache|CACHE|te?mp|TE?MP|lock|pid|state)[\w-]*$/;

function mayBeResult(location: string, home: string): boolean {
  const isInHome = location.startsWith(`${home}/`) && home !== '/tmp';
  const name = location.slice(isInHome ? home.length + 1 : '/tmp/'.length);
  const isScratch = isInHome ? isHomeCache(name) || !/^\.(?!config\/).*\//.test(name) : !location.startsWith('/tmp/');
  return !isScratch && !(isInHome ? name.slice(1) : name).split('/').some((part) => NO_RESULT.test(part));
}

/** Returns those of the written files that the command names as its outputs. */
export function namedResults(
  { argv = [], env }: Pick<PreparedProcess, 'argv' | 'env'>,
  written: readonly string[],
  home: string,
): string[] {
  // In a script, a placeholder has become a variable.
  const values = new Map(Object.entries({ HOME: home, TMPDIR: '/tmp', ...env }));
  const valueOf = (variable: string): string => values.get(/\w+/.exec(variable)?.[0] ?? '') ?? variable;
  const text = argv.join(' ').replaceAll(/["']/g, '');
  const words = (text.match(WORD) ?? []).map((word) => word.replace(/^~(?=\/)/, '$HOME').replaceAll(VARIABLE, valueOf));
  function isOutput(location: string): boolean {
    const names = (word: string): boolean => word.startsWith('/') && fits(word.split(VARIABLE), location);
    const places = words.flatMap((word, at) => (names(word) ? at : []));
    // A second mention that is no redirection tests for the file, as for a cache.
    const isWrite = (at: number): boolean => places.length === 1 || words[at - 1]?.startsWith('>') === true;
    return places.length > 0 && places.every((at) => isWrite(at) && !NO_OUTPUT.test(words[at - 1] ?? '') && words[at + 1] !== '2>&1');
  }
  return written.filter((location) => mayBeResult(location, home) && isOutput(location));
}

/** @param parts the texts between the variables of a word */
function fits(parts: readonly string[], location: string): boolean {
  const [start = '', ...rest] = parts;
  const end = rest.at(-1);
  if (end === undefined) return location === start;
  return location.startsWith(start) && location.endsWith(end) && location.split('/').length === parts.join('').split('/').length;
}
