import { fstatSync } from 'node:fs';

import { note } from '#bin/terminal/print.ts';
import { MAX_TEXT_LENGTH } from '#contract/inference/token-fields.ts';
import { GridError } from '#runtime/errors.ts';

const NOTE_AFTER_MS = 3_000;
/** Node and sshd give a child a socket as its stdin, and keep it open even if they have nothing to send. */
const SOCKET_WAIT_MS = 250;

/**
 * Reads standard input to its end; a terminal gives an empty string.
 *
 * @param isOptional the command has a prompt, so a socket that stays silent counts as empty
 * @throws GridError for input that is not text, or is longer than a message may be
 */
export async function readPipedInput(isOptional: boolean): Promise<string> {
  const { stdin } = process;
  if (stdin.isTTY) return '';
  const silent = new Error('standard input is silent');
  const timer =
    isOptional && fstatSync(0).isSocket()
      ? // The immediate runs after pending input has been read.
        setTimeout(() => setImmediate(() => text === '' && stdin.destroy(silent)), SOCKET_WAIT_MS)
      : setTimeout(() => note('waiting for the end of standard input ...'), NOTE_AFTER_MS);
  let text = '';
  try {
    for await (const piece of stdin.setEncoding('utf8') as AsyncIterable<string>) {
      if (piece.includes('\0')) throw new GridError('BAD_REQUEST', 'standard input is not text', { fix: 'convert it to UTF-8 text' });
      text += piece;
      if (text.length <= MAX_TEXT_LENGTH) continue;
      const limit = MAX_TEXT_LENGTH.toLocaleString('en');
      throw new GridError('TOO_LARGE', `standard input is longer than the limit of ${limit} characters`, { fix: 'send a part of it' });
    }
  } catch (error) {
    if (error !== silent) throw error;
  } finally {
    clearTimeout(timer);
  }
  return text.trimEnd();
}
