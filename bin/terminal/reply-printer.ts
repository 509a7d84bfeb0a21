import type { Writable } from 'node:stream';
import { styleText } from 'node:util';

import type { ChatListener } from '#sdk/client/stream-chat.ts';

import { withoutControls } from './print.ts';

export interface ReplyPrinter extends ChatListener {
  /** Ends the open line. */
  end(): void;
}

/** Prints a streamed reply: its content to `stdout` and its reasoning, dimmed on a terminal, to `stderr`. Control characters are replaced. */
export function createReplyPrinter(stdout: Writable = process.stdout, stderr: Writable = process.stderr): ReplyPrinter {
  /** The stream whose last line has no line break yet. */
  let open: Writable | null = null;

  function end(): void {
    open?.write('\n');
    open = null;
  }

  function print(stream: Writable, given: string, style: (text: string) => string): void {
    // A carriage return would overwrite the line, and is usually half of a line break.
    const text = withoutControls(given.replaceAll('\r', ''));
    if (text === '') return;
    if (open !== stream) end();
    stream.write(style(text));
    open = text.endsWith('\n') ? null : stream;
  }

  return {
    onReasoning: (text) => print(stderr, text, (plain) => styleText('dim', plain, { stream: stderr })),
    onContent: (text) => print(stdout, text, (plain) => plain),
    end,
  };
}
