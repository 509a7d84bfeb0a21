import { flushCompileCache } from 'node:module';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';

/**
 * Collects all garbage and returns the free heap to the operating system. Loading the modules grows the heap by tens of megabytes, which
 * an idle process would keep for minutes. It blocks the thread, so call it before connections are open.
 */
export function releaseMemory(): void {
  // Node would keep the compile cache's entries in memory until the exit, and lose them if the process is killed.
  flushCompileCache();
  setFlagsFromString('--expose-gc');
  const gc = runInNewContext('gc') as NodeJS.GCFunction;
  setFlagsFromString('--no-expose-gc');
  gc({ type: 'major', execution: 'sync', flavor: 'last-resort' });
}
