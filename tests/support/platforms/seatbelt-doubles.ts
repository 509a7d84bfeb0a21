import { execFileSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import path from 'node:path';

/** Doubles of macOS for Linux. They confine nothing. */

const SANDBOX_EXEC = `#!/bin/sh
[ "$1" = -p ] || { echo 'sandbox-exec: no profile' >&2; exit 64; }
shift 2
while [ "$1" = -D ]; do
  case $2 in READ_*) SEATBELT_READS="$SEATBELT_READS:\${2#*=}" ;; esac
  shift 2
done
shift
export SEATBELT_READS
exec "$@"
`;

export function writeSandboxExec(folder: string, script = SANDBOX_EXEC): string {
  const file = path.join(folder, 'sandbox-exec');
  writeFileSync(file, script, { mode: 0o755 });
  return file;
}

/** Needs gcc. */
export function compileLibSystem(folder: string): string {
  const file = path.join(folder, 'libSystem.so');
  execFileSync('gcc', [
    '-std=c23',
    '-shared',
    '-fPIC',
    '-Wall',
    '-Werror',
    '-o',
    file,
    path.join(import.meta.dirname, 'libsystem-double.c'),
  ]);
  return file;
}
