import type { SpawnSyncOptions } from 'node:child_process';

/** Runs one command of an installation, and returns its standard output. @throws Error with the last lines of its output */
export function run(command: string, args: readonly string[], options?: SpawnSyncOptions): string;
