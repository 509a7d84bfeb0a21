import { spawnSync } from 'node:child_process';

import type { Capture } from '#contract/environments/capture.ts';
import { groupBy } from '#contract/group-by.ts';

import { listed } from '../pack/amounts.ts';
import type { FoundFile } from '../pack/walk-files.ts';
import { shortPath } from './capture-summary.ts';

/** Names what the copies in a shard lack. No record can show whether a program depends on it. */

/** Node cannot list extended attributes. Those outside `user.` belong to the machine's security system. */
const LIST_ATTRIBUTED = String.raw`$/ = $\ = "\0";
while (<STDIN>) { chomp; my $names = "\0" x 4096; print if syscall($ARGV[0], "$_" . "", $names, 4096) > 0 && $names =~ /(?:^|\0)user\./ }`;
const LLISTXATTR = process.arch === 'x64' ? '195' : '12';

/** Undefined if they cannot be examined. */
function withExtendedAttributes(locations: readonly string[]): string[] | undefined {
  const input = locations.map((location) => `${location}\0`).join('');
  const options = { input, encoding: 'utf8', env: { PATH: process.env['PATH'] }, maxBuffer: Infinity } as const;
  const { status, stdout } = spawnSync('perl', ['-e', LIST_ATTRIBUTED, LLISTXATTR], options);
  return status === 0 ? stdout.split('\0').slice(0, -1) : undefined;
}

/** One note for each kind. `times` has the modification times of the files and folders, by their absolute paths. */
export function lostAttributes(files: readonly FoundFile[], times: ReadonlyMap<string, number>, capture: Capture): string[] {
  const distinct = new Map(files.flatMap((file) => (file.inode === undefined ? [] : [[file.location, file]])));
  const groups = groupBy(distinct.values(), ({ inode, changedMs, size }) => `${inode} ${changedMs} ${size}`);
  const hardLinks = [...groups.values()].filter(({ length }) => length > 1).flatMap((group) => group.map(({ location }) => location));
  const attributed = withExtendedAttributes([...times.keys()]);
  const old = Array.from(times).flatMap(([location, ms]) => (ms < 0 ? location : []));
  const note = (locations: readonly string[], text: (names: string) => string): string[] =>
    locations.length === 0 ? [] : [`note: ${text(listed(locations.map((location) => shortPath(location, capture))))}`];
  return [
    ...note(hardLinks, (names) => `shards get separate copies of ${names}, which are hard links here`),
    ...note(attributed ?? [], (names) => `shards get ${names} without extended attributes`),
    ...(attributed === undefined
      ? ['note: shards get no extended attributes, and the CLI needs Perl to name the files that have some']
      : []),
    ...note(old, (names) => `shards get ${names} with the time 1970-01-01, instead of an earlier one`),
  ];
}
