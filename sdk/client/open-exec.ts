import { fromBase64 } from '#contract/base64.ts';
import { EXEC_IDLE_MS, type ExecAnswer, type ExecRequest, type ExecStep, MAX_INPUT_BYTES, type TerminalSize } from '#contract/exec/exec.ts';
import { oneAtATime } from '#runtime/one-at-a-time.ts';

import type { GridApi } from './grid-api.ts';

/** A session continues through an outage of the grid, or of the machine's connection, of this length. */
const MAX_OUTAGE_MS = 60_000;

/** A command in the sandbox of a running shard. The session ends when `read` does. */
export interface ExecSession {
  /** Passes on all output, and resolves to the exit code. The command waits for `receive`. @throws if the shard ends first, or after `close` */
  read(receive: (stream: 'stdout' | 'stderr', bytes: Uint8Array) => unknown): Promise<number>;
  /** Resolves when the command's standard input has taken the bytes, or the command has ended. Null ends the input. */
  write(bytes: Uint8Array | null): Promise<void>;
  resize(size: TerminalSize): Promise<void>;
  /** Sends SIGHUP to a command that is still running. Never rejects. */
  close(): Promise<void>;
}

export async function openExec(api: GridApi, job: string, request: ExecRequest) {
  const { session, ...started } = await api.startExec(job, request);
  return { ...started, ...execSession((step, signal) => api.execStep(session, step, signal)) };
}

/**
 * Builds a session on `channel`, which sends one request (a step), such as a read or a write. This file also runs in a browser, whose
 * errors have their code in `problem`.
 */
export function execSession(channel: (step: ExecStep, signal?: AbortSignal) => Promise<ExecAnswer>): ExecSession {
  const closed = new AbortController();
  const inOrder = oneAtATime();
  const resizeInOrder = oneAtATime();
  let written = 0;
  let closing: Promise<void> | undefined;

  /** Repeats the step until it is done, or the session is closed. */
  async function send(step: ExecStep, deadline = Date.now() + MAX_OUTAGE_MS): Promise<ExecAnswer> {
    if (closed.signal.aborted) return {};
    try {
      const answer = await channel(step, closed.signal);
      return answer.pending === true ? send(step) : answer;
    } catch (error) {
      const { code, problem = { code } } = error as { code?: string; problem?: { code?: string | undefined } };
      const isTransient = ['UNREACHABLE', 'DATABASE', 'BUSY'].includes(problem.code ?? '') && Date.now() < deadline;
      if (isTransient && closing === undefined) await new Promise((resolve) => setTimeout(resolve, 500));
      else if (closing === undefined) throw error;
      return send(step, deadline);
    }
  }

  async function write(bytes: Uint8Array | null): Promise<void> {
    if (bytes === null) return void (await send({ action: 'write', number: written++, base64: null }));
    for (let at = 0; at < bytes.length; at += MAX_INPUT_BYTES)
      await send({ action: 'write', number: written++, base64: btoa(String.fromCharCode(...bytes.subarray(at, at + MAX_INPUT_BYTES))) });
  }

  function close(): Promise<void> {
    closed.abort();
    return (closing ??= Promise.allSettled([channel({ action: 'close' })]).then(() => undefined));
  }

  async function read(receive: Parameters<ExecSession['read']>[0]): Promise<number> {
    // There may be no other request while `receive` waits for a slow reader.
    const keepAlive = setInterval(() => void send({ action: 'keep' }).catch(() => undefined), EXEC_IDLE_MS / 4);
    try {
      for (let number = 0; ; number++) {
        const { output, exitCode } = await send({ action: 'read', number });
        if (exitCode !== undefined) return exitCode;
        if (output === undefined) throw new Error('the session has ended before its command');
        await receive(output.stream, fromBase64(output.base64));
      }
    } finally {
      clearInterval(keepAlive);
      await close();
    }
  }

  const resize = async (terminal: TerminalSize): Promise<void> => void (await resizeInOrder(() => send({ action: 'resize', terminal })));
  return { read, write: (bytes) => inOrder(() => write(bytes)), resize, close };
}
