import { printError } from '#bin/terminal/print.ts';
import { Refusal } from '#runtime/actor/errors.ts';

import { outlivesTerminal } from './jobs/hangup.ts';
import { STOP_SIGNALS, untilStopped } from './until-stopped.ts';

/**
 * Runs work that cleans up after itself when it fails. Ctrl-C and other termination signals abort `signal`, which the work must check.
 * Under `nohup`, a hangup does not.
 *
 * @throws Refusal with the signal's name as its code, or else the work's error
 */
export async function interruptible(work: (signal: AbortSignal) => Promise<void>): Promise<void> {
  const controller = new AbortController();
  const signals = STOP_SIGNALS.filter((name) => name !== 'SIGHUP' || !outlivesTerminal());
  void untilStopped(process, undefined, signals).stopped.then((name) => {
    process.stderr.write('stopping ...\n');
    controller.abort(new Refusal(name, `interrupted by ${name}`));
  });
  try {
    await work(controller.signal);
  } catch (error) {
    const { signal } = controller;
    // The cleanup may fail too, and so may child processes that received the same signal.
    if (signal.aborted && error !== signal.reason) printError(error);
    signal.throwIfAborted();
    throw error;
  }
}
