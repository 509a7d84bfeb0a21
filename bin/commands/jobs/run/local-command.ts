import { CLI } from '#bin/terminal/cli-name.ts';
import { onOneLine } from '#bin/terminal/print.ts';
import { shellWord } from '#runtime/os/shell-word.ts';

const MAX_LENGTH = 300;
/** A local run of one shard must not replace what the job has delivered, and a webhook's URL is not printed. */
const DESTINATION = /^--(out|apply|table|notify|notify-on)(=|$)/;

/**
 * The `run` command that reproduces one shard of the job of the words `typed` on this machine. Undefined if that is too long to show, or
 * if it would not work as typed.
 */
export function localCommand(typed: readonly string[], shard: number): string | undefined {
  const end = typed.includes('--') ? typed.indexOf('--') : typed.length;
  const flags = typed.slice(typed.indexOf('run') + 1, end);
  // Standard input is gone, only the grid has shared folders and the files of other jobs, and a key is not printed.
  if (flags.some((word) => /^--(stdin|mount|from|secret|key)(=|$)/.test(word))) return undefined;
  const kept = flags.filter(
    (word, n) => !DESTINATION.test(word) && !['--out', '--table', '--notify', '--notify-on'].includes(flags[n - 1] ?? ''),
  );
  if (kept.some((word) => /^(--\w+=)?s3:\/\//.test(word))) return undefined;
  const command = [`${CLI} run --local --shard`, shard, ...[...kept, ...typed.slice(end)].map(shellWord)].join(' ');
  return command.length > MAX_LENGTH || onOneLine(command) !== command ? undefined : command;
}
