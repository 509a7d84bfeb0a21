import { canAsk, confirm } from '#bin/terminal/confirm.ts';
import { note, onOneLine } from '#bin/terminal/print.ts';
import type { CaptureHost } from '#sdk/client/pack/packing.ts';

/** The CLI's part of captures and repairs. `beforePrint` ends the progress line. */
export function captureHost(beforePrint: () => void): CaptureHost {
  return {
    async tryShard(job, order, signal) {
      signal?.throwIfAborted();
      beforePrint();
      return (await import('./capture-trial.ts')).tryShard(job, order, signal);
    },
    note(text) {
      beforePrint();
      note(onOneLine(text));
    },
    async ask(question) {
      beforePrint();
      const answer = canAsk() ? await confirm(question) : undefined;
      // The prompt has taken the Ctrl-C that must also cancel a running job.
      if (answer === null) process.emit('SIGINT');
      return answer === null ? false : answer;
    },
  };
}
