import { PassThrough } from 'node:stream';

import type { ExecAnswer, ExecChannel, ExecStep } from '#contract/exec/exec.ts';

export interface EnteredProcess {
  readonly channel: ExecChannel;
  /** Takes a report of the supervisor. `O`: stdout. `E`: stderr. `T`: stdin has taken a write. `X`: the end, with any exit code. */
  receive(letter: string, bytes?: Buffer): void;
}

/**
 * A command of `corpgrid exec`, which the sandbox's supervisor runs beside its main one. Each direction has one chunk in flight, from the
 * client to the command, so that nothing is buffered and neither a slow reader nor a command that does not read can block the supervisor.
 */
export function enteredProcess(send: (name: string, ...fields: readonly (string | number)[]) => void): EnteredProcess {
  const outputs = new PassThrough({ objectMode: true });
  const unread: AsyncIterator<ExecAnswer, undefined> = outputs[Symbol.asyncIterator]();
  const latest: Partial<Record<'read' | 'write', { readonly number: number; readonly answer: Promise<ExecAnswer> }>> = {};
  const inFlight = new Set<string>();
  let onTaken: ((answer: ExecAnswer) => void) | undefined;

  async function transfer(step: Extract<ExecStep, { number: number }>): Promise<ExecAnswer> {
    if (step.action === 'read') {
      send('more');
      return (await unread.next()).value ?? { refusal: 'ended' };
    }
    send(step.base64 === null ? 'end-input' : 'input', Buffer.from(step.base64 ?? '', 'base64').toString('hex'));
    return outputs.writableEnded ? {} : new Promise((resolve) => (onTaken = resolve));
  }

  return {
    async channel(step) {
      if (step.action === 'resize') send('resize', step.terminal.rows, step.terminal.columns);
      if (step.action === 'close') send('hang-up');
      if (!('number' in step)) return {};
      const before = latest[step.action];
      if (step.number === before?.number) return before.answer;
      if (step.number !== (before?.number ?? -1) + 1 || inFlight.has(step.action)) return { refusal: 'out-of-order' };
      inFlight.add(step.action);
      const answer = transfer(step).finally(() => inFlight.delete(step.action));
      latest[step.action] = { number: step.number, answer };
      return answer;
    },
    receive(letter, bytes) {
      if (outputs.writableEnded) return;
      if (letter === 'T' || letter === 'X') onTaken?.({});
      if (letter === 'X') outputs.end(bytes?.length ? { exitCode: Number(bytes.toString()) } : undefined);
      else if (letter !== 'T')
        outputs.write({ output: { stream: letter === 'O' ? 'stdout' : 'stderr', base64: bytes?.toString('base64') } });
    },
  };
}
