import type { Command } from 'commander';

import { refuseUrl } from '#runtime/files/local-path.ts';

/** An option or an argument takes a local path if its help names its value like this. */
const PATH_NAME = /^(files?|dir|folder|path|glob|spec|receipt|module)\b/;
/** The value of this option is the path of a route, not of a file. */
const NOT_LOCAL = '--endpoint';
const TAKES_BUCKET = /^(run|submit|results|retry) --(input|each|out)$/;

/** @throws GridError BAD_REQUEST if a command was given a URL in place of a local path */
export function refuseUrls(command: Command): void {
  const options = command.options
    .filter(({ flags, long }) => long !== NOT_LOCAL && PATH_NAME.test(flags.split(/[<[]/)[1] ?? ''))
    .map((option): [string, unknown] => [option.long ?? option.flags, command.getOptionValue(option.attributeName())]);
  const operands = command.registeredArguments
    .map((argument, n): [string, unknown] => [argument.name(), command.processedArgs[n]])
    .filter(([name]) => PATH_NAME.test(name));
  for (const [name, values] of [...options, ...operands]) {
    const takesBucket = !command.parent?.parent && TAKES_BUCKET.test(`${command.name()} ${name}`);
    for (const value of [values].flat()) if (!takesBucket || !String(value).startsWith('s3://')) refuseUrl(value, name);
  }
}
