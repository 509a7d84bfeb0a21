import { canAsk, confirm } from '#bin/terminal/confirm.ts';
import { note, onOneLine } from '#bin/terminal/print.ts';
import { GridError } from '#runtime/errors.ts';
import { listed } from '#sdk/client/pack/amounts.ts';
import type { CaptureHost } from '#sdk/client/pack/packing.ts';

/** The CLI's part of `--capture`. `beforePrint` ends the progress line. */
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
    async confirm(added) {
      if (!canAsk() || (await confirm(`Send ${listed(added)}?`)) === true) return;
      throw new GridError('CONFLICT', 'nothing was sent', { fix: 'name what the job needs with --input and --bring' });
    },
  };
}
