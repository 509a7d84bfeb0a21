import { mkdir, writeFile } from 'node:fs/promises';
import path from 'node:path';

/** Without a template, Apple's mktemp ignores TMPDIR and uses the user's own temporary folder, which a command may not write to. */
const MKTEMP = `#!/bin/sh
flags= prefix=tmp
while getopts :dqut: option; do
  case $option in [dqu]) flags="$flags -$option" ;; t) prefix=$OPTARG ;; *) exec /usr/bin/mktemp "$@" ;; esac
done
[ "$OPTIND" -gt $# ] || exec /usr/bin/mktemp "$@"
exec /usr/bin/mktemp $flags "$TMPDIR/$prefix.XXXXXXXXXX"
`;

/** The folder of a sandbox whose programs take precedence over the system's. */
export const programFolder = (root: string): string => path.join(root, 'bin');

export async function writePrograms(root: string): Promise<string> {
  await mkdir(programFolder(root));
  await writeFile(path.join(programFolder(root), 'mktemp'), MKTEMP, { mode: 0o755 });
  return programFolder(root);
}
