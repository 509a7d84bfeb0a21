import { printError } from '#bin/terminal/print.ts';
import { Refusal } from '#runtime/actor/errors.ts';

import { untilStopped } from './until-stopped.ts';

/**
 * Runs work that clears up behind itself when it fails. Ctrl-C and the other signals that ask for an end make it fail: they abort
 * `signal`, which the work looks at.
 *
 * @throws Refusal with the signal's name as its code; else what the work throws
 */
export async function interruptible(work: (signal: AbortSignal) => Promise<void>): Promise<void> {
  const controller = new AbortController();
  void untilStopped().stopped.then((name) => {
    process.stderr.write('stopping ...\n');
    controller.abort(new Refusal(name, `interrupted by ${name}`));
  });
  try {
    await work(controller.signal);
  } catch (error) {
    const { signal } = controller;
    // Clearing up can fail too, and so can programs that got the same signal.
    if (signal.aborted && error !== signal.reason) printError(error);
    signal.throwIfAborted();
    throw error;
  }
}
