import type { Observed } from '#agent/sandbox/process-tree.ts';

import { oneLine } from '../one-line.ts';

/** Finds the program or library that a command lacks. The client chooses the option that supplies it, because it knows the user's machine. */

/** How dash, Bash and `env` report an unknown command. */
const UNKNOWN_COMMAND = /(?:^|: )['‘]?([^\s:'‘’][^:\n'‘’]{0,199})['’]?: (?:command not found|not found|No such file or directory)\s*$/;
/** How the dynamic loader names a program and the library that is missing, or too old. */
const NO_LIBRARY = [
  /^([^:\n]{1,200}): error while loading shared libraries: ([^:\n]{1,200}): cannot open shared object file/m,
  /^([^:\n]{1,200}): [^:\n]{1,200}: version `([\w.]{1,40})' not found \(required by /m,
];

export function unknownCommandIn(stderr: string): string | undefined {
  return UNKNOWN_COMMAND.exec(stderr)?.[1];
}

/**
 * A program that the command has searched on the PATH in vain, and that its last words name. A parent such as make or Python reports that
 * in its own words, and with its own exit code. With the default PATH, a search ends in /usr/local/bin.
 */
export function searchedCommandIn(stderr: string, observed: readonly Observed[]): string | undefined {
  const words = new Set(stderr.match(/[\w.+-]+/g));
  const isSearch = ({ kind, subject }: Observed): boolean =>
    kind === 'unfound' ? /\/s?bin\/[^/]+$/.test(subject) : kind === 'missing' && /^\/usr\/local\/bin\/[^/]+$/.test(subject);
  const searched = observed.filter(isSearch).map(({ subject }) => subject.slice(subject.lastIndexOf('/') + 1));
  return searched.find((name) => words.has(name));
}

export function missingLibraryIn(stderr: string): { readonly program: string; readonly library: string } | undefined {
  const [, program, library] = NO_LIBRARY.map((pattern) => pattern.exec(stderr)).find((match) => match !== null) ?? [];
  return program === undefined || library === undefined ? undefined : { program: program.replace(/^\/work\//, './'), library };
}

/**
 * The command, if it names a program that could be installed. A relative path is a file of the job instead, and on Windows many commands
 * belong to the shell.
 */
export function installable(command: string | undefined): string | undefined {
  return command === undefined || process.platform === 'win32' || /^(\/work\/|[^/]+\/)/.test(command) ? undefined : oneLine(command, 200);
}
