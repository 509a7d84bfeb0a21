import { fstatSync, openSync } from 'node:fs';
import { ReadStream } from 'node:tty';

import { canAsk, confirm } from '#bin/terminal/confirm.ts';
import { note, onOneLine } from '#bin/terminal/print.ts';
import { ifPossible } from '#runtime/errors.ts';
import type { CaptureHost } from '#sdk/client/capture/capture-host.ts';

/** The terminal of a command whose standard input has data for the job, or for a `while read` loop. */
function terminalBesideInput(): ReadStream | undefined {
  const input = fstatSync(0);
  if (!process.stderr.isTTY || !(input.isFIFO() || input.isFile())) return undefined;
  return ifPossible(() => new ReadStream(openSync(process.platform === 'win32' ? String.raw`\\.\CONIN$` : '/dev/tty', 'r+')));
}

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
      const terminal = terminalBesideInput();
      const answer = canAsk() || terminal ? await confirm(question, false, terminal) : undefined;
      terminal?.destroy();
      // The prompt has taken the Ctrl-C that must also cancel a running job.
      if (answer === null) process.emit('SIGINT');
      return answer === null ? false : answer;
    },
  };
}
